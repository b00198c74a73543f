//! The servers and clients of a test, what the judge can do to them, and the story of it.
//!
//! One thread does everything, and only one client runs at a time. So a test has the same steps in
//! each run, unless the reader's code starts threads.

mod calls;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::client::Client;
use super::processes::Group;
use super::server::{Key, Server};
use super::wire::Ids;
use super::{Outcome, Setting};
use crate::story::{Phase, Story, plain};
use calls::Running;

/// A client. Each is a process with the reader's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    Ada,
    Ben,
}

/// The actors of each story: the clients, and one for all servers.
const ACTORS: [&str; 3] = ["Ada", "Ben", "Redis"];
pub(super) const REDIS: usize = 2;

/// How a server treats the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Up,
    /// Answers each write with an error.
    ReadOnly,
    /// Is killed. Its connections are closed.
    Dead,
    /// Is stopped. It accepts connections, and answers nothing.
    Stopped,
    /// Lets a client connect, and is stopped when the first request arrives.
    AboutToStop,
    /// Grants a lease, but the connection breaks before the answer arrives. Then it is up.
    LosesGrant,
    /// Grants a lease, but the answer really takes this long. Then it is up.
    DelaysGrant(Duration),
}

/// The `timeout` of a call while all servers answer. It never has to pass.
const LONG_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Scene {
    pub(super) story: Story,
    pub(super) setting: Setting,
    /// What a call gets as its `timeout`.
    pub(super) timeout: Duration,
    /// When the latest call began.
    pub(super) called: Instant,
    /// Each is started when it is first called.
    clients: [Option<Client>; 2],
    running: [Option<Running>; 2],
    /// What each client's lane shows while it is in no call.
    phases: [Phase; 2],
    /// All servers that were started. A test uses as many as `health` has entries.
    servers: Vec<Server>,
    health: Vec<Health>,
    ids: Ids,
    program: PathBuf,
    /// Is dropped last, after its members.
    group: Group,
}

impl Scene {
    /// Creates a scene whose servers run `program`.
    pub(super) fn new(program: PathBuf, setting: Setting) -> Outcome<Self> {
        Ok(Self {
            story: Story::default(),
            setting,
            timeout: LONG_TIMEOUT,
            called: Instant::now(),
            clients: [None, None],
            running: [None, None],
            phases: [Phase::Outside; 2],
            servers: Vec::new(),
            health: Vec::new(),
            ids: Ids::default(),
            program,
            group: Group::new()?,
        })
    }

    /// Begins a test with new clients, and with as few empty servers as the exercise allows.
    pub(super) fn begin(&mut self, test: &str) -> Outcome {
        self.begin_with(if self.setting == Setting::WithStore { 2 } else { 1 }, test)
    }

    /// Like [`begin`](Self::begin), with this many servers.
    pub(super) fn begin_with(&mut self, servers: usize, test: &str) -> Outcome {
        self.clients = [None, None];
        self.running = [None, None];
        self.phases = [Phase::Outside; 2];
        self.timeout = LONG_TIMEOUT;
        for (index, health) in self.health.iter().enumerate() {
            match health {
                Health::Dead => self.servers[index] = self.start_server(index)?,
                Health::ReadOnly => self.servers[index].require_replicas(0)?,
                Health::Stopped => self.servers[index].process.resume()?,
                _ => {}
            }
        }
        while self.servers.len() < servers {
            self.servers.push(self.start_server(self.servers.len())?);
        }
        self.health = vec![Health::Up; servers];
        self.servers[..servers].iter_mut().try_for_each(Server::clear)?;
        self.story.test = test.to_owned();
        self.forget_steps();
        Ok(())
    }

    fn start_server(&self, index: usize) -> Outcome<Server> {
        Server::start(&self.program, &self.group, index + 1)
    }

    /// Drops the steps so far from the story.
    pub(super) fn forget_steps(&mut self) {
        self.story.begin(&ACTORS);
        self.ids = Ids::default();
    }

    /// Runs a check whose steps stay in the story only if it fails.
    pub(super) fn quietly<T>(&mut self, check: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        let length = self.story.steps.len();
        let result = check(self)?;
        self.story.steps.truncate(length);
        Ok(result)
    }

    pub(super) fn health(&self, server: usize) -> Health {
        self.health[server]
    }

    /// Returns the keys of a server that expire.
    pub(super) fn leases(&mut self, server: usize) -> Outcome<Vec<Key>> {
        self.servers[server].leases()
    }

    /// Returns the names of all keys of a server.
    pub(super) fn names(&mut self, server: usize) -> Outcome<Vec<String>> {
        self.servers[server].names()
    }

    /// Returns the value of a server's key, if that is a text.
    pub(super) fn text(&mut self, server: usize, key: &str) -> Option<String> {
        self.servers[server].text(key)
    }

