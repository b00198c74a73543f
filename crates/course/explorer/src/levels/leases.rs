//! The two levels with a lock on one server. Besides two clients, their actors are the server, its
//! clock, and a pause that stops Client 1.
//!
//! They make one assumption about time: the renewal of a client that runs reaches the server before
//! the next tick. A pause can have any length.
//!
//! The server knows a holder by the id of its request, not by its client. Each client makes one
//! request here, so the index of the client stands for that id.

use super::{broken, client_name, list, repair};
use crate::program::{Halt, Line, Memory, Role, Turn, blocking, explore, step, text};
use crate::{Graph, Level};

pub(super) fn lease() -> Level {
    let graph = |expiry, client: fn() -> Vec<Line<Shared>>| {
        graph(Shared { expiry, ..Shared::default() }, client, vec![halt(Halt::Dead)])
    };
    let plain =
        || vec![lock("server.lock(id);"), super::work(), unlock("server.unlock(id);").inside()];
    Level {
        name: "lease",
        title: "A dead holder",
        chapter: "16-leases",
        story: "Two clients on different machines ask a server for a lock, with a new id for each \
                request. You also play the server, its clock, and a pause that stops Client 1 for \
                good, as a crash does.",
        goal: "Leave Client 2 waiting forever.",
        broken: broken(
            "Only the holder can release the lock, and the holder is gone. The server cannot tell \
             a dead client from a slow one.",
            graph(Expiry::Never, plain),
        ),
        repairs: vec![
            repair(
                "guard",
                "Release the lock in a guard's destructor",
                "A destructor runs after a return or a panic. A process that is stopped or killed \
                 runs nothing.",
                graph(Expiry::Never, || {
                    let drop = unlock("drop(guard);").inside();
                    vec![lock("let guard = server.lock(id);"), super::work(), drop]
                }),
            ),
            repair(
                "expiry",
                "Let the lock expire after two ticks",
                "A dead holder blocks for two ticks at most. But a holder that is only slow \
                 loses the lock in the middle of its work.",
                graph(Expiry::After(2), plain),
            ),
            repair(
                "renewal",
                "Let the lock expire, and let a running holder renew it",
                "A holder keeps this lease while it runs, and loses it when it stops. The proof \
                 assumes that renewals arrive in time, and that a stopped holder never goes on. \
                 The next level drops the second assumption.",
                graph(Expiry::Renewed(2), plain),
            ),
        ],
    }
}

pub(super) fn fencing() -> Level {
    let graph = |ticks, client: fn() -> Vec<Line<Shared>>| {
        let store = Some(Store::default());
        let shared = Shared { expiry: Expiry::Renewed(ticks), store, ..Shared::default() };
        graph(shared, client, vec![halt(Halt::Paused), resume()])
    };
    let plain = || vec![lock("server.lock(id);"), write(""), unlock("server.unlock(id);")];
    Level {
        name: "fencing",
        title: "A stale write",
        chapter: "18-fencing",
        story: "Two clients take a lease and write a report to storage. The lease lasts two ticks, \
                and a running holder renews it. This time, Client 1 goes on after its pause.",
        goal: "Let an earlier holder overwrite the report of a later holder.",
        broken: broken(
            "The lease expired during the pause, and Client 1 did not notice. The storage accepts \
             a write from any client.",
            graph(2, plain),
        ),
        repairs: vec![
            repair(
                "longer",
                "Make the lease twice as long",
                "A pause can be longer than any lease.",
                graph(4, plain),
            ),
            repair(
                "check",
                "Check the lease just before the write",
                "The pause can come between the check and the write. No check by the client closes \
                 that gap.",
                graph(2, || {
                    let unlock = unlock("server.unlock(id);").label("unlock");
                    vec![lock("server.lock(id);"), check(), write("  "), text("}"), unlock]
                }),
            ),
            repair(
                "fence",
                "Number the grants, and let the storage refuse older numbers",
                "The number is called a fence. The storage compares it and writes in one step, so \
                 no pause fits in between. Two clients may still believe that they hold the lock, \
                 but the earlier one cannot overwrite the later one.",
                graph(2, || {
                    vec![
                        lock("let fence = server.lock(id);"),
                        fenced(),
                        unlock("server.unlock(id);"),
                    ]
                }),
            ),
        ],
    }
}

/// When the server takes the lock from its holder. The numbers are ticks of the clock.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Expiry {
    #[default]
    Never,
    After(u8),
    Renewed(u8),
}

