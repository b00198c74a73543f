//! The steps of a lock on one server. The other exercises use some of its tests too.

use std::time::Duration;

use redis::{Connection, RedisResult};

use super::scene::Who::{self, Ada, Ben};
use super::scene::{Health, Scene};
use super::server::Key;
use super::worker::{self, Call, Lease, Returned};
use super::{Outcome, Plan, Setting, wrong};

/// The reader's lock: `acquire`, `release` and `renew`.
pub type Lock<L> = (
    fn(&mut Connection, &str, Duration) -> RedisResult<Option<L>>,
    fn(&mut Connection, &L) -> RedisResult<bool>,
    fn(&mut Connection, &L, Duration) -> RedisResult<bool>,
);

/// Judges a lock on one server.
pub fn lock<L: Send>((acquire, release, renew): Lock<L>) -> Plan {
    if let Some(servers) = worker::servers() {
        let mut redis = None;
        let mut leases = Vec::new();
        worker::serve(|call, _| {
            let redis = worker::connection(&mut redis, &servers[0])?;
            Ok(match call {
                Call::Acquire { key, ttl } => {
                    Returned::keep(acquire(redis, &key, ttl)?, None, &mut leases)
                }
                Call::Release { lease } => Returned::Bool(release(redis, &leases[lease])?),
                Call::Renew { lease, ttl } => Returned::Bool(renew(redis, &leases[lease], ttl)?),
                _ => Returned::Unit,
            })
        });
    }
    Plan {
        setting: Setting::OneServer,
        steps: &[
            ("One client at a time gets the lock", excludes),
            ("The lock of a killed holder expires", expires),
            ("A release frees only the caller's lease", releases_own_lease),
            ("A release is one step", releases_in_one_step),
            ("A renewal extends only the caller's lease", renews),
            ("An error reaches the caller", reports_errors),
        ],
        praise: "In these tests, no client frees or extends the lease of another, and no lock stays \
                 taken, between whichever two commands a client is stopped or killed.",
    }
}

pub(super) const KEY: &str = "report";
pub(super) const OTHER_KEY: &str = "backup";

/// A script must get its key as an argument, and not as a part of its text.
const ODD_KEY: &str = "it's \"é\" ]] \\*";
/// Keys that are like [`KEY`], and still others.
pub(super) const SIMILAR_KEYS: [&str; 3] = ["Report", "reports", "repor"];

pub(super) const TTL: Duration = Duration::from_secs(30);
pub(super) const LONGER_TTL: Duration = Duration::from_secs(90);
/// More milliseconds than 32 bits can count.
const VERY_LONG_TTL: Duration = Duration::from_secs(100 * 24 * 60 * 60);
/// A time after which a lease of [`TTL`] is over, also if the answer has rounded it up.
pub(super) const PAST_TTL: Duration = Duration::from_secs(31);
/// A time after which a lease of [`TTL`] is far from over.
const PART_OF_TTL: Duration = Duration::from_secs(5);

/// How many grants must have different ids. An id of 16 random bits is almost sure to repeat.
const GRANTS: usize = 1000;

