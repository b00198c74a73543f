//! The exit codes of the verbs for scripts.

use lockset::{ErrorKind, ErrorReason};

use crate::arguments;

/// The arguments are wrong. This code and the next three come from `sysexits.h`.
pub(crate) const USAGE: u8 = 64;
const UNAVAILABLE: u8 = 69;
/// The lock is busy.
pub(crate) const BUSY: u8 = 75;
const DENIED: u8 = 77;
/// `once` has left its job out, and a person has to look into that.
pub(crate) const LEFT_OUT: u8 = 78;
/// The lease was lost. This is the first code after those of `sysexits.h`.
pub(crate) const LOST: u8 = 79;
/// The command cannot be run. This code and the next have the same meaning as in a shell.
pub(crate) const CANNOT_RUN: u8 = 126;
/// The command was not found.
pub(crate) const NOT_FOUND: u8 = 127;

/// The text at the end of `lockset run --help`.
pub(crate) const EXIT_CODES: &str = "\
The command's environment has LOCKSET_LOCK, the lock without its password. Under a lease, it also
has LOCKSET_FENCE, a number that rises with each grant.

The exit code is that of the command, or 128+N if signal N has ended it, or one of these:
   64  the arguments are wrong or unsupported, or the call would wait for an enclosing call
   69  the server or the file is not available
   75  the lock is busy, and the command has not run
   77  the server or the file system has denied access
   79  the lease was lost while the command ran
  126  the command cannot be run
  127  the command was not found";

/// Returns the exit code for an error of a lock.
pub(crate) fn code_of(error: &lockset::Error) -> u8 {
    match error.kind() {
        _ if error.reason() == Some(ErrorReason::Forgotten) => LEFT_OUT,
        ErrorKind::Config | ErrorKind::InvalidName | ErrorKind::Unsupported => USAGE,
        ErrorKind::Denied => DENIED,
        _ => UNAVAILABLE,
    }
}

/// Returns the exit code for wrong arguments of this process's subcommand.
///
/// The subcommands for scripts use the same code as flock(1). The usual code, 2, would be
/// ambiguous: these subcommands run other programs, and many programs also exit with 2.
pub(crate) fn usage_code() -> u8 {
    match arguments::given().get(1).and_then(|name| name.to_str()) {
        Some("run" | "once" | "lead" | "status" | "unlock" | "list") => USAGE,
        _ => arguments::WRONG,
    }
}
