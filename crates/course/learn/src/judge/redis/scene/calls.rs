//! Runs a call of the reader's code, one command at a time.

use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use super::{Health, Scene, Who};
use crate::judge::redis::client::ready;
use crate::judge::redis::wire::{self, Wire};
use crate::judge::redis::worker::{Call, Report, Returned};
use crate::judge::redis::{Outcome, Setting, Stop, wrong};
use crate::story::{self, Phase, SHOWN};

/// A call that has not returned.
pub(super) struct Running {
    call: Call,
    /// How many commands have become steps.
    steps: usize,
    /// How many commands of any kind have arrived.
    commands: usize,
    prints: usize,
    /// For how long the judge has waited for the client.
    idle: Duration,
    /// The length of the story when the call began.
    first_step: usize,
}

/// The most commands that one call may send. The tasks name this limit.
const MOST_COMMANDS: usize = 200;
const MOST_PRINTS: usize = 1000;

/// Short waits are counted, so that a judge that is suspended does not run out of time.
const TICK: Duration = Duration::from_millis(10);

/// How many timeouts a call may spend on one stopped server. To connect takes up to two, a request
/// one more, and the return of the vote as many again.
const TIMEOUTS_PER_SERVER: u32 = 6;

impl Running {
    pub(super) fn is_acquiring(&self) -> bool {
        matches!(self.call, Call::Acquire { .. })
    }
}

impl Scene {
    /// Makes a call, and returns its result. An error counts as a mistake.
    pub(in super::super) fn call(&mut self, who: Who, call: Call) -> Outcome<Returned> {
        self.start(who, call)?;
        self.finish(who)
    }

    /// Starts a call, and lets this many of its commands run. Returns `false` if the call has
    /// returned by then. Otherwise its next command is waiting.
    pub(in super::super) fn interrupt(
        &mut self,
        who: Who,
        call: Call,
        commands: usize,
    ) -> Outcome<bool> {
        self.start(who, call)?;
        Ok(self.advance(who, commands)?.is_none())
    }

    /// Lets a call that was started run to its end. An error counts as a mistake.
    pub(in super::super) fn finish(&mut self, who: Who) -> Outcome<Returned> {
        let name = self.running(who).call.name();
        match self.advance(who, usize::MAX)?.expect("a call has fewer commands") {
            Returned::Error(error) => {
                let advice = if error.contains("ncompatible type") {
                    " The Rust type that you ask for has to fit each answer of the server."
                } else if error.contains("arguments must be strings or integers") {
                    " A `KEYS[n]` or `ARGV[n]` for which you have passed no `key` or `arg` is nil."
                } else {
                    ""
                };
                let error = error.trim_end_matches('.');
                wrong(format!("{who:?}'s `{name}` fails, although Redis is up: {error}.{advice}"))
            }
            returned => Ok(returned),
        }
    }

    /// Like [`call`](Self::call), but an error is a result like any other.
    pub(in super::super) fn try_call(&mut self, who: Who, call: Call) -> Outcome<Returned> {
        self.start(who, call)?;
        Ok(self.advance(who, usize::MAX)?.expect("a call has fewer commands"))
    }

    fn start(&mut self, who: Who, call: Call) -> Outcome {
        let message = call.encode(self.timeout);
        // If the worker has ended, `advance` says so.
        _ = self.client(who)?.control.send(&message);
        self.called = Instant::now();
        let text = call.to_string();
        let first_step = self.story.steps.len();
        let running =
            Running { call, steps: 0, commands: 0, prints: 0, idle: Duration::ZERO, first_step };
        self.running[who as usize] = Some(running);
        self.story.set_phase(who as usize, self.phase(who));
        self.tell(who, &text);
        Ok(())
    }

    fn running(&mut self, who: Who) -> &mut Running {
        self.running[who as usize].as_mut().expect("the client is in a call")
    }

