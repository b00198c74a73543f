//! Tests `lockset run`, `status` and `unlock` on Windows. On Linux, `tests/servers` tests them.
#![cfg(windows)]

use std::io::{self, BufRead, BufReader, Write};
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{self, Child, ChildStdout, Command, Stdio};
use std::{env, fs};

use tempfile::TempDir;
use testbed::eventually;
use windows_sys::Win32::Foundation::{ERROR_INVALID_PARAMETER, WAIT_OBJECT_0};
use windows_sys::Win32::System::Console::{
    AttachConsole, CTRL_C_EVENT, FreeConsole, GenerateConsoleCtrlEvent, SetConsoleCtrlHandler,
};
use windows_sys::Win32::System::Threading::{
    CREATE_BREAKAWAY_FROM_JOB, CREATE_NO_WINDOW, OpenProcess, PROCESS_SYNCHRONIZE,
    WaitForSingleObject,
};

use crate::common::lockset;

#[test]
fn the_exit_code_is_that_of_the_command() {
    let (_folder, locks) = locks();
    for lock in &locks {
        // The lowest byte of 256 would mean success.
        for code in [0, 7, 256] {
            assert_eq!(code_of(&["run", lock, "-c", &format!("exit {code}")]), code, "{lock}");
        }
        assert_eq!(code_of(&["run", lock, "no-such-program"]), 127);
    }
}

#[test]
fn a_batch_file_is_found_and_gets_the_fence() {
    let (folder, [_, lease]) = locks();
    fs::write(folder.path().join("job.cmd"), "@echo %1 %LOCKSET_FENCE%\r\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    command.args(["once", "--every", "1w", "--zone", "Europe/Berlin", &lease, "job", "fence"]);
    let done = command.env("PATH", folder.path()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&done.stdout).trim(), "fence 1", "{done:?}");
}

#[test]
fn a_url_may_have_three_slashes_before_the_drive() {
    let (_folder, [file, _]) = locks();
    let _holder = Wrapper::holding(&[&file]);
    let url = format!("file:///{}", file.replace('\\', "/"));
    assert_eq!(code_of(&["run", "-n", &url, "-c", "exit 0"]), 75);
}

#[test]
fn the_status_names_the_holder() {
    let (_folder, locks) = locks();
    for lock in &locks {
        let holder = Wrapper::holding(&["--note", "the backup", lock]);
        let status = String::from_utf8(lockset(&["status", lock]).stdout).unwrap();
        assert!(status.contains(&format!("held by {} (", holder.process.id())), "{status}");
        assert!(status.contains("the backup"), "{status}");
        assert_eq!(code_of(&["unlock", lock]), 75);
    }
}

#[test]
fn the_holder_of_a_file_is_not_ended_by_force() {
    let (_folder, [file, _]) = locks();
    let mut holder = Wrapper::holding(&["--note", "the backup", &file]);
    assert_eq!(code_of(&["unlock", "--force", &file]), 64);
    assert_eq!(holder.finish(0), 0);
}

#[test]
fn a_killed_wrapper_takes_its_command_along_and_frees_the_lock() {
    let (_folder, locks) = locks();
    for lock in &locks {
        let mut holder = Wrapper::holding(&[lock]);
        assert_eq!(code_of(&["run", "-n", lock, "-c", "exit 0"]), 75);
        holder.process.kill().unwrap();
        eventually("the command has ended", || has_ended(holder.command));
        assert_eq!(code_of(&["run", "-w", "120", lock, "-c", "exit 0"]), 0);
    }
}

#[test]
fn a_lost_lease_kills_the_command() {
    let (_folder, [_, lease]) = locks();
    // The wrapper notices the loss at its next renewal, after a third of the TTL.
    let mut holder = Wrapper::holding(&["--ttl", "45", &lease]);
    assert_eq!(code_of(&["unlock", "--force", &lease]), 0);
    // `Child::wait` would close the command's stdin, and so end the command.
    let _open = holder.process.stdin.take();
    assert_eq!(holder.process.wait().unwrap().code(), Some(79));
    assert!(has_ended(holder.command));
}

