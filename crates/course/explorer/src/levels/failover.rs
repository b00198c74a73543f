//! A server crashes before its replica has heard of a grant, and the replica grants the lock again.
//!
//! A request and its answer are one step. There is no clock: a client renews its lease until it
//! releases it, and only a lease whose release was lost expires. Each client asks under one id, so
//! its name stands for that id.

use super::{broken, client_name, list, repair, work};
use crate::program::{Halt, Line, Memory, Role, blocking, explore, step, text};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "failover",
        title: "A replica takes over",
        chapter: "19-quorums",
        story: "Two clients ask a server for a lease. The server answers at once, and copies its \
                state to a replica later. If the server crashes, the replica takes over.",
        goal: "Get both clients inside at the same time.",
        broken: broken(
            "The server crashed after its answer and before its copy. The replica had not heard of \
             the grant, so it granted the lock again.",
            with_replica(|| vec![lock("")]),
        ),
        repairs: vec![
            repair(
                "check",
                "Ask the server again before the work",
                "The server confirms a grant that only it knows. It can crash after any number of \
                 answers.",
                with_replica(|| until(check())),
            ),
            repair(
                "wait",
                "Wait until the replica has the grant",
                "This holds for one replica and a server that is really dead. But no client gets \
                 the lock while the replica is down, and of several replicas, one without the \
                 grant may take over.",
                with_replica(|| until(wait_for_copy())),
            ),
            repair(
                "restart",
                "Ask a majority of three servers, and restart one that crashes",
                "Two majorities share a server, but this one has restarted without its data and \
                 has voted twice. It has to stay out until its old votes have expired.",
                with_majority(vec![stop_a(), restart_a()]),
            ),
            repair(
                "majority",
                "Ask a majority of three servers, and leave a crashed one out",
                "Any two majorities share a server, which votes for one client at a time. No \
                 server copies another, and two are enough to go on. A paused holder still needs \
                 a fence.",
                with_majority(vec![stop_a()]),
            ),
        ],
    }
}

// ---- A server and its replica ----

/// The index of the server among the actors.
const SERVER: usize = 2;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    ServerRuns,
    ServerIsDown,
    ReplicaRuns,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Pair {
    phase: Phase,
    /// The holder, as the server knows it.
    server: Option<usize>,
    /// The holder, as the replica knows it.
    replica: Option<usize>,
    has_released: [bool; 2],
}

impl Pair {
    /// Returns the name of the machine that answers the clients, and the holder that it knows.
    fn in_charge(&mut self) -> Result<(&'static str, &mut Option<usize>), String> {
        match self.phase {
            Phase::ServerRuns => Ok(("the server", &mut self.server)),
            Phase::ServerIsDown => Err("waits for the replica to take over".to_owned()),
            Phase::ReplicaRuns => Ok(("the replica", &mut self.replica)),
        }
    }
}

impl Memory for Pair {
    fn show(&self) -> Vec<(&'static str, String)> {
        let is_down = self.phase != Phase::ServerRuns;
        let server = if is_down { "down".to_owned() } else { show_holder(self.server) };
        vec![("server", server), ("replica", show_holder(self.replica))]
    }

    fn halt(&self, actor: usize) -> Option<Halt> {
        (actor == SERVER && self.phase != Phase::ServerRuns).then_some(Halt::Dead)
    }
}

/// `enter` returns the lines that come before the work.
fn with_replica(enter: fn() -> Vec<Line<Pair>>) -> Graph {
    let client = |me| {
        let code = enter().into_iter().chain([work(), unlock().inside()]);
        Role::worker(client_name(me), code.collect())
    };
    let roles = [
        client(0),
        client(1),
        Role::background("Server", vec![text("loop {"), copy(), text("}")]),
        Role::background("Replica", vec![take_over()]),
        Role::background("Crash", vec![crash()]),
    ];
    explore(Pair::default(), &roles)
}

/// Returns a loop that takes the lock until `confirm` does not jump back.
fn until(confirm: Line<Pair>) -> Vec<Line<Pair>> {
    vec![text("loop {"), lock("  "), confirm, text("}")]
}

fn lock(indent: &str) -> Line<Pair> {
    let line = blocking::<Pair>(format!("{indent}server.lock(id);"), |t| {
        let has_released = t.shared.has_released;
        let (machine, holder) = t.shared.in_charge()?;
        match holder.replace(t.me) {
            None => Ok(format!("gets the lock from {machine}")),
            Some(old) if has_released[old] => {
                Ok(format!("gets the lock from {machine}, where the old lease has expired"))
            }
            Some(old) => Err(format!("waits for the lock, which {} holds", client_name(old))),
        }
    });
    line.label("lock")
}

fn unlock() -> Line<Pair> {
    blocking::<Pair>("server.unlock(id);", |t| {
        t.shared.has_released[t.me] = true;
        let (machine, holder) = t.shared.in_charge()?;
        Ok(match holder.take_if(|holder| *holder == t.me) {
            Some(_) => format!("releases the lock on {machine}"),
            None => format!("is ignored: {machine} does not know its grant"),
        })
    })
}

