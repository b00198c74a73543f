//! Keeps track of who asks for permits and who holds them, and checks that against the rules. A
//! lock has one permit.

use super::{Thread, World, causes, has_expired, me, name, world};
use crate::story::{self, Phase, fail};

#[derive(Clone, Copy)]
pub(super) struct Request {
    wants: u32,
    /// How many steps there were when the thread asked, and when it began to wait.
    asked: usize,
    pub(super) waits: Option<usize>,
}

/// Records that this thread is about to ask for permits.
pub(crate) fn ask(wants: u32) {
    let (me, asked) = story::with(|story| (story.current, story.steps.len()));
    world(|world| world.threads[me].request = Some(Request { wants, asked, waits: None }));
    story::with(|story| story.set_phase(me, Phase::Asking));
}

/// Records that this thread has got what it asked for, and checks that against the rules.
pub(crate) fn enter() {
    let me = me();
    let rules = world(|world| world.rules);
    let request = world(|world| world.threads[me].request).expect("the thread has asked");
    let what = if rules.permits == 1 { "the lock".to_owned() } else { permits(request.wants) };
    let who = name(me);
    let step = admit(&what);
    let held: u32 = world(|world| world.threads.iter().map(|thread| thread.holds).sum());
    world(|world| world.log.entries.push(step));
    let other = |is_it: &dyn Fn(&Thread) -> bool| {
        world(|world| (0..world.threads.len()).find(|id| *id != me && is_it(&world.threads[*id])))
    };
    if held > rules.permits {
        fail(match other(&|thread| thread.holds > 0) {
            Some(other) if rules.permits == 1 => format!(
                "{who} gets the lock at step {step} while {} still has it: two threads are \
                 inside.{}",
                name(other),
                causes::explain_gap()
            ),
            _ => format!(
                "At step {step}, {held} permits are held, but only {} exist.",
                rules.permits
            ),
        });
    }
    // Two requests that fit together may be granted in order, and still return in any order.
    let is_passed = |earlier: Request| {
        earlier.waits.is_some_and(|since| since <= request.asked)
            && earlier.wants + request.wants > rules.permits
    };
    // After a deadline, the older request may be one that is leaving.
    if rules.in_order
        && !has_expired()
        && let Some(other) = other(&|thread| thread.request.is_some_and(is_passed))
    {
        let other = name(other);
        fail(format!(
            "{who} passes {other} at step {step}, although {other} was already waiting when {who} \
             asked. That can happen again and again, so {other} may starve."
        ));
    }
}

/// Records that this thread has got `what` it asked for, and returns the step. It checks no rule.
pub(crate) fn admit(what: &str) -> usize {
    let me = me();
    world(|world| {
        let request = world.threads[me].request.take().expect("the thread has asked");
        world.threads[me].holds += request.wants;
        world.threads[me].granted = Some(request);
    });
    story::act(me, Phase::Holding, format!("has {what}"))
}

/// Checks that the requests are served in order, and as soon as they fit. All other threads have to
/// be at rest.
pub(crate) fn check_line() {
    let sentence = world(|world| {
        let threads = world.threads.iter().enumerate();
        let waiting = threads.clone().filter_map(|(id, thread)| Some((id, thread.request?)));
        let (id, oldest) = waiting.min_by_key(|(_, request)| request.asked)?;
        let waiter = name(id);
        let mut granted = threads.filter_map(|(id, thread)| Some((id, thread.granted?)));
        if let Some((other, _)) = granted.find(|(_, request)| request.asked > oldest.asked) {
            let other = name(other);
            return Some(format!(
                "{other} is served while {waiter} still waits, although {waiter} asked first. That \
                 can happen again and again, so {waiter} may starve."
            ));
        }
        let free = world.rules.permits - world.threads.iter().map(|it| it.holds).sum::<u32>();
        (oldest.wants <= free).then(|| {
            format!(
                "{waiter} is first in line, wants {} and still waits, although {free} of {} are \
                 free. Either its request is not at the front of your queue, or a change has \
                 neither granted it nor woken it.",
                permits(oldest.wants),
                world.rules.permits
            )
        })
    });
    if let Some(sentence) = sentence {
        fail(sentence);
    }
}

/// Returns a remark if `thread` waits for permits of a semaphore, although enough are free.
pub(super) fn describe_request(world: &World, thread: usize) -> String {
    let free = world.rules.permits - world.threads.iter().map(|it| it.holds).sum::<u32>();
    match world.threads[thread].request {
        Some(request) if world.rules.permits > 1 && request.wants <= free => format!(
            " {} wants {}, and {free} of {} are free. If no wake-up is missing, check how your \
             code counts the permits, and when it grants a request.",
            name(thread),
            permits(request.wants),
            world.rules.permits
        ),
        _ => String::new(),
    }
}

/// Returns whether a thread has asked, and has neither entered nor given up.
pub(crate) fn is_asking(thread: usize) -> bool {
    world(|world| world.threads[thread].request.is_some())
}

/// Returns the first thread that holds permits, and their number.
pub(crate) fn holder() -> Option<(usize, u32)> {
    world(|world| world.threads.iter().map(|it| it.holds).enumerate().find(|(_, holds)| *holds > 0))
}

/// Records that this thread has stopped asking.
pub(crate) fn give_up() {
    let me = me();
    world(|world| world.threads[me].request = None);
    story::act(me, Phase::Outside, "has given up");
}

/// Records that this thread is about to release permits, which `holder` has acquired.
pub(crate) fn leave(holder: Option<usize>, count: u32) {
    let holder = holder.unwrap_or_else(me);
    let (phase, has_one) = world(|world| {
        world.threads[holder].holds -= count;
        (world.threads[holder].phase(), world.rules.permits == 1)
    });
    story::with(|story| story.set_phase(holder, phase));
    let what = if has_one { "the lock".to_owned() } else { permits(count) };
    story::step(format!("is done, and will release {what}"), None);
}

pub(crate) fn permits(count: u32) -> String {
    if count == 1 { "1 permit".to_owned() } else { format!("{count} permits") }
}