pub(super) fn excludes(scene: &mut Scene) -> Outcome {
    scene.begin("two clients ask for one lock, and then for another")?;
    acquire_free(scene, Ada, KEY, TTL)?;
    let adas = scene.leases(0)?;
    // A key that expires by itself during a test would look like another mistake.
    if !adas.iter().all(|key| key.ttl > TTL / 2) || scene.names(0)?.is_empty() {
        expect_ttl(scene, 0, TTL, "")?;
    }
    if acquire(scene, Ben, KEY, TTL)?.is_some() {
        return wrong(
            "Ben gets the lock while Ada has it. Set the key only if it is missing, and return a \
             lease only if Redis has set it.",
        );
    }
    if !adas.is_empty() && !is_same_grant(&adas, &scene.leases(0)?) {
        return wrong(REFUSED);
    }
    if acquire(scene, Ada, KEY, TTL)?.is_some() {
        return wrong(
            "Ada gets a second lease while her first is running. Two of her threads would both be \
             inside. A held lock refuses every caller.",
        );
    }
    for other in [OTHER_KEY].into_iter().chain(SIMILAR_KEYS) {
        if acquire(scene, Ben, other, TTL)?.is_none() {
            return wrong(format!(
                "Ben is refused {other:?}, although {KEY:?} is another key. Each `key` is a lock of \
                 its own."
            ));
        }
    }
    let test = "Ben asks for the lock between two commands of Ada's `acquire`";
    between_commands(|commands| {
        scene.begin(test)?;
        if !scene.interrupt(Ada, Call::acquire(KEY, TTL), commands)? {
            return Ok(Rest::None);
        }
        scene.pause(Ada)?;
        let ben = acquire(scene, Ben, KEY, TTL)?;
        scene.resume(Ada)?;
        match (scene.finish(Ada)?.lease(), ben) {
            (Some(_), Some(_)) => wrong(
                "Ada and Ben both get the lock. Ada checks the key with one command and sets it \
                 with another, and Ben comes in between. Let one command do both.",
            ),
            (None, None) => wrong("Neither Ada nor Ben gets the lock, although it was free."),
            _ => Ok(Rest::Some),
        }
    })
}

pub(super) fn expires(scene: &mut Scene) -> Outcome {
    for ttl in [TTL, LONGER_TTL, VERY_LONG_TTL] {
        scene.begin("the holder is killed, and its TTL passes")?;
        acquire_free(scene, Ada, KEY, ttl)?;
        if !scene.leases(0)?.is_empty() {
            expect_ttl(scene, 0, ttl, "")?;
        }
        scene.kill(Ada);
        scene.pass(ttl + (PAST_TTL - TTL))?;
        if acquire(scene, Ben, KEY, TTL)?.is_none() {
            return wrong(
                "Ada is dead, and her lock stays taken forever. Give the key an expiry, so that \
                 Redis deletes it after `ttl`.",
            );
        }
    }
    let test = "Ada is killed between two commands of her `acquire`";
    between_commands(|commands| {
        scene.begin(test)?;
        if !scene.interrupt(Ada, Call::acquire(KEY, TTL), commands)? {
            return Ok(Rest::None);
        }
        scene.kill(Ada);
        scene.pass(PAST_TTL)?;
        if acquire(scene, Ben, KEY, TTL)?.is_none() {
            return wrong(
                "Ada dies after she has set the key and before she has set its expiry, so the \
                 lock stays taken. Let one command do both.",
            );
        }
        Ok(Rest::Some)
    })?;
    between_commands(|commands| {
        scene.begin("Ada is paused between two commands of her `acquire`")?;
        if !scene.interrupt(Ada, Call::acquire(KEY, TTL), commands)? {
            return Ok(Rest::None);
        }
        let (bens, _) = let_ben_in(scene)?;
        if !is_untouched(scene, &bens)? {
            return wrong(
                "The rest of Ada's `acquire` changes Ben's lease, because hers has expired in \
                 between. Let one command set the key, its id and its expiry.",
            );
        }
        Ok(Rest::Some)
    })?;
    scene.begin("Ben asks for a lock that is held")?;
    acquire_free(scene, Ada, KEY, TTL)?;
    scene.pass(PART_OF_TTL)?;
    let before = scene.leases(0)?;
    acquire(scene, Ben, KEY, LONGER_TTL)?;
    if !is_untouched(scene, &before)? {
        return wrong(REFUSED);
    }
    Ok(())
}

pub(super) const SAME_ID: &str = "Both grants store the same value, so no release can tell them \
    apart. Store a new random id with each grant, and delete the key only if it has that id.";

const CHECK_OF_ID: &str = "If the table shows no command after the `GET`, the check of the id \
    has failed. It has to compare the key's value with the id that `acquire` has stored. In a script, `ARGV[1]` is the \
    first `arg`, because Lua counts from 1.";

