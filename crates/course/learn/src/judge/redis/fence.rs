//! The steps of a lock that hands out fences, and of storage that checks them.

use std::time::Duration;

use redis::{Connection, RedisResult};

use super::lock::{self, KEY, OTHER_KEY, PAST_TTL, Rest, TTL, acquire_free, between_commands};
use super::scene::Who::{self, Ada, Ben};
use super::scene::{Health, Scene, YEAR};
use super::worker::{self, Call, Returned};
use super::{Outcome, Plan, Setting, wrong};

/// The reader's `acquire`, a function that returns a lease's id and fence, `write` and `read`.
pub type Fencing<L> = (
    fn(&mut Connection, &str, Duration) -> RedisResult<Option<L>>,
    fn(&L) -> (&str, u64),
    fn(&mut Connection, &str, u64, &str) -> RedisResult<bool>,
    fn(&mut Connection, &str) -> RedisResult<Option<String>>,
);

/// Judges a lock with fences on one server, and storage on another.
pub fn fence<L: Send>((acquire, parts_of, write, read): Fencing<L>) -> Plan {
    if let Some(servers) = worker::servers() {
        let mut redis = None;
        let mut store = None;
        let mut leases = Vec::new();
        worker::serve(|call, _| {
            Ok(match call {
                Call::Acquire { key, ttl } => {
                    let lease = acquire(worker::connection(&mut redis, &servers[0])?, &key, ttl)?;
                    let fence = lease.as_ref().map(|lease| parts_of(lease).1);
                    Returned::keep(lease, fence, &mut leases)
                }
                Call::Write { key, fence, text } => {
                    let store = worker::connection(&mut store, &servers[STORE])?;
                    Returned::Bool(write(store, &key, fence, &text)?)
                }
                Call::Read { key } => {
                    let store = worker::connection(&mut store, &servers[STORE])?;
                    read(store, &key)?.map_or(Returned::None, Returned::Text)
                }
                Call::Id { lease } => Returned::Text(parts_of(&leases[lease]).0.to_owned()),
                _ => Returned::Unit,
            })
        });
    }
    Plan {
        setting: Setting::WithStore,
        steps: &[
            ("A paused holder overwrites nothing newer", refuses_paused_holder),
            ("The storage refuses lower fences, and only those", compares_fences),
            ("A write is one step", writes_in_one_step),
            ("Fences rise in the order of the grants", counts_grants),
            ("The lock is still a lock", is_a_lock),
            ("An error reaches the caller", reports_errors),
        ],
        praise: "Each grant has a higher fence, and no write overwrites a newer one, between \
                 whichever two commands a client is stopped or killed.",
    }
}

/// The index of the server that is the resource.
const STORE: usize = 1;

/// Longer than any expiry that an answer may take for harmless.
const AGES: Duration = YEAR.saturating_mul(100);

/// The highest fence that the task allows. Lua counts and prints such numbers exactly.
const HIGHEST: u64 = 1_000_000_000_000;

fn refuses_paused_holder(scene: &mut Scene) -> Outcome {
    scene.begin("Ada is paused for longer than her lease lasts, and then writes")?;
    let ada = fence_of_grant(scene, Ada, KEY)?;
    lock::expect_ttl(scene, 0, TTL, "")?;
    lock::pause_past_ttl(scene)?;
    let ben = fence_of_grant(scene, Ben, KEY)?;
    expect_rise(ada, ben)?;
    expect_accepted(scene, Ben, KEY, ben, "new")?;
    scene.resume(Ada)?;
    expect_refused(scene, KEY, ada, ben, "Keep the highest fence in the storage, and compare.")
}

