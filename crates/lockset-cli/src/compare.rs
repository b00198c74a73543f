//! `lockset compare` measures each of Lockset's locks and its *rivals*, the comparable locks of
//! other projects.

use std::io::{self, stdout};
use std::process;
use std::time::Duration;

use lockset::Optional;
use lockset_compare::{Server, everything};

use crate::arguments::setting;
use crate::error::{Context, Result};

/// Measure locks beside their rivals, under your workload or built-in ones
#[derive(clap::Args)]
pub(crate) struct Compare {
    #[command(flatten)]
    options: lockset_compare::internal::Options,
    /// Also compare leases on this server
    ///
    /// Such as redis://HOST:PORT/DB, or a quorum of several, separated by commas; may be repeated.
    /// An environment variable may have the URL, as for the tour
    #[arg(long, value_name = "URL")]
    server: Vec<String>,
}

/// Compares every lock with its rivals on this machine, and prints the results.
///
/// Leases are measured in SQLite and on the servers that the user names. Rivals that need their own
/// client libraries are left out. `cargo xtask bench` includes these rivals, and starts the servers
/// itself.
pub(crate) fn run(options: &Compare) -> Result<()> {
    let servers = options.server.iter().map(|url| server(url)).collect::<Result<Vec<_>>>()?;
    let done = lockset_compare::internal::compare(
        &options.options,
        everything,
        &servers,
        || {
            let mut own =
                process::Command::new(std::env::current_exe().context("cannot find this program")?);
            own.arg("compare-round");
            Ok(own)
        },
        &mut stdout(),
    );
    done.or_else(|error| match error.downcast_ref::<io::Error>() {
        // It is not an error if the program that reads the output closes the pipe early, as `head`
        // does.
        Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(error),
    })
}

/// Checks that a server answers, and gives the server a name for the result tables. The name leaves
/// out any password in the URL.
fn server(url: &str) -> Result<Server> {
    let mut server = Server::new("", setting(url)?, Duration::ZERO);
    let url = &server.url;
    let whole = if server.is_quorum() { format!("redlock:{url}") } else { url.to_owned() };
    let locks = lockset::open_server(&whole)?;
    drop(locks.mutex("lockset-compare")?.try_lock().optional()?);
    let label = locks.label();
    server.name = if server.is_quorum() {
        let last = label.rsplit("://").next().unwrap_or(label);
        format!("redlock of {} at {last}", url.split(',').count())
    } else {
        label.replacen("://", " at ", 1)
    };
    Ok(server)
}