const REFUSED: &str = "Ben's attempt changes Ada's key or its expiry. An attempt that is refused \
    must change nothing, or waiters could end her lease, or keep it alive after her death.";

pub(super) fn releases_own_lease(scene: &mut Scene) -> Outcome {
    for next in [Ben, Ada] {
        scene.begin("Ada is paused for longer than her lease lasts, and then releases it")?;
        let lease = acquire_free(scene, Ada, KEY, TTL)?;
        let first = scene.leases(0)?;
        pause_past_ttl(scene)?;
        if next == Ada {
            scene.resume(Ada)?;
        }
        acquire_free(scene, next, KEY, TTL)?;
        let second = scene.leases(0)?;
        if next == Ben {
            scene.resume(Ada)?;
        }
        let returned = release(scene, Ada, lease)?;
        if !is_untouched(scene, &second)? {
            let victim = if next == Ben { "Ben's lock" } else { "her own next lease" };
            let cause = if is_same_grant(&first, &second) {
                SAME_ID
            } else {
                "Her lease has expired, and the key belongs to a later grant. Change it only if it \
                 still has her lease's id."
            };
            return wrong(format!("Ada's late release frees {victim}. {cause}"));
        }
        expect_answer(&returned, Held::No)?;
    }
    scene.begin("Ada holds two locks, and releases them")?;
    let leases = [acquire_free(scene, Ada, KEY, TTL)?, acquire_free(scene, Ada, OTHER_KEY, TTL)?];
    for (lease, key) in leases.into_iter().zip([KEY, OTHER_KEY]) {
        let returned = release(scene, Ada, lease)?;
        if acquire(scene, Ben, key, TTL)?.is_none() {
            return wrong(format!(
                "{key:?} is still taken after Ada has released it. Delete the lease's key if it \
                 has the lease's id. {CHECK_OF_ID}"
            ));
        }
        expect_answer(&returned, Held::Yes)?;
        if key == KEY && acquire(scene, Ben, OTHER_KEY, TTL)?.is_some() {
            return wrong(format!("Ada's release of {KEY:?} frees {OTHER_KEY:?} too."));
        }
    }
    scene.begin("Ada releases a lease that has expired, while the lock is free")?;
    let lease = acquire_free(scene, Ada, KEY, TTL)?;
    scene.pass(PAST_TTL)?;
    expect_answer(&release(scene, Ada, lease)?, Held::No)?;
    goes_on_after_refusals(scene, |lease| Call::Release { lease })?;
    scene.begin("the key has characters that mean something in Lua")?;
    let lease = acquire_free(scene, Ada, ODD_KEY, TTL)?;
    let returned = release(scene, Ada, lease)?;
    expect_answer(&returned, Held::Yes)?;
    acquire_free(scene, Ben, ODD_KEY, TTL)?;
    has_new_ids(scene)
}

/// Checks that a call which is refused leaves nothing behind on its connection. `call` releases or
/// renews a lease.
fn goes_on_after_refusals(scene: &mut Scene, call: fn(usize) -> Call) -> Outcome {
    scene.begin("Ada is refused, and then uses a new lease on the same connection")?;
    let old = acquire_free(scene, Ada, KEY, TTL)?;
    scene.pass(PAST_TTL)?;
    acquire_free(scene, Ben, KEY, TTL)?;
    acquire(scene, Ada, KEY, TTL)?;
    scene.call(Ada, call(old.index))?;
    scene.pass(PAST_TTL)?;
    let new = acquire_free(scene, Ada, KEY, TTL)?;
    if scene.call(Ada, call(new.index))? == Returned::Bool(false) {
        return wrong(format!(
            "Ada gets `false`, although her new lease is running. {LEFT_BEHIND}"
        ));
    }
    Ok(())
}

pub(super) const LEFT_BEHIND: &str =
    "A call that was refused has left something behind, such as a `WATCH` on the connection.";