#[test]
fn a_command_may_start_a_daemon() {
    let (_folder, [file, _]) = locks();
    let done = wrapper(&[&file]).env(ROLE, "starter").output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn ctrl_c_leaves_the_lock_to_a_command_that_goes_on() {
    let (_folder, locks) = locks();
    for lock in &locks {
        let mut holder = Wrapper::holding(&[lock]);
        press_ctrl_c(&holder.process);
        assert_eq!(holder.next(), "interrupted");
        assert_eq!(code_of(&["run", "-n", lock, "-c", "exit 0"]), 75);
        assert_eq!(holder.finish(5), 5);
        assert_eq!(code_of(&["run", "-n", lock, "-c", "exit 0"]), 0);
    }
}

#[test]
fn ctrl_c_ends_a_wait() {
    let (_folder, [_, lease]) = locks();
    let _holder = Wrapper::holding(&[&lease]);
    let mut waiter = wrapper(&[&lease]).spawn().unwrap();
    let status = || String::from_utf8(lockset(&["status", &lease]).stdout).unwrap();
    while !status().contains("1 waiting") {
        assert_eq!(waiter.try_wait().unwrap(), None);
    }
    press_ctrl_c(&waiter);
    assert_eq!(waiter.wait().unwrap().code(), Some(130));
}

/// This is not a real test, but a program that the tests start. As a command, it survives Ctrl-C,
/// and ends with the code that it reads. If [`ROLE`] is the id of a process, it presses Ctrl-C in
/// that process's console. If it is `starter`, it starts a daemon.
#[test]
#[ignore = "the entry point of a child process"]
fn program_entry_point() {
    extern "system" fn report(_: u32) -> i32 {
        println!("\n{SAYS}interrupted");
        1
    }
    let Ok(role) = env::var(ROLE) else { return };
    if role == "starter" {
        let mut daemon = Command::new("cmd.exe");
        daemon.args(["/c", "exit 0"]).creation_flags(CREATE_BREAKAWAY_FROM_JOB);
        process::exit(daemon.status().unwrap().code().unwrap());
    }
    // SAFETY: the only pointer is the handler, which runs on a thread of its own.
    unsafe {
        if let Ok(pid) = role.parse() {
            FreeConsole();
            assert_ne!(AttachConsole(pid), 0, "{}", io::Error::last_os_error());
            SetConsoleCtrlHandler(None, 1);
            assert_ne!(GenerateConsoleCtrlEvent(CTRL_C_EVENT, 0), 0);
            process::exit(0);
        }
        SetConsoleCtrlHandler(Some(report), 1);
    }
    println!("\n{SAYS}{}", process::id());
    process::exit(io::stdin().lines().next().map_or(1, |code| code.unwrap().parse().unwrap()));
}

const ROLE: &str = "LOCKSET_WINDOWS_ROLE";
const PROGRAM: [&str; 4] = ["--exact", "windows::program_entry_point", "--ignored", "--nocapture"];
const SAYS: &str = "the program says ";

/// Returns a new folder, the path of a lock file in it, and the URL of a lease in it.
fn locks() -> (TempDir, [String; 2]) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display().to_string();
    (folder, [format!("{path}\\lock"), format!("sqlite:{path}\\locks.db#job")])
}

fn code_of(args: &[&str]) -> i32 {
    lockset(args).status.code().unwrap()
}

fn press_ctrl_c(target: &Child) {
    let mut command = Command::new(env::current_exe().unwrap());
    let done = command.args(PROGRAM).env(ROLE, target.id().to_string()).output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

/// Returns a `lockset run` of [`program_entry_point`] with a console of its own.
fn wrapper(args: &[&str]) -> Command {
    // SAFETY: the call takes no pointer. A child would inherit it if this process ignored Ctrl-C.
    unsafe { SetConsoleCtrlHandler(None, 0) };
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let ttl = if args.contains(&"--ttl") { None } else { Some("--ttl=3600") };
    command
        .arg("run")
        .args(ttl)
        .args(args)
        .arg("--")
        .arg(env::current_exe().unwrap())
        .args(PROGRAM);
    command.env(ROLE, "command").creation_flags(CREATE_NO_WINDOW);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

struct Wrapper {
    process: Child,
    lines: BufReader<ChildStdout>,
    /// The id of the command's process.
    command: u32,
}

impl Wrapper {
    fn holding(args: &[&str]) -> Self {
        let mut process = wrapper(args).spawn().unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap());
        let mut wrapper = Self { process, lines, command: 0 };
        wrapper.command = wrapper.next().parse().unwrap();
        wrapper
    }

    fn next(&mut self) -> String {
        let said = |line: io::Result<String>| Some(line.unwrap().strip_prefix(SAYS)?.to_owned());
        (&mut self.lines).lines().find_map(said).expect("the command has ended")
    }

    /// Lets the command end with this code, and returns the wrapper's code.
    fn finish(&mut self, code: i32) -> i32 {
        writeln!(self.process.stdin.as_ref().unwrap(), "{code}").unwrap();
        self.process.wait().unwrap().code().unwrap()
    }
}

impl Drop for Wrapper {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns `true` only if it is certain that no process with this id runs.
fn has_ended(pid: u32) -> bool {
    // SAFETY: the call takes no pointer.
    let handle = unsafe { OpenProcess(PROCESS_SYNCHRONIZE, 0, pid) };
    if handle.is_null() {
        let error = io::Error::last_os_error().raw_os_error();
        return error == Some(ERROR_INVALID_PARAMETER.cast_signed());
    }
    // SAFETY: the handle is open, and has no other owner.
    let process = unsafe { OwnedHandle::from_raw_handle(handle) };
    // SAFETY: the handle is open.
    WAIT_OBJECT_0 == unsafe { WaitForSingleObject(process.as_raw_handle(), 0) }
}