fn compares_fences(scene: &mut Scene) -> Outcome {
    let as_text = "Compare fences as numbers: as text, \"9\" comes after \"10\".";
    let all_digits = "Keep all digits of a fence.";
    let pairs = [
        (33, 34, "Store the fence of each write that is accepted."),
        (9, 10, as_text),
        (2, 100, as_text),
        (u64::from(u32::MAX), 1 << 32, all_digits),
        (HIGHEST - 1, HIGHEST, all_digits),
    ];
    for (lower, higher, advice) in pairs {
        scene.begin("writes with a lower, a higher, an equal and again the lower fence")?;
        expect_accepted(scene, Ada, KEY, lower, "first")?;
        if !write(scene, Ben, KEY, higher, "second")? {
            return wrong(format!("Fence {higher} is refused after {lower}. {advice}"));
        }
        expect_text(scene, Ben, KEY, Some("second"))?;
        if !write(scene, Ben, KEY, higher, "third")? {
            return wrong(
                "Ben's second write is refused. A holder keeps its fence and may write many times, \
                 so an equal fence is accepted.",
            );
        }
        expect_text(scene, Ben, KEY, Some("third"))?;
        expect_refused(scene, KEY, lower, higher, advice)?;
        expect_refused(scene, KEY, lower, higher, "A refused write must not lower the fence.")?;
    }
    scene.begin("a later holder writes the text that is there already")?;
    expect_accepted(scene, Ada, KEY, 32, "same")?;
    expect_accepted(scene, Ben, KEY, 34, "same")?;
    expect_refused(scene, KEY, 33, 34, "Store the fence even if the text stays the same.")?;
    keeps_keys_apart(scene)?;
    scene.begin("two texts in the storage, and a long time without a write")?;
    expect_text(scene, Ben, KEY, None)?;
    expect_accepted(scene, Ben, KEY, 34, "new")?;
    for other in lock::SIMILAR_KEYS.into_iter().chain([OTHER_KEY]) {
        if !write(scene, Ada, other, 1, "other")? {
            return wrong(format!(
                "The first write to {other:?} is refused. Each `key` has its own highest fence."
            ));
        }
    }
    expect_text(scene, Ben, OTHER_KEY, Some("other"))?;
    scene.pass(AGES)?;
    expect_text(scene, Ben, KEY, Some("new"))?;
    expect_refused(scene, KEY, 33, 34, "The storage's fence must never expire.")?;
    for text in ["", "007", "12: it's \"so\", ]] \\ é\nand|more"] {
        expect_accepted(scene, Ben, KEY, 34, text)?;
    }
    if !write(scene, Ada, KEY, 35, "newest")? {
        return wrong(format!(
            "Ada's write is refused, although her new fence is highest. {}",
            lock::LEFT_BEHIND
        ));
    }
    Ok(())
}

/// Uses each further key that the answer has derived as a `key` of its own, if it is one.
fn keeps_keys_apart(scene: &mut Scene) -> Outcome {
    scene.begin("one `key` has the name that your code has derived from another")?;
    let advice = |name: &str| {
        wrong(format!(
            "Your code keeps something about {KEY:?} under {name:?}, which is a `key` of its own. \
             Put a character that is no letter into a derived name, such as `:`."
        ))
    };
    let is_key = |name: &String| name != KEY && name.chars().all(char::is_alphabetic);
    expect_accepted(scene, Ben, KEY, 34, "new")?;
    for name in scene.names(STORE)?.into_iter().filter(is_key) {
        let before = scene.try_call(Ada, Call::Read { key: name.clone() })?;
        if before != Returned::None {
            return advice(&name);
        }
    }
    fence_of_grant(scene, Ada, KEY)?;
    for name in scene.names(0)?.into_iter().filter(is_key) {
        if scene.try_call(Ben, Call::acquire(&name, TTL))?.lease().is_none() {
            return advice(&name);
        }
    }
    Ok(())
}

/// What the storage has before two writes overlap.
#[derive(Clone, Copy)]
enum Before {
    Nothing,
    EarlierWrite,
}

fn writes_in_one_step(scene: &mut Scene) -> Outcome {
    for before in [Before::Nothing, Before::EarlierWrite] {
        let begin = |scene: &mut Scene, test: &str| {
            scene.begin(test)?;
            if let Before::EarlierWrite = before {
                write(scene, Ada, KEY, 32, "first")?;
            }
            Outcome::Ok(())
        };
        between_commands(|commands| {
            begin(scene, "Ben writes between two commands of Ada's `write`")?;
            overtake_older_write(scene, commands)
        })?;
        between_commands(|commands| {
            begin(scene, "Ada writes between two commands of Ben's `write`")?;
            disturb_newer_write(scene, commands)
        })?;
    }
    Ok(())
}

const ONE_STEP: &str = "Let one script check the fence, and store both text and fence.";