/// Checks that no two of many grants store the same value.
pub(super) fn has_new_ids(scene: &mut Scene) -> Outcome {
    scene.begin(&format!("{GRANTS} grants of one lock, each of which expires"))?;
    let mut grants: Vec<Vec<Key>> = Vec::new();
    for who in [Ada, Ben].into_iter().cycle().take(GRANTS) {
        acquire_free(scene, who, KEY, TTL)?;
        let grant = scene.pass(PAST_TTL)?;
        scene.forget_steps();
        if grants.iter().any(|earlier| is_same_grant(earlier, &grant)) {
            return wrong(
                "Two grants store the same id, so a late release of one would free the other. They \
                 may be of different threads of one process. Give each grant a new id, from \
                 `random_id`.",
            );
        }
        grants.push(grant);
    }
    Ok(())
}

pub(super) fn releases_in_one_step(scene: &mut Scene) -> Outcome {
    between_commands(|commands| {
        scene.begin("Ada is paused between two commands of her `release`")?;
        let lease = acquire_free(scene, Ada, KEY, TTL)?;
        if !scene.interrupt(Ada, Call::Release { lease: lease.index }, commands)? {
            return Ok(Rest::None);
        }
        let was_released = scene.leases(0)?.is_empty();
        let (bens, returned) = let_ben_in(scene)?;
        if !is_untouched(scene, &bens)? {
            return wrong(
                "Ada's release frees Ben's lock. She checks the id with one command and deletes \
                 the key with another, and her lease expires in between. Let one script do both.",
            );
        }
        expect_answer(&returned, if was_released { Held::Yes } else { Held::No })?;
        Ok(Rest::Some)
    })
}

fn renews(scene: &mut Scene) -> Outcome {
    for (key, ttl) in [(KEY, TTL), (OTHER_KEY, LONGER_TTL), (KEY, VERY_LONG_TTL), (ODD_KEY, TTL)] {
        scene.begin("Ada renews her lease twice, and releases it")?;
        let lease = acquire_free(scene, Ada, key, TTL)?;
        for _ in 0..2 {
            scene.pass(PART_OF_TTL * 2)?;
            let before = scene.leases(0)?;
            let returned = renew(scene, lease, ttl)?;
            expect_a_change(scene, &before, &returned)?;
            expect_ttl(scene, 0, ttl, " A renewal counts from now.")?;
            expect_answer(&returned, Held::Yes)?;
        }
        if release(scene, Ada, lease)? != Returned::Bool(true) {
            return wrong("Ada cannot release a lease that she has renewed. Keep the key's value.");
        }
    }
    scene.begin("Ada renews a long lease for a shorter time")?;
    let lease = acquire_free(scene, Ada, KEY, LONGER_TTL)?;
    let returned = renew(scene, lease, TTL)?;
    expect_ttl(scene, 0, TTL, " A renewal may also shorten a lease.")?;
    expect_answer(&returned, Held::Yes)?;
    scene.begin("Ada is paused for longer than her lease lasts, and then renews it")?;
    let lease = acquire_free(scene, Ada, KEY, TTL)?;
    pause_past_ttl(scene)?;
    scene.resume(Ada)?;
    let returned = renew(scene, lease, TTL)?;
    if acquire(scene, Ben, KEY, TTL)?.is_none() {
        return wrong(
            "Ada's renewal brings back a lease that has expired. Another client may have held the \
             lock in between, and she would never know. An expired lease stays expired.",
        );
    }
    expect_answer(&returned, Held::No)?;
    let bens = scene.leases(0)?;
    let returned = renew(scene, lease, LONGER_TTL)?;
    if !is_untouched(scene, &bens)? {
        return wrong(
            "Ada's late renewal changes Ben's lease. Change the key only if it still has her \
             lease's id.",
        );
    }
    expect_answer(&returned, Held::No)?;
    goes_on_after_refusals(scene, |lease| Call::Renew { lease, ttl: TTL })?;
    renews_in_one_step(scene)
}

