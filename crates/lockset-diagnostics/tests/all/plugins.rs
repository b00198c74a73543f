//! No variable crashes or hangs the host of a plug-in, when it unloads the plug-in or exits. The
//! host and the plug-in each have a copy of Lockset, and can share a `ReadMostlyLock`.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, mem, thread};

use lockset::ReadMostlyLock;

use self::loader::{find, load, unload};
use crate::child::{running, stderr_of};
use crate::read_mostly::join;
use crate::until;

#[test]
#[cfg_attr(not(windows), ignore = "slow: cargo xtask prove")]
fn the_host_of_a_plugin_unloads_it_and_exits() {
    let mut command = running(|| {
        let name = env::var("VARIABLE").unwrap();
        // SAFETY: no other thread reads the environment now. Only the plug-in sees these values.
        unsafe {
            env::set_var(&name, env::var("VALUE").unwrap());
            env::set_var("LOCKSET_STACKS", "1");
        }
        // A thread that has ended keeps no plug-in loaded. The plug-in's thread may not run yet.
        unload(thread::spawn(load).join().unwrap());
        for calls in 1..=2 {
            let plugin = load();
            // SAFETY: the plug-in's function has this type.
            let work: Work = unsafe { mem::transmute(find(plugin, c"work")) };
            assert_eq!(thread::spawn(move || work()).join().unwrap(), calls, "it stays loaded");
            unload(plugin);
        }
        if name == "LOCKSET_PROFILE" {
            until(|| fs::read_to_string("locks").ok()?.find("samples in"));
        }
    });
    let folder = tempfile::tempdir().unwrap();
    command.current_dir(&folder).env("PLUGIN", build());
    for (name, value) in [("LOCKSET_STALL", "1m"), ("LOCKSET_PROFILE", "locks")] {
        command.env("VARIABLE", name).env("VALUE", value);
        // The host races with the start of the plug-in's thread.
        (0..5).for_each(|_| assert_eq!(stderr_of(&mut command), ""));
    }
}

#[test]
#[cfg_attr(not(windows), ignore = "slow: cargo xtask prove")]
fn two_copies_of_the_crate_share_a_read_mostly_lock() {
    /// The first lock uses the table of the host, and the second that of the plug-in.
    static LOCKS: [Shared; 2] = [const { Shared::new(0) }; 2];
    extern "C" fn cannot_write<const NTH: usize>() {
        assert!(LOCKS[NTH].try_write().is_none());
    }

    let mut command = running(|| {
        join(&LOCKS[0]);
        let use_plugin = || {
            let plugin = load();
            // SAFETY: the plug-in's function has this type.
            let read_often: ReadOften = unsafe { mem::transmute(find(plugin, c"read_often")) };
            // SAFETY: as above.
            let can_write: CanWrite = unsafe { mem::transmute(find(plugin, c"can_write")) };
            read_often(&LOCKS[0], cannot_write::<0>);
            read_often(&LOCKS[1], cannot_write::<1>);
            for lock in &LOCKS {
                join(lock);
                let reader = lock.read();
                assert!(!can_write(lock));
                drop(reader);
                assert!(can_write(lock));
            }
            plugin
        };
        unload(thread::spawn(use_plugin).join().unwrap());
        for lock in &LOCKS {
            join(lock);
            assert!(lock.try_write().is_some());
        }
    });
    assert_eq!(stderr_of(command.env("PLUGIN", build())), "");
}

fn build() -> PathBuf {
    let file = format!("examples/{DLL_PREFIX}plugin{DLL_SUFFIX}");
    // Wine cannot run Cargo, so `cargo xtask platforms` has built the plug-in.
    if cfg!(windows) && env!("CARGO").starts_with('/') {
        return env::current_exe().unwrap().ancestors().nth(2).unwrap().join(file);
    }
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("plugin");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["rustc", "--quiet", "--locked", "--example=plugin", "--crate-type=cdylib"]);
    cargo.arg("--target-dir").arg(&target).current_dir(env!("CARGO_MANIFEST_DIR"));
    assert!(cargo.env_remove("RUSTFLAGS").status().unwrap().success());
    target.join("debug").join(file)
}

type Shared = ReadMostlyLock<u32>;
type Work = extern "C" fn() -> u32;
type ReadOften = extern "C" fn(&Shared, extern "C" fn());
type CanWrite = extern "C" fn(&Shared) -> bool;

// A plug-in is passed as the address of its handle, so that it can move between threads.
#[cfg(unix)]
mod loader {
    use std::env;
    use std::ffi::{CStr, CString};

    pub(super) fn load() -> usize {
        let path = CString::new(env::var("PLUGIN").unwrap()).unwrap();
        // SAFETY: the test has built this library.
        let plugin = unsafe { libc::dlopen(path.as_ptr(), libc::RTLD_NOW) };
        assert!(!plugin.is_null());
        plugin as usize
    }

    pub(super) fn find(plugin: usize, name: &CStr) -> *const () {
        // SAFETY: the plug-in is loaded.
        let function = unsafe { libc::dlsym(plugin as _, name.as_ptr()) };
        assert!(!function.is_null());
        function.cast()
    }

    pub(super) fn unload(plugin: usize) {
        // SAFETY: the plug-in is loaded, and no call of the test runs in it.
        assert_eq!(unsafe { libc::dlclose(plugin as _) }, 0);
    }
}

#[cfg(windows)]
mod loader {
    use std::env;
    use std::ffi::CStr;

    use windows_sys::Win32::Foundation::FreeLibrary;
    use windows_sys::Win32::System::LibraryLoader::{GetProcAddress, LoadLibraryW};

    pub(super) fn load() -> usize {
        let path: Vec<_> = env::var("PLUGIN").unwrap().encode_utf16().chain([0]).collect();
        // SAFETY: the test has built this library.
        let plugin = unsafe { LoadLibraryW(path.as_ptr()) };
        assert!(!plugin.is_null());
        plugin as usize
    }

    pub(super) fn find(plugin: usize, name: &CStr) -> *const () {
        // SAFETY: the plug-in is loaded.
        unsafe { GetProcAddress(plugin as _, name.as_ptr().cast()) }.unwrap() as *const ()
    }

    pub(super) fn unload(plugin: usize) {
        // SAFETY: the plug-in is loaded, and no call of the test runs in it.
        assert_ne!(unsafe { FreeLibrary(plugin as _) }, 0);
    }
}