fn overtake_older_write(scene: &mut Scene, commands: usize) -> Outcome<Rest> {
    if !scene.interrupt(Ada, Call::write(KEY, 33, "old"), commands)? {
        return Ok(Rest::None);
    }
    scene.pause(Ada)?;
    let was_written = read(scene, Ben, KEY)?.as_deref() == Some("old");
    expect_accepted(scene, Ben, KEY, 34, "new")?;
    scene.resume(Ada)?;
    let returned = scene.finish(Ada)?;
    if read(scene, Ben, KEY)?.as_deref() != Some("new") {
        return wrong(format!(
            "Ada overwrites Ben's text. She checks the fence with one command and writes with \
             another, and Ben comes in between. {ONE_STEP}"
        ));
    }
    if returned != Returned::Bool(was_written) {
        let fact = if was_written { "was stored" } else { "was never stored" };
        return wrong(format!("Ada gets {returned}, although her text {fact}. {ONE_STEP}"));
    }
    expect_refused(scene, KEY, 33, 34, ONE_STEP)?;
    Ok(Rest::Some)
}

fn disturb_newer_write(scene: &mut Scene, commands: usize) -> Outcome<Rest> {
    if !scene.interrupt(Ben, Call::write(KEY, 34, "new"), commands)? {
        return Ok(Rest::None);
    }
    scene.pause(Ben)?;
    write(scene, Ada, KEY, 33, "old")?;
    scene.resume(Ben)?;
    if scene.finish(Ben)? != Returned::Bool(true) {
        return wrong(format!("Ben's write is refused, although his fence is highest. {ONE_STEP}"));
    }
    if read(scene, Ben, KEY)?.as_deref() != Some("new") {
        return wrong(format!(
            "Ada overwrites Ben's text, because he stores it before his fence. {ONE_STEP}"
        ));
    }
    Ok(Rest::Some)
}

fn counts_grants(scene: &mut Scene) -> Outcome {
    for key in [KEY, OTHER_KEY] {
        scene.begin("one lock is granted again and again, with long times in between")?;
        let mut latest = fence_of_grant(scene, Ada, key)?;
        for who in [Ada, Ben].into_iter().cycle().take(12) {
            scene.pass(AGES)?;
            let fence = fence_of_grant(scene, who, key)?;
            expect_rise(latest, fence)?;
            latest = fence;
        }
    }
    // An answer may draw its fence before its first command, from a clock.
    between_commands(|commands| overtake_grant(scene, commands - 1))
}

fn overtake_grant(scene: &mut Scene, commands: usize) -> Outcome<Rest> {
    scene.begin("Ben gets the lock while Ada is paused in her `acquire`")?;
    if !scene.interrupt(Ada, Call::acquire(KEY, TTL), commands)? {
        return Ok(Rest::None);
    }
    lock::pause_past_ttl(scene)?;
    let ben = fence_of_grant(scene, Ben, KEY)?;
    scene.pass(PAST_TTL)?;
    scene.resume(Ada)?;
    let Some(ada) = scene.finish(Ada)?.lease().and_then(|lease| lease.fence) else {
        return Ok(Rest::Some);
    };
    let advice = "Let one script grant the lock and count the fence.";
    let is_ada_later = !scene.leases(0)?.is_empty();
    if is_ada_later && ada <= ben {
        return wrong(format!(
            "Ada gets the lock after Ben, but her fence is {ada} and his is {ben}. She has drawn \
             it before her grant, and the storage would refuse the holder. {advice}"
        ));
    }
    if !is_ada_later && ada >= ben {
        return wrong(format!(
            "Ada had the lock before Ben, but her fence is {ada} and his is {ben}. She has drawn \
             it after her lease expired, and could overwrite his work. {advice}"
        ));
    }
    Ok(Rest::Some)
}

fn is_a_lock(scene: &mut Scene) -> Outcome {
    lock::excludes(scene)?;
    lock::expires(scene)?;
    scene.begin("one client acquires the lock")?;
    let lease = acquire_free(scene, Ada, KEY, TTL)?;
    let id = scene.quietly(|scene| scene.call(Ada, Call::Id { lease: lease.index }))?;
    if scene.text(0, KEY).map(Returned::Text) != Some(id) {
        return wrong(
            "The lease's `id` is not the value of the lock's key, so Ada could neither release nor \
             renew it.",
        );
    }
    lock::has_new_ids(scene)
}