    /// Runs the call until it returns, or until it has taken `steps` steps and wants another.
    fn advance(&mut self, who: Who, steps: usize) -> Outcome<Option<Returned>> {
        let mut returned = None;
        loop {
            returned = self.read_reports(who)?.or(returned);
            if let Some((link, words)) = self.next_command(who)? {
                let may_wait = returned.is_none() && !wire::is_preparation(&words);
                if may_wait && self.running(who).steps >= steps {
                    return Ok(None);
                }
                self.run_command(who, link, &words)?;
                continue;
            }
            // A call may have sent commands for whose answers it has not waited.
            let time = if returned.is_some() { Duration::ZERO } else { TICK };
            if self.client(who)?.listen(time)? {
                continue;
            }
            if let Some(returned) = returned {
                self.end_call(who, &returned);
                return Ok(Some(returned));
            }
            self.count_idle_tick(who)?;
        }
    }

    /// Handles what the worker has reported, and returns the result of its call if that is there.
    fn read_reports(&mut self, who: Who) -> Outcome<Option<Returned>> {
        while let Some(message) = self.client(who)?.control.take() {
            match Report::decode(&message) {
                Some(Report::Returned(returned)) => return Ok(Some(returned)),
                Some(Report::Printed { text, line }) => {
                    let place = line.map_or_else(String::new, |line| format!(" in line {line}"));
                    self.tell(who, &format!("prints{place}: {}", text.trim_end()));
                    self.running(who).prints += 1;
                    if self.running(who).prints > MOST_PRINTS {
                        return self.endless(who, "It prints in a loop that does not end.");
                    }
                }
                Some(Report::Panicked { message, line }) => {
                    return self.panicked(who, &message, line);
                }
                Some(Report::Started) | None => {}
            }
        }
        let client = self.client(who)?;
        if !client.has_ended {
            return Ok(None);
        }
        let status = client.process.kill()?;
        wrong(format!(
            "Your code ends {who:?}'s process ({status}). Look for a function that calls itself \
             without end, or for a call of `exit`."
        ))
    }

    fn panicked<T>(&mut self, who: Who, message: &str, line: Option<u32>) -> Outcome<T> {
        let place = line.map_or_else(String::new, |line| format!(" in line {line}"));
        if message.starts_with("not yet implemented") {
            self.forget_steps();
            return wrong(format!("There is a `todo!()`{place}. Replace it with your code."));
        }
        self.tell(who, "panics");
        wrong(format!("{who:?} panics{place}: {message}"))
    }

    /// Returns the index of a link on which a command is waiting, and the words of that command.
    fn next_command(&mut self, who: Who) -> Outcome<Option<(usize, Vec<String>)>> {
        let links = self.client(who)?.links.iter().enumerate();
        let commands = links.filter_map(|(index, link)| Some((index, link.to_worker.peek()?)));
        Ok(commands.map(|(index, command)| (index, wire::words(command))).next())
    }

