//! No variable crashes or hangs the host of a plug-in, when it unloads the plug-in or exits.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, mem, thread};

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
        // A thread that has ended keeps no plug-in loaded.
        let call = || thread::spawn(load_call_and_unload).join().unwrap();
        assert_eq!(call(), 1);
        assert_eq!(call(), 2, "the plug-in stays loaded for its thread");
        if name == "LOCKSET_PROFILE" {
            until(|| fs::read_to_string("locks").ok()?.find("samples in"));
        }
    });
    let folder = tempfile::tempdir().unwrap();
    command.current_dir(&folder).env("PLUGIN", build());
    for (name, value) in [("LOCKSET_STALL", "1m"), ("LOCKSET_PROFILE", "locks")] {
        assert_eq!(stderr_of(command.env("VARIABLE", name).env("VALUE", value)), "");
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

#[cfg(unix)]
fn load_call_and_unload() -> u32 {
    let path = std::ffi::CString::new(env::var("PLUGIN").unwrap()).unwrap();
    // SAFETY: the plug-in has this function, and the call ends before the plug-in is closed.
    unsafe {
        let plugin = libc::dlopen(path.as_ptr(), libc::RTLD_NOW);
        assert!(!plugin.is_null());
        let work: Option<Work> = mem::transmute(libc::dlsym(plugin, c"work".as_ptr()));
        let calls = thread::spawn(move || work.unwrap()()).join().unwrap();
        assert_eq!(libc::dlclose(plugin), 0);
        calls
    }
}

#[cfg(windows)]
fn load_call_and_unload() -> u32 {
    use windows_sys::Win32::Foundation::FreeLibrary;
    use windows_sys::Win32::System::LibraryLoader::{GetProcAddress, LoadLibraryW};

    let path: Vec<_> = env::var("PLUGIN").unwrap().encode_utf16().chain([0]).collect();
    // SAFETY: the plug-in has this function, and the call ends before the plug-in is freed.
    unsafe {
        let plugin = LoadLibraryW(path.as_ptr());
        assert!(!plugin.is_null());
        let work: Option<Work> = mem::transmute(GetProcAddress(plugin, c"work".as_ptr().cast()));
        let calls = thread::spawn(move || work.unwrap()()).join().unwrap();
        assert_ne!(FreeLibrary(plugin), 0);
        calls
    }
}