    /// Gives these servers the keys of a grant to Ben.
    pub(super) fn vote_for_ben(&mut self, servers: &[usize], vote: &[Key]) -> Outcome {
        for server in servers {
            vote.iter().try_for_each(|key| self.servers[*server].restore(key))?;
        }
        if !servers.is_empty() {
            self.tell(Who::Ben, &format!("has the vote of {}", list(servers)));
        }
        Ok(())
    }

    /// Lets `time` pass on the servers, by shortening the lives of their keys. Returns the keys
    /// that expire.
    pub(super) fn pass(&mut self, time: Duration) -> Outcome<Vec<Key>> {
        let mut keys = Vec::new();
        for server in &mut self.servers[..self.health.len()] {
            keys.extend(server.age(time)?);
        }
        let mut expired: Vec<_> =
            keys.iter().map(|key| String::from_utf8_lossy(&key.name)).collect();
        expired.sort();
        expired.dedup();
        let mut text = match time.as_secs() / YEAR.as_secs() {
            0 => format!("{} s pass", time.as_secs()),
            years => format!("{years} years pass"),
        };
        if !expired.is_empty() {
            let verb = if expired.len() == 1 { "expires" } else { "expire" };
            text += &format!(", and {} {verb}", expired.join(" and "));
            for who in [Who::Ada, Who::Ben] {
                self.phases[who as usize] = Phase::Outside;
                let shown = self.story.set_phase(who as usize, Phase::Outside);
                if shown != Phase::Holding {
                    self.story.set_phase(who as usize, shown);
                }
            }
        }
        self.tell_of_servers(&text);
        Ok(keys)
    }

    /// Changes how a server treats the clients, until the next test.
    pub(super) fn set_health(&mut self, server: usize, health: Health) -> Outcome {
        self.health[server] = health;
        let what = match health {
            Health::ReadOnly => {
                self.servers[server].require_replicas(1)?;
                "starts to refuse writes"
            }
            Health::Dead => {
                self.servers[server].process.kill()?;
                "is killed"
            }
            Health::Stopped => {
                self.servers[server].process.stop()?;
                "is stopped (SIGSTOP)"
            }
            _ => return Ok(()),
        };
        self.tell_of_servers(&format!("{}{what}", self.label(server).replace(':', "")));
        Ok(())
    }

    /// Keeps a client from going on. The judge runs no command of it until
    /// [`resume`](Self::resume).
    pub(super) fn pause(&mut self, who: Who) -> Outcome {
        self.story.set_phase(who as usize, Phase::Asleep);
        // On Linux, a read with a timeout fails when its process is stopped and continued. That
        // would change the course of the test.
        if self.setting == Setting::Quorum {
            self.tell(who, "is held up by the network");
            return Ok(());
        }
        self.client(who)?.process.stop()?;
        self.tell(who, "is stopped (SIGSTOP)");
        Ok(())
    }

    pub(super) fn resume(&mut self, who: Who) -> Outcome {
        self.client(who)?.process.resume()?;
        self.story.set_phase(who as usize, self.phase(who));
        self.tell(who, "goes on");
        Ok(())
    }

    /// Kills a client. No command that it has sent runs any more.
    pub(super) fn kill(&mut self, who: Who) {
        self.clients[who as usize] = None;
        self.running[who as usize] = None;
        self.phases[who as usize] = Phase::Outside;
        self.story.set_phase(who as usize, Phase::Outside);
        self.tell(who, "is killed (SIGKILL)");
    }

    fn client(&mut self, who: Who) -> Outcome<&mut Client> {
        Ok(match &mut self.clients[who as usize] {
            Some(client) => client,
            missing => {
                missing.insert(Client::start(&self.group, ACTORS[who as usize], self.health.len())?)
            }
        })
    }

    fn phase(&self, who: Who) -> Phase {
        match &self.running[who as usize] {
            Some(running) if running.is_acquiring() => Phase::Asking,
            _ => self.phases[who as usize],
        }
    }

    /// Returns the words that say which server a step is about.
    fn label(&self, server: usize) -> String {
        match self.setting {
            Setting::Quorum if self.health.len() > 1 => format!("server {}: ", server + 1),
            Setting::WithStore if server > 0 => "storage: ".to_owned(),
            _ => String::new(),
        }
    }

    fn tell(&mut self, who: Who, text: &str) {
        self.story.add(who as usize, plain(text), None);
    }

    fn tell_of_servers(&mut self, text: &str) {
        self.story.add(REDIS, plain(text), None);
    }
}

pub(super) const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Names the servers with these indices, as in "servers 1, 2 and 4".
pub(super) fn list(servers: &[usize]) -> String {
    let numbers: Vec<_> = servers.iter().map(|server| (server + 1).to_string()).collect();
    match numbers.as_slice() {
        [] => "no server".to_owned(),
        [only] => format!("server {only}"),
        [others @ .., last] => format!("servers {} and {last}", others.join(", ")),
    }
}
