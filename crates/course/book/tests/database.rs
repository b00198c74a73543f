//! Types the transcripts of the chapter "Locks in a database" into psql, on a real PostgreSQL.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use testbed::{Postgres, eventually};

const PAGE: &str = include_str!("../../../../docs/src/course/15-locks-in-a-database.md");

/// The line that psql prints after each answer.
const DONE: &str = "done";

#[test]
fn each_transcript_is_what_the_server_answers() {
    let tables = blocks("sql").next().unwrap();
    assert_eq!(blocks("text").count(), 5);
    for shown in blocks("text") {
        let server = Postgres::start().unwrap();
        server.query(tables).unwrap();
        assert_eq!(replay(&server, shown), shown);
    }
}

fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    PAGE.split("```").filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

/// Runs the statements of a transcript, and returns the transcript of that run.
fn replay(server: &Postgres, shown: &str) -> String {
    // A waiter looks for a deadlock once. If people type, Ada has looked before Ben closes the
    // circle. Her long timeout has the same effect.
    let mut ada = Session::open(server, "Ada", "-c deadlock_timeout=1h");
    let mut ben = Session::open(server, "Ben", "");
    let mut transcript = String::new();
    for (name, statement) in shown.lines().filter_map(|line| line.split_once("> ")) {
        let (this, other) = if name == "Ada" { (&mut ada, &mut ben) } else { (&mut ben, &mut ada) };
        transcript += &format!("{name}> {statement}\n");
        this.send(statement);
        // If both wait, the server has to end the deadlock.
        let answer = this.answer_unless(|| !other.is_busy && is_blocked(server, name));
        transcript += &answer.unwrap_or_else(|| format!("({name} waits)\n"));
        let waiter = other.name;
        if other.is_busy
            && let Some(answer) = other.answer_unless(|| is_blocked(server, waiter))
        {
            transcript += &format!("({waiter} goes on)\n{answer}");
        }
    }
    transcript
}

fn is_blocked(server: &Postgres, name: &str) -> bool {
    let blocked = "SELECT application_name FROM pg_stat_activity \
                   WHERE cardinality(pg_blocking_pids(pid)) > 0";
    server.query(blocked).unwrap().iter().any(|row| row[0] == name)
}

/// A psql process.
struct Session {
    name: &'static str,
    psql: Child,
    answers: Receiver<String>,
    /// The last statement, without its semicolon.
    statement: String,
    is_busy: bool,
}

impl Session {
    fn open(server: &Postgres, name: &'static str, options: &str) -> Self {
        let (reader, writer) = io::pipe().unwrap();
        let mut psql = Command::new("psql");
        psql.args(["--no-psqlrc", "--no-align", "--tuples-only", "--set=VERBOSITY=terse"]);
        psql.arg(server.url()).env("PGAPPNAME", name).env("PGOPTIONS", options);
        psql.stdin(Stdio::piped()).stdout(writer.try_clone().unwrap()).stderr(writer);
        let psql = psql.spawn().expect("psql is installed");
        let (sender, answers) = mpsc::channel();
        thread::spawn(move || {
            let mut answer = String::new();
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                if line == DONE {
                    _ = sender.send(std::mem::take(&mut answer));
                } else {
                    answer += &format!("{line}\n");
                }
            }
        });
        Self { name, psql, answers, statement: String::new(), is_busy: false }
    }

    fn send(&mut self, statement: &str) {
        assert!(!self.is_busy, "{} still waits, and cannot send {statement}", self.name);
        writeln!(self.psql.stdin.as_ref().unwrap(), "{statement}\n\\echo {DONE}").unwrap();
        self.statement = statement.replace(';', "");
        self.is_busy = true;
    }

    /// Waits for the answer, or until `is_blocked` returns true. The chapter leaves out an answer
    /// that only repeats its statement, such as `COMMIT`.
    fn answer_unless(&mut self, is_blocked: impl Fn() -> bool) -> Option<String> {
        let mut answer = None;
        eventually("the server answers, or waits for a lock", || {
            answer = self.answers.try_recv().ok();
            answer.is_some() || is_blocked()
        });
        self.is_busy = answer.is_none();
        answer.map(|text| if text.trim_end() == self.statement { String::new() } else { text })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        _ = self.psql.kill();
        _ = self.psql.wait();
    }
}