fn check() -> Line<Pair> {
    blocking::<Pair>("  if server.holder() == id { break; }", |t| {
        let (machine, holder) = t.shared.in_charge()?;
        if *holder == Some(t.me) {
            return Ok(format!("hears from {machine} that it holds the lock"));
        }
        Ok(t.jump("lock", format!("hears that {machine} does not know its grant, and asks again")))
    })
}

fn wait_for_copy() -> Line<Pair> {
    blocking::<Pair>("  if wait_for_copy(id) { break; }", |t| {
        if t.shared.replica == Some(t.me) {
            return Ok("hears that the replica has its grant".to_owned());
        }
        if t.shared.phase != Phase::ReplicaRuns {
            return Err("waits for the copy".to_owned());
        }
        Ok(t.jump("lock", "hears that its grant is lost, and asks again"))
    })
}

fn copy() -> Line<Pair> {
    let line = blocking::<Pair>("  copy_to_replica();", |t| {
        if t.shared.replica == t.shared.server {
            return Err("has nothing to copy".to_owned());
        }
        t.shared.replica = t.shared.server;
        let what = if t.shared.server.is_some() { "grant" } else { "release" };
        Ok(format!("copies the {what} to the replica"))
    });
    line.label("loop").then("loop")
}

fn take_over() -> Line<Pair> {
    blocking::<Pair>("take_over();", |t| {
        if t.shared.phase == Phase::ServerRuns {
            return Err("waits while the server runs".to_owned());
        }
        t.shared.phase = Phase::ReplicaRuns;
        Ok("takes over, and answers the clients".to_owned())
    })
}

fn crash() -> Line<Pair> {
    step::<Pair, _>("stop(server);", |t| {
        t.shared.phase = Phase::ServerIsDown;
        t.shared.server = None;
        "stops the server"
    })
}

// ---- Three independent servers ----

const SERVERS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Quorum {
    /// The client that each server votes for.
    votes: [Option<usize>; 3],
    is_a_down: bool,
}

impl Memory for Quorum {
    fn show(&self) -> Vec<(&'static str, String)> {
        let [a, b, c] = self.votes.map(|vote| list(vote.map(client_name)));
        vec![
            ("vote of a", if self.is_a_down { "down".to_owned() } else { a }),
            ("vote of b", b),
            ("vote of c", c),
        ]
    }
}

fn with_majority(crash: Vec<Line<Quorum>>) -> Graph {
    let client = |me| {
        let code = vec![
            text("loop {"),
            ask(0).label("ask"),
            ask(1),
            ask(2),
            count(),
            return_votes("  ").then("ask"),
            text("}"),
            work(),
            return_votes("").inside(),
        ];
        Role::worker(client_name(me), code)
    };
    explore(Quorum::default(), &[client(0), client(1), Role::background("Crash", crash)])
}

fn ask(server: usize) -> Line<Quorum> {
    let name = SERVERS[server];
    let operator = if server == 0 { "=" } else { "+=" };
    step::<Quorum, _>(format!("  votes {operator} {name}.try_lock(id);"), move |t| {
        let votes = if server == 0 { 0 } else { t.local() };
        t.assign(t.me, "votes", votes);
        if server == 0 && t.shared.is_a_down {
            return format!("gets no answer from server {name}");
        }
        if t.shared.votes[server].is_some() {
            return format!("is refused by server {name}");
        }
        t.shared.votes[server] = Some(t.me);
        t.assign(t.me, "votes", votes + 1);
        format!("gets the vote of server {name}")
    })
}

fn count() -> Line<Quorum> {
    step::<Quorum, _>("  if votes >= 2 { break; }", |t| {
        let votes = t.local();
        if votes >= 2 {
            return t.jump("work", format!("has {votes} of 3 votes, and holds the lock"));
        }
        format!("has {votes} of 3 votes, which is no majority")
    })
}

fn return_votes(indent: &str) -> Line<Quorum> {
    step::<Quorum, _>(format!("{indent}unlock_all(id);"), |t| {
        for vote in &mut t.shared.votes {
            vote.take_if(|client| *client == t.me);
        }
        t.assign(t.me, "votes", 0);
        "returns its votes"
    })
}

fn stop_a() -> Line<Quorum> {
    step::<Quorum, _>("stop(a);", |t| {
        t.shared.is_a_down = true;
        t.shared.votes[0] = None;
        "stops server a"
    })
}

fn restart_a() -> Line<Quorum> {
    step::<Quorum, _>("restart(a);", |t| {
        t.shared.is_a_down = false;
        "restarts server a, which has forgotten its vote"
    })
}

fn show_holder(holder: Option<usize>) -> String {
    holder.map_or("free".to_owned(), |client| format!("held by {}", client_name(client)))
}