fn reports_errors(scene: &mut Scene) -> Outcome {
    for health in [Health::Dead, Health::ReadOnly] {
        scene.begin("the lock's server fails")?;
        acquire_free(scene, Ada, KEY, TTL)?;
        scene.set_health(0, health)?;
        lock::expect_error(scene, Call::acquire(OTHER_KEY, TTL))?;
    }
    let writing = Call::write(KEY, 2, "new");
    let reading = Call::Read { key: KEY.to_owned() };
    let cases =
        [(Health::Dead, writing.clone()), (Health::ReadOnly, writing), (Health::Dead, reading)];
    for (health, call) in cases {
        scene.begin("the storage fails")?;
        write(scene, Ada, KEY, 1, "old")?;
        scene.set_health(STORE, health)?;
        lock::expect_error(scene, call)?;
    }
    Ok(())
}

/// Acquires a lock that no client holds, and returns the fence.
fn fence_of_grant(scene: &mut Scene, who: Who, key: &str) -> Outcome<u64> {
    let before = scene.leases(0)?.len();
    match lock::acquire(scene, who, key, TTL)? {
        Some(lease) if lease.fence > Some(HIGHEST) => wrong(format!(
            "{who:?}'s fence is above 10^12. Count the grants: a clock can be set back, and Lua \
             rounds large numbers."
        )),
        Some(lease) => Ok(lease.fence.unwrap_or_default()),
        None if scene.leases(0)?.len() > before => wrong(format!(
            "Redis has set the key for {who:?}, but `acquire` returns `None`. In Lua, the answer \
             of `SET` is not the text 'OK': test it with `if`, and do not compare it."
        )),
        None => wrong(format!(
            "{who:?} does not get {key:?}, although no lease is running. A free lock must be \
             granted, and its key must expire after `ttl`. {}",
            lock::UNITS
        )),
    }
}

fn expect_rise(earlier: u64, later: u64) -> Outcome {
    if later > earlier {
        return Ok(());
    }
    wrong(format!(
        "A grant has fence {later}, and the one before it had {earlier}. Each fence must be higher \
         than all earlier ones. Count them in Redis, in a key that never expires."
    ))
}

fn write(scene: &mut Scene, who: Who, key: &str, fence: u64, text: &str) -> Outcome<bool> {
    Ok(scene.call(who, Call::write(key, fence, text))? == Returned::Bool(true))
}

fn read(scene: &mut Scene, who: Who, key: &str) -> Outcome<Option<String>> {
    Ok(match scene.call(who, Call::Read { key: key.to_owned() })? {
        Returned::Text(text) => Some(text),
        _ => None,
    })
}

/// Checks that a write succeeds, for which the storage has seen no higher fence.
fn expect_accepted(scene: &mut Scene, who: Who, key: &str, fence: u64, text: &str) -> Outcome {
    if !write(scene, who, key, fence, text)? {
        return wrong(format!(
            "{who:?}'s write gets `false`, although the storage has seen no fence above {fence}."
        ));
    }
    expect_text(scene, who, key, Some(text))
}

/// Checks that Ada's write with the fence `lower` changes nothing, after Ben's with `higher`.
fn expect_refused(scene: &mut Scene, key: &str, lower: u64, higher: u64, advice: &str) -> Outcome {
    let before = scene.quietly(|scene| read(scene, Ben, key))?;
    let is_accepted = write(scene, Ada, key, lower, "stale")?;
    if read(scene, Ben, key)? != before {
        return wrong(format!(
            "Ada's write with fence {lower} overwrites Ben's with fence {higher}. {advice}"
        ));
    }
    if is_accepted {
        return wrong("Ada's write gets `true`, although the storage has refused it.");
    }
    Ok(())
}

fn expect_text(scene: &mut Scene, who: Who, key: &str, expected: Option<&str>) -> Outcome {
    scene.quietly(|scene| {
        let text = read(scene, who, key)?;
        if text.as_deref() == expected {
            return Ok(());
        }
        wrong(format!(
            "`read` returns {text:?} for {key:?} instead of {expected:?}. It has to return the \
             latest text that was accepted for that key, however old."
        ))
    })
}