    /// Passes a waiting command on to its server, and the answer back, as far as the server's
    /// health allows.
    fn run_command(&mut self, who: Who, index: usize, words: &[String]) -> Outcome {
        self.running(who).commands += 1;
        if self.running(who).commands > MOST_COMMANDS {
            let advice = "It sends commands without end. Make one attempt, and do not wait.";
            return self.endless(who, advice);
        }
        let mut link = self.client(who)?.links.remove(index);
        let command = link.to_worker.take().expect("a command is waiting");
        let server = link.server;
        let is_step = !wire::is_preparation(words);
        if is_step && self.health[server] == Health::AboutToStop {
            self.set_health(server, Health::Stopped)?;
        }
        match self.health[server] {
            Health::Dead => {
                self.tell_once(who, &format!("{}the connection fails", self.label(server)));
                return Ok(());
            }
            Health::Stopped => self.tell_once(who, &format!("{}no answer", self.label(server))),
            health => {
                let to_server = match &mut link.to_server {
                    Some(to_server) => to_server,
                    missing => missing.insert(Wire::new(self.servers[server].connect()?)),
                };
                let (text, answer) = self.exchange(who, server, to_server, &command)?;
                let text = format!("{}{text}", self.label(server));
                if health == Health::LosesGrant && !self.leases(server)?.is_empty() {
                    self.health[server] = Health::Up;
                    self.tell(who, &format!("{text}, but the connection breaks before the answer"));
                    return Ok(());
                }
                // `redis::Script` sends a script's text only after the server has missed it.
                let is_routine = if is_step {
                    answer.starts_with(b"-NOSCRIPT")
                } else {
                    !answer.starts_with(b"-") || words.first().is_none_or(|name| name != "SCRIPT")
                };
                if !is_routine {
                    self.running(who).steps += 1;
                    let answer = self.ids.answer(&answer);
                    self.tell(who, &format!("{text} → {answer}"));
                }
                if let Health::DelaysGrant(time) = health
                    && !self.leases(server)?.is_empty()
                {
                    self.health[server] = Health::Up;
                    self.tell_of_servers(&format!("that answer takes {time:?} to arrive"));
                    #[expect(
                        clippy::disallowed_methods,
                        reason = "the client's clock must see it"
                    )]
                    thread::sleep(time);
                }
                // The worker may have closed the connection after a timeout.
                _ = link.to_worker.send(&answer);
            }
        }
        self.client(who)?.links.insert(index, link);
        Ok(())
    }

    /// Sends a command to a server. Returns the command as a story shows it, and the answer.
    fn exchange(
        &mut self,
        who: Who,
        server: usize,
        to_server: &mut Wire,
        command: &[u8],
    ) -> Outcome<(String, Vec<u8>)> {
        let words = wire::words(command);
        let mut monitor = None;
        if wire::is_script(&words) {
            let monitor = monitor.insert(Wire::new(self.servers[server].connect()?));
            monitor.send(b"MONITOR\r\n")?;
            monitor.receive()?;
        }
        to_server.send(command)?;
        let mut waited = Duration::ZERO;
        while !ready(&[to_server.as_fd()], TICK)?[0] {
            waited += TICK;
            if waited.as_secs() >= story::patience() {
                let advice = "Redis does not finish its command. Look for a loop in a script.";
                return self.endless(who, advice);
            }
        }
        let answer = to_server.receive()?;
        let Some(mut monitor) = monitor else {
            let shown =
                if wire::is_preparation(&words) { &words[..words.len().min(2)] } else { &words };
            return Ok((self.ids.command(shown), answer));
        };
        // The server closes the connection after it has reported all of the script's commands.
        monitor.send(b"QUIT\r\n")?;
        let mut called = Vec::new();
        while let Ok(line) = monitor.receive() {
            called.extend(wire::called_by_script(&line).map(|words| self.ids.command(&words)));
        }
        // The first three words are the command, the script, and the number of its keys.
        let given = self.ids.command(words.get(3..).unwrap_or_default());
        Ok((format!("script({given}) {{ {} }}", called.join("; ")), answer))
    }

    /// Adds a step, unless it would repeat the one before it.
    fn tell_once(&mut self, who: Who, text: &str) {
        if self.story.steps.last().is_none_or(|step| step.text != text) {
            self.tell(who, text);
        }
    }

    fn end_call(&mut self, who: Who, returned: &Returned) {
        let running = self.running[who as usize].take().expect("the client is in a call");
        match (running.call, returned) {
            (_, Returned::Lease(_)) => self.phases[who as usize] = Phase::Holding,
            (Call::Release { .. }, _) => self.phases[who as usize] = Phase::Outside,
            _ => {}
        }
        self.story.set_phase(who as usize, self.phase(who));
        match returned {
            Returned::Unit => self.tell(who, "returns"),
            _ => self.tell(who, &format!("gets {returned}")),
        }
    }

    fn count_idle_tick(&mut self, who: Who) -> Outcome {
        let stopped = self.health.iter().filter(|health| **health == Health::Stopped).count();
        let timeouts = self.timeout * TIMEOUTS_PER_SERVER * stopped as u32;
        let running = self.running(who);
        running.idle += TICK;
        if running.idle.saturating_sub(timeouts).as_secs() < story::patience() {
            return Ok(());
        }
        let advice = if self.setting == Setting::Quorum && stopped > 0 {
            "It waits for a stopped server, which never answers. Limit each wait to `timeout`: the \
             wait for a connection, and the wait for an answer on it."
        } else {
            "Look for a loop, or for a call that waits. Make one attempt, and do not wait."
        };
        self.endless(who, advice)
    }

    /// Ends the test because a call does not return. The story keeps the call's first steps.
    fn endless<T>(&mut self, who: Who, advice: &str) -> Outcome<T> {
        let running = self.running(who);
        let sentence = format!("{who:?}'s `{}` does not return. {advice}", running.call.name());
        let kept = running.first_step + SHOWN / 3;
        self.story.steps.truncate(kept);
        Err(Stop::Endless(sentence))
    }
}