impl Expiry {
    fn ticks(self) -> u8 {
        match self {
            Self::Never => 0,
            Self::After(ticks) | Self::Renewed(ticks) => ticks,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    Lock,
    Renew,
    Unlock,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Store {
    /// The client that wrote last, and the number of its grant.
    written: Option<(usize, u8)>,
    is_stale: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Shared {
    expiry: Expiry,
    /// The requests that the server has not answered, each with its client.
    inbox: Vec<(Request, usize)>,
    holder: Option<usize>,
    ticks_left: u8,
    grants: u8,
    /// Applies to Client 1.
    halt: Option<Halt>,
    store: Option<Store>,
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        let request = |&(request, client)| format!("{request:?} {}", id(client));
        let holder = |client| format!("{} ({})", id(client), client_name(client));
        let mut shown = vec![
            ("holder", list(self.holder.map(holder))),
            ("requests", list(self.inbox.iter().map(request))),
        ];
        if self.expiry != Expiry::Never {
            shown.insert(1, ("ticks left", self.ticks_left.to_string()));
        }
        let report = |(client, grant)| format!("by {} (grant {grant})", client_name(client));
        shown.extend(self.store.map(|store| ("report", list(store.written.map(report)))));
        shown
    }

    fn fault(&self) -> Option<String> {
        let (client, _) = self.store.filter(|store| store.is_stale)?.written?;
        let (earlier, later) = (client_name(client), client_name(1 - client));
        Some(format!("{earlier} has lost its lease, but has overwritten the report of {later}."))
    }

    fn halt(&self, actor: usize) -> Option<Halt> {
        self.halt.filter(|_| actor == 0)
    }
}

fn graph(shared: Shared, client: fn() -> Vec<Line<Shared>>, pause: Vec<Line<Shared>>) -> Graph {
    let forever =
        |line: Line<Shared>| vec![text("loop {"), line.label("loop").then("loop"), text("}")];
    let roles = [
        Role::worker(client_name(0), client()),
        Role::worker(client_name(1), client()),
        Role::background("Server", forever(blocking("  answer_a_request();", answer))),
        Role::background("Clock", forever(blocking("  tick();", tick))),
        Role::background("Pause", pause),
    ];
    explore(shared, &roles)
}

/// Returns the id of a client's request.
fn id(client: usize) -> &'static str {
    ["id A", "id B"][client]
}

fn lock(code: &str) -> Line<Shared> {
    step::<Shared, _>(code, |t| {
        t.shared.inbox.push((Request::Lock, t.me));
        t.sleep();
        format!("asks for the lock with the new {}, and sleeps until it is granted", id(t.me))
    })
}

fn unlock(code: &str) -> Line<Shared> {
    step::<Shared, _>(code, |t| {
        t.shared.inbox.push((Request::Unlock, t.me));
        format!("asks the server to release {}", id(t.me))
    })
}

fn check() -> Line<Shared> {
    step::<Shared, _>("if lease_is_valid(id) {", |t| {
        if t.shared.holder == Some(t.me) {
            return "finds its lease valid".to_owned();
        }
        t.jump("unlock", "finds its lease expired, and does not write")
    })
}

fn write(indent: &str) -> Line<Shared> {
    step(format!("{indent}storage.write(report);"), put)
}

fn fenced() -> Line<Shared> {
    step("storage.write(report, fence);", |t| match newer_grant(t) {
        Some(newer) => format!("is refused: the storage has seen fence {newer}"),
        None => put(t),
    })
}

fn put(t: &mut Turn<Shared>) -> String {
    let is_stale = newer_grant(t).is_some();
    t.shared.store = Some(Store { written: Some((t.me, t.local())), is_stale });
    "writes its report".to_owned()
}

/// Returns the grant of the stored report, if it is newer than this client's.
fn newer_grant(t: &Turn<Shared>) -> Option<u8> {
    t.shared.store?.written.map(|(_, grant)| grant).filter(|&grant| grant > t.local())
}

/// Answers the oldest request that does not have to wait for the lock.
fn answer(t: &mut Turn<Shared>) -> Result<String, String> {
    let Shared { inbox, holder, .. } = &mut t.shared;
    let ready = inbox.iter().position(|(request, _)| *request != Request::Lock || holder.is_none());
    let idle = if inbox.is_empty() { "has no request" } else { "waits for the lock to be free" };
    let (request, client) = inbox.remove(ready.ok_or(idle)?);
    let id = id(client);
    Ok(match request {
        Request::Lock => {
            (t.shared.holder, t.shared.ticks_left) = (Some(client), t.shared.expiry.ticks());
            if t.shared.store.is_some() {
                t.shared.grants += 1;
                t.assign(client, "grant", t.shared.grants);
            }
            t.wake(client);
            format!("grants the lock to {id}, and tells {}", client_name(client))
        }
        _ if *holder != Some(client) => format!("ignores {id}, which does not hold the lock"),
        Request::Renew => {
            t.shared.ticks_left = t.shared.expiry.ticks();
            format!("renews the lease of {id}")
        }
        Request::Unlock => {
            (t.shared.holder, t.shared.ticks_left) = (None, 0);
            format!("releases the lock of {id}")
        }
    })
}

fn tick(t: &mut Turn<Shared>) -> Result<String, String> {
    let shared = &mut t.shared;
    let Some(holder) = shared.holder.filter(|_| shared.expiry != Expiry::Never) else {
        return Ok("ticks, and nothing expires".to_owned());
    };
    let name = client_name(holder);
    let is_renewed = matches!(shared.expiry, Expiry::Renewed(_));
    if is_renewed && shared.inbox.iter().any(|&(_, client)| client == holder) {
        return Err(format!("waits until the server has answered {name}"));
    }
    shared.ticks_left -= 1;
    if shared.ticks_left == 0 {
        shared.holder = None;
        return Ok(format!("ticks, and the lease of {name} expires"));
    }
    if is_renewed && shared.halt(holder).is_none() {
        shared.inbox.push((Request::Renew, holder));
        return Ok(format!("ticks, and {name} asks for a renewal"));
    }
    Ok(format!("ticks, and the lease of {name} gets shorter"))
}

fn halt(how: Halt) -> Line<Shared> {
    step::<Shared, _>("stop(client_1);", move |t| {
        t.shared.halt = Some(how);
        "stops Client 1"
    })
}

/// A client that goes on renews its lease at once, as its renewal is overdue.
fn resume() -> Line<Shared> {
    step::<Shared, _>("resume(client_1);", |t| {
        t.shared.halt = None;
        let has_asked = t.shared.inbox.iter().any(|&(_, client)| client == 0);
        if t.shared.holder == Some(0) && !has_asked {
            t.shared.inbox.push((Request::Renew, 0));
            return "lets Client 1 go on, which asks for a renewal";
        }
        "lets Client 1 go on"
    })
}