/// Checks that the renewal of a running lease has changed its key at all. If it has not, the cause
/// need not be the TTL.
fn expect_a_change(scene: &mut Scene, before: &[Key], returned: &Returned) -> Outcome {
    if !is_untouched(scene, before)? {
        return Ok(());
    }
    wrong(match returned {
        Returned::Bool(false) => format!(
            "Ada's `renew` refuses a lease that is running: it returns `false`, and leaves the key \
             as it was. {CHECK_OF_ID}"
        ),
        _ => format!(
            "Ada's `renew` returns {returned}, but leaves the key's expiry as it was. It has to \
             make the key last for `ttl` from now on. {CHECK_OF_ID}"
        ),
    })
}

fn renews_in_one_step(scene: &mut Scene) -> Outcome {
    between_commands(|commands| {
        scene.begin("Ada is paused between two commands of her `renew`")?;
        let lease = acquire_free(scene, Ada, KEY, TTL)?;
        if !scene.interrupt(Ada, Call::Renew { lease: lease.index, ttl: LONGER_TTL }, commands)? {
            return Ok(Rest::None);
        }
        let leases = scene.leases(0)?;
        if leases.is_empty() {
            return wrong(
                "In the middle of Ada's renewal, the key is missing or has no expiry. Let one \
                 script do the whole renewal.",
            );
        }
        if leases.iter().any(|key| key.ttl > PAST_TTL) {
            // The renewal has taken effect, so it needs a longer pause to expire.
            scene.pass(LONGER_TTL - TTL)?;
        }
        let (bens, returned) = let_ben_in(scene)?;
        if !is_untouched(scene, &bens)? {
            return wrong(
                "Ada's renewal changes Ben's lease. She checks the id with one command and extends \
                 the key with another, and her lease expires in between. Let one script do both.",
            );
        }
        if leases.iter().all(|key| key.ttl <= PAST_TTL) {
            expect_answer(&returned, Held::No)?;
        }
        Ok(Rest::Some)
    })
}

fn reports_errors(scene: &mut Scene) -> Outcome {
    let acquire = Call::acquire(OTHER_KEY, TTL);
    for call in [acquire, Call::Release { lease: 0 }, Call::Renew { lease: 0, ttl: TTL }] {
        for health in [Health::Dead, Health::ReadOnly] {
            scene.begin("the server fails")?;
            acquire_free(scene, Ada, KEY, TTL)?;
            scene.set_health(0, health)?;
            expect_error(scene, call.clone())?;
        }
    }
    Ok(())
}

/// Checks that a call of Ada's fails, as its server has.
pub(super) fn expect_error(scene: &mut Scene, call: Call) -> Outcome {
    let name = call.name();
    match scene.try_call(Ada, call)? {
        Returned::Error(_) => Ok(()),
        returned => wrong(format!(
            "Ada's `{name}` returns {returned}, although the server has failed. The caller takes \
             that for a fact. Return the error."
        )),
    }
}

/// Whether a call has more commands, between which a test can come.
pub(super) enum Rest {
    Some,
    None,
}

/// Runs `test` for each gap between two commands of a call. It gets the number of commands before
/// the gap.
pub(super) fn between_commands(mut test: impl FnMut(usize) -> Outcome<Rest>) -> Outcome {
    let mut commands = 1;
    while let Rest::Some = test(commands)? {
        commands += 1;
    }
    Ok(())
}

pub(super) fn acquire(
    scene: &mut Scene,
    who: Who,
    key: &str,
    ttl: Duration,
) -> Outcome<Option<Lease>> {
    Ok(scene.call(who, Call::acquire(key, ttl))?.lease())
}

/// Acquires a lock that no client holds.
pub(super) fn acquire_free(
    scene: &mut Scene,
    who: Who,
    key: &str,
    ttl: Duration,
) -> Outcome<Lease> {
    match acquire(scene, who, key, ttl)? {
        Some(lease) => Ok(lease),
        None => wrong(format!(
            "{who:?} does not get {key:?}, although no client holds it. Look at what Redis \
             answers, and at what your code makes of it."
        )),
    }
}

