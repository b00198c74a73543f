//! The verbs of the command, and the texts that are made from them: help, completions and manual.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::error::{or_failure, tell};
use crate::exit::{EXIT_CODES, code_of, usage_code};
use crate::{arguments, compare, list, run, status, tour, unlock};

/// Runs the CLI with the arguments of this process.
pub fn main() -> ExitCode {
    let command = match arguments::parse::<Cli>(usage_code()) {
        Ok(Cli { command: Some(command) }) => command,
        Ok(Cli { command: None }) => {
            // A script that has lost its arguments has not run its job, so this is a failure.
            let _ = Cli::command().print_help();
            return arguments::WRONG.into();
        }
        Err(exit) => return exit,
    };
    let or_its_code = |done: std::result::Result<u8, lockset::Error>| {
        done.inspect_err(|error| tell(&error.to_string())).unwrap_or_else(|error| code_of(&error))
    };
    let say = |text: Vec<u8>| or_its_code(status::say(&String::from_utf8_lossy(&text)).map(|_| 0));
    ExitCode::from(match command {
        Command::Run(options) => return exit(run::run(&options)),
        Command::Once(options) => return exit(run::once(&options)),
        Command::Lead(options) => return exit(run::lead(options)),
        Command::Status(options) => or_its_code(status::status(&options)),
        Command::Unlock(options) => or_its_code(unlock::unlock(&options)),
        Command::List(options) => or_its_code(list::list(&options)),
        Command::Tour(options) => or_failure(tour::run(&options)),
        Command::Compare(options) => or_failure(compare::run(&options)),
        Command::Completions { shell } => say(completions(shell)),
        Command::Man => say(manual().unwrap_or_default()),
        Command::CompareRound => or_failure(lockset_compare::internal::round(
            io::stdin(),
            io::stdout(),
            lockset_compare::everything,
        )),
        #[cfg(unix)]
        Command::Guard => run::guard::main(),
        Command::Worker => return tour::worker::run(),
    })
}

/// Passes on the exit code of a command. On Windows, it may not fit into an `ExitCode`.
fn exit(code: u32) -> ExitCode {
    u8::try_from(code).map_or_else(|_| std::process::exit(code.cast_signed()), ExitCode::from)
}

#[derive(Parser)]
#[command(name = "lockset", bin_name = "lockset", version, max_term_width = 100)]
#[command(about = "Runs a command under a lock, and shows what locks do")]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

/// The commands. Help, completions, the manual and the book's page of options all come from here.
#[derive(Subcommand)]
// Only the options of the chosen subcommand are built, so that the program starts sooner. If the
// type of these options has a doc comment, the subcommand's help shows that comment instead of the
// description below.
#[command(defer = true)]
enum Command {
    /// Run a command while holding a lock
    #[command(after_long_help = EXIT_CODES)]
    Run(run::Call),
    /// Run a scheduled job once in each time slot, however many machines start it
    #[command(after_long_help = run::ONCE_HELP)]
    Once(run::Once),
    /// Run a service on one machine of many, with the others as standbys
    #[command(
        after_long_help = "If the lease is lost, `lockset lead` stops the command and waits for the lock \
                            again. If the command ends by itself, `lockset lead` ends the rest of its job, \
                            unless -o is given, and exits with the command's code."
    )]
    Lead(run::Lead),
    /// Show who holds a lock, and who waits for it
    Status(status::Status),
    /// Show who holds a lock, and free the lock if its holder is dead
    #[command(after_long_help = unlock::EXIT_CODES)]
    Unlock(unlock::Unlock),
    /// Show all held locks of a server
    List(list::List),
    /// Run jobs without and with each kind of lock, and see what is lost
    Tour(tour::Options),
    /// Measure every lock beside its rivals: throughput, fairness, waits and processor time
    Compare(compare::Compare),
    /// Print the completions for a shell
    Completions {
        /// The shell that reads them
        shell: Shell,
    },
    /// Print the manual, for man(1)
    Man,
    /// One round of the comparison, which reads its plan from stdin
    #[command(hide = true)]
    CompareRound,
    /// The process that kills a command before the command's lease ends
    #[command(hide = true)]
    #[cfg(unix)]
    Guard,
    /// One of the tour's own processes, which reads its orders from stdin
    #[command(hide = true)]
    Worker,
}

/// Returns the definition of the command line, without its hidden subcommands.
fn for_users() -> clap::Command {
    let all = Cli::command();
    let verbs = all.get_subcommands().filter(|verb| !verb.is_hide_set()).cloned();
    let about = all.get_about().cloned().unwrap_or_default();
    clap::Command::new("lockset").version(env!("CARGO_PKG_VERSION")).about(about).subcommands(verbs)
}

fn completions(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut for_users(), "lockset", &mut script);
    script
}

/// Returns one manual page, with a section for each subcommand.
fn manual() -> io::Result<Vec<u8>> {
    let mut command = for_users().disable_help_subcommand(true);
    command.build();
    let (whole, mut page) = (Man::new(command.clone()), Vec::new());
    whole.render_title(&mut page)?;
    whole.render_name_section(&mut page)?;
    whole.render_synopsis_section(&mut page)?;
    for verb in command.get_subcommands() {
        let (man, mut section) = (Man::new(verb.clone()), Vec::new());
        man.render_description_section(&mut section)?;
        man.render_synopsis_section(&mut section)?;
        man.render_options_section(&mut section)?;
        if verb.get_after_long_help().is_some() {
            man.render_extra_section(&mut section)?;
        }
        let section = String::from_utf8_lossy(&section).replace(".SH EXTRA", ".SH NOTES");
        let title = verb.get_name().to_uppercase();
        write!(page, ".SH \"LOCKSET {title}\"\n{}", section.replace(".SH ", ".SS "))?;
    }
    Ok(page)
}
