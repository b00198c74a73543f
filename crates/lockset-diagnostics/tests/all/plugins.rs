//! No variable crashes or hangs the host of a plug-in, when it unloads the plug-in or exits.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

use self::loader::{find_work, load, unload};
use crate::child::{running, stderr_of};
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
            let work = find_work(plugin);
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

type Work = extern "C" fn() -> u32;

// A plug-in is passed as the address of its handle, so that it can move between threads.
#[cfg(unix)]
mod loader {
    use std::ffi::CString;
    use std::{env, mem};

    pub(super) fn load() -> usize {
        let path = CString::new(env::var("PLUGIN").unwrap()).unwrap();
        // SAFETY: the test has built this library.
        let plugin = unsafe { libc::dlopen(path.as_ptr(), libc::RTLD_NOW) };
        assert!(!plugin.is_null());
        plugin as usize
    }

    pub(super) fn find_work(plugin: usize) -> super::Work {
        // SAFETY: the plug-in is loaded, and its function has this type.
        unsafe { mem::transmute(libc::dlsym(plugin as _, c"work".as_ptr())) }
    }

    pub(super) fn unload(plugin: usize) {
        // SAFETY: the plug-in is loaded, and no call of the test runs in it.
        assert_eq!(unsafe { libc::dlclose(plugin as _) }, 0);
    }
}

#[cfg(windows)]
mod loader {
    use std::{env, mem};

    use windows_sys::Win32::Foundation::FreeLibrary;
    use windows_sys::Win32::System::LibraryLoader::{GetProcAddress, LoadLibraryW};

    pub(super) fn load() -> usize {
        let path: Vec<_> = env::var("PLUGIN").unwrap().encode_utf16().chain([0]).collect();
        // SAFETY: the test has built this library.
        let plugin = unsafe { LoadLibraryW(path.as_ptr()) };
        assert!(!plugin.is_null());
        plugin as usize
    }

    pub(super) fn find_work(plugin: usize) -> super::Work {
        // SAFETY: the plug-in is loaded, and its function has this type.
        unsafe { mem::transmute(GetProcAddress(plugin as _, c"work".as_ptr().cast()).unwrap()) }
    }

    pub(super) fn unload(plugin: usize) {
        // SAFETY: the plug-in is loaded, and no call of the test runs in it.
        assert_ne!(unsafe { FreeLibrary(plugin as _) }, 0);
    }
}