pub(super) fn release(scene: &mut Scene, who: Who, lease: Lease) -> Outcome<Returned> {
    scene.call(who, Call::Release { lease: lease.index })
}

fn renew(scene: &mut Scene, lease: Lease, ttl: Duration) -> Outcome<Returned> {
    scene.call(Ada, Call::Renew { lease: lease.index, ttl })
}

pub(super) fn pause_past_ttl(scene: &mut Scene) -> Outcome {
    scene.pause(Ada)?;
    scene.pass(PAST_TTL).map(drop)
}

/// Lets Ada's lease expire in the middle of her call, and gives Ben the lock before she goes on.
/// Returns his keys as they were then, and the result of her call.
fn let_ben_in(scene: &mut Scene) -> Outcome<(Vec<Key>, Returned)> {
    pause_past_ttl(scene)?;
    acquire_free(scene, Ben, KEY, TTL)?;
    let bens = scene.leases(0)?;
    scene.resume(Ada)?;
    Ok((bens, scene.finish(Ada)?))
}

/// Whether a lease was running when it was released or renewed.
#[derive(Clone, Copy)]
enum Held {
    Yes,
    No,
}

/// Checks the result of a release or a renewal, if it has one.
fn expect_answer(returned: &Returned, held: Held) -> Outcome {
    match (returned, held) {
        (Returned::Bool(false), Held::Yes) => wrong(
            "Ada gets `false`, although her lease was running. Return `true` if Redis has done \
             what she asked for.",
        ),
        (Returned::Bool(true), Held::No) => wrong(
            "Ada gets `true`, although her lease has expired. She would never learn that she has \
             lost the lock. Return `false` if Redis has changed nothing.",
        ),
        _ => Ok(()),
    }
}

/// Checks that the latest call has made a key of this server last for `ttl`.
pub(super) fn expect_ttl(scene: &mut Scene, server: usize, ttl: Duration, rule: &str) -> Outcome {
    let leases = scene.leases(server)?;
    let fitting = ttl.saturating_sub(scene.called.elapsed() + ROUNDING)..=ttl + (PAST_TTL - TTL);
    if leases.iter().any(|key| fitting.contains(&key.ttl)) {
        return Ok(());
    }
    let asked = ttl.as_secs();
    let Some(left) = leases.iter().map(|key| key.ttl).min() else {
        return wrong(format!(
            "Ada asks for {asked} s, but the key is gone or has no expiry.{rule} {UNITS}"
        ));
    };
    let advice = match left {
        _ if ttl == VERY_LONG_TTL => "Use all of `ttl`: its milliseconds need more than 32 bits.",
        _ if left > ttl * 10 || left < ttl / 10 => UNITS,
        _ => "Use `ttl`.",
    };
    let left = left.as_secs_f64().round();
    wrong(format!("Ada asks for {asked} s, but the key expires in {left} s.{rule} {advice}"))
}

pub(super) const UNITS: &str = "`EX` and `EXPIRE` take seconds, `PX` and `PEXPIRE` milliseconds.";

/// Covers that Redis counts in whole milliseconds, and reads its clock only now and then.
const ROUNDING: Duration = Duration::from_millis(100);

/// Returns whether the first server still has these keys, with the same values and expiries.
fn is_untouched(scene: &mut Scene, before: &[Key]) -> Outcome<bool> {
    let after = scene.leases(0)?;
    let is_kept = |old: &Key| {
        let earliest = old.ttl.saturating_sub(old.seen.elapsed() + ROUNDING);
        let fitting = earliest..=old.ttl + ROUNDING;
        after.iter().any(|new| new.is_same_grant(old) && fitting.contains(&new.ttl))
    };
    Ok(before.iter().all(is_kept))
}

pub(super) fn is_same_grant(one: &[Key], other: &[Key]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.is_same_grant(other))
}
