//! Tests the event log and the verdict, which is the result of checking a history. Some histories
//! come from real threads, and others are assembled by hand. The verdict must accept whatever a
//! correct lock can do, and name each kind of failure.

use std::sync::{Barrier, Mutex};
use std::thread;
use std::time::Duration;

use crate::*;
use lockset_trace::{Fault, Recorder, Violation};

#[test]
fn a_mutex_causes_no_violation() {
    let (recorder, lock) = (Recorder::new(), Mutex::new(()));
    thread::scope(|s| {
        for n in 1..=4 {
            let mut actor = recorder.actor(format!("worker {n}"), "ledger");
            let lock = &lock;
            s.spawn(move || {
                for _ in 0..2000 {
                    actor.want();
                    let guard = lock.lock().unwrap();
                    actor.got();
                    actor.released();
                    drop(guard);
                }
            });
        }
    });
    let verdict = recorder.finish().check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!((verdict.grants, verdict.peak), (8000, 1));
}

#[test]
fn threads_without_a_lock_cause_a_violation() {
    // The threads usually overlap in the first round. On a busy machine, they may need more rounds.
    for _ in 0..1000 {
        let (recorder, start) = (Recorder::new(), Barrier::new(2));
        thread::scope(|s| {
            for n in 1..=2 {
                let mut actor = recorder.actor(format!("worker {n}"), "nothing");
                let start = &start;
                s.spawn(move || {
                    start.wait();
                    for _ in 0..200 {
                        actor.got();
                        thread::yield_now();
                        actor.released();
                    }
                });
            }
        });
        let verdict = recorder.finish().check(1);
        if !verdict.is_ok() {
            assert_eq!(verdict.peak, 2);
            return;
        }
    }
    panic!("two threads without a lock never overlapped");
}

#[test]
fn an_actor_hands_over_its_events_when_flushed_or_dropped() {
    let recorder = Recorder::new();
    let mut actor = recorder.actor("a", "ledger");
    actor.want();
    assert!(recorder.take().events().is_empty());
    actor.flush();
    assert_eq!(recorder.take().events().len(), 1);
    actor.got();
    drop(actor);
    assert_eq!(recorder.finish().events().len(), 1);
}

#[test]
fn each_method_records_its_event() {
    let recorder = Recorder::new();
    let mut actor = recorder.actor("a", "ledger");
    let since = Stamp::now();
    actor.want();
    actor.gave_up();
    actor.got();
    actor.released();
    actor.got_fenced(4);
    actor.paused();
    actor.resumed();
    actor.wrote(since, Some(4));
    actor.refused(Some(4));
    actor.expired_at(Stamp::now());
    drop(actor);
    let history = recorder.finish();
    let whats: Vec<What> = history.events().iter().map(|event| event.what).collect();
    assert_eq!(
        whats,
        [
            What::Want,
            What::GaveUp,
            GOT,
            RELEASED,
            fenced(4),
            What::Paused,
            What::Resumed,
            What::Wrote { since, fence: Some(4) },
            What::Refused { fence: Some(4) },
            What::Expired,
        ]
    );
    assert_eq!(History::from_jsonl(&history.to_jsonl()).unwrap(), history);
}

#[test]
fn a_log_has_one_json_object_per_line() {
    let log = history(&[
        (1, "a \"b\"", WANT),
        (2, "a \"b\"", GOT),
        (3, "a \"b\"", What::Wrote { since: Stamp::from_nanos(9), fence: Some(7) }),
    ]);
    assert_eq!(
        log.to_jsonl(),
        concat!(
            r#"{"at":1000,"actor":"a \"b\"","lock":"ledger","what":"want"}"#,
            "\n",
            r#"{"at":2000,"actor":"a \"b\"","lock":"ledger","what":"got"}"#,
            "\n",
            r#"{"at":3000,"actor":"a \"b\"","lock":"ledger","what":"wrote","since":9,"fence":7}"#,
            "\n",
        )
    );
    assert_eq!(History::from_jsonl(&log.to_jsonl()).unwrap(), log);
}

#[test]
fn a_parse_error_names_the_bad_line() {
    let good = history(&[(1, "a", WANT)]).to_jsonl();
    let marked = format!("\u{feff}{good}");
    for bad in
        ["nonsense", &marked, r#"{"at":1}"#, r#"{"at":1,"actor":"a","lock":"l","what":"flew"}"#]
    {
        let error = History::from_jsonl(&format!("{good}\n{bad}\n{good}")).unwrap_err();
        assert_eq!(error.line, 3);
        let cause = std::error::Error::source(&error).expect("serde's error must be the source");
        let expected = format!(
            "line 3 of the event log is not an event: {cause}; each line must be one JSON object, \
             without a byte order mark"
        );
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn the_logs_of_two_processes_merge_by_time() {
    let ours = history(&[(1, "a", GOT), (4, "a", RELEASED)]);
    let theirs = history(&[(3, "b", GOT), (5, "b", RELEASED)]);
    assert!(ours.check(1).is_ok() && theirs.check(1).is_ok());
    let concatenated = ours.to_jsonl() + &theirs.to_jsonl();
    let merged = ours.merge(theirs);
    assert_eq!(History::from_jsonl(&concatenated).unwrap(), merged);
    assert_eq!(merged.check(1).violations.len(), 1);
}

/// Checks that this history is valid for a lock with one holder at a time.
#[track_caller]
fn held(events: &[(u64, &str, What)]) {
    let verdict = history(events).check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!(verdict.peak, 1);
}

/// Checks that this history has one violation, which is described by `sentence`.
#[track_caller]
fn broken(events: &[(u64, &str, What)], sentence: &str) {
    assert_eq!(sentences(&history(events), 1), [sentence]);
}

fn sentences(history: &History, limit: usize) -> Vec<String> {
    history.check(limit).violations.iter().map(ToString::to_string).collect()
}

#[test]
fn any_limit_can_be_checked() {
    let h = history(&[(1, "a", GOT), (2, "b", GOT)]);
    assert!(h.check(usize::MAX).is_ok());
    assert_eq!(sentences(&h, 0).len(), 1);
}

#[test]
fn an_empty_history_has_no_violation() {
    let verdict = History::default().check(1);
    assert!(verdict.is_ok());
    assert_eq!(verdict.to_string(), "held: 0 grants, at most 0 at a time");
}

#[test]
fn holds_without_overlap_are_no_violation() {
    let verdict = turns(4, 200).check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!((verdict.grants, verdict.peak), (200, 1));
}

#[test]
fn holds_at_the_same_instant_may_follow_each_other() {
    held(&[(1, "a", GOT), (2, "b", GOT), (2, "a", RELEASED), (2, "b", RELEASED)]);
    held(&[(1, "a", GOT), (1, "b", GOT), (1, "a", RELEASED), (1, "b", RELEASED)]);
    // A hold of zero length during another hold counts as an overlap.
    let inside = [(1, "a", GOT), (2, "b", GOT), (2, "b", RELEASED), (3, "a", RELEASED)];
    broken(&inside, "`a` and `b` both held `ledger` for 0 ns from t=1 µs");
}

#[test]
fn an_overlap_is_reported_with_its_holders_and_length() {
    let h = history(&[
        (0, "worker 1", WANT),
        (100, "worker 1", GOT),
        (3400, "worker 3", GOT),
        (4600, "worker 1", RELEASED),
        (5000, "worker 3", RELEASED),
    ]);
    let verdict = h.check(1);
    assert_eq!(
        verdict.violations,
        [Violation::Overlap {
            lock: "ledger".into(),
            holders: vec!["worker 1".into(), "worker 3".into()],
            at: Duration::from_micros(3400),
            lasted: Duration::from_micros(1200),
        }]
    );
    assert_eq!(
        verdict.to_string(),
        "BROKEN: 2 at once where 1 is allowed, first at 3.4 ms\n\
         `worker 1` and `worker 3` both held `ledger` for 1.2 ms from t=3.4 ms"
    );
}

#[test]
fn a_hold_without_an_end_lasts_until_the_history_ends() {
    let both = "`a` and `b` both held `ledger` for";
    let events = [(1, "a", GOT), (5, "b", GOT), (9, "b", RELEASED)];
    broken(&events, &format!("{both} 4 µs from t=4 µs"));
    broken(&events[..2], &format!("{both} 0 ns from t=4 µs"));
}

#[test]
fn locks_with_different_names_are_checked_separately() {
    let at = |micros, actor, lock, what| Event::new(us(micros), actor, lock, what);
    let h = History::from_iter([
        at(1, "a", "left", fenced(9)),
        at(2, "b", "right", fenced(9)),
        at(3, "a", "left", RELEASED),
        at(4, "b", "right", RELEASED),
    ]);
    let verdict = h.check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!(verdict.peak, 1);
}

#[test]
fn a_semaphore_with_three_permits_may_have_three_holders_but_not_four() {
    let three = [(1, "a", GOT), (2, "b", GOT), (3, "c", GOT), (5, "a", RELEASED)];
    let last = [(6, "d", GOT), (7, "b", RELEASED), (8, "c", RELEASED), (9, "d", RELEASED)];
    let h = history(&[three, last].concat());
    let verdict = h.check(3);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!(verdict.peak, 3);

    let mut broken = [three, last].concat();
    broken[4].0 = 4;
    let h = history(&broken);
    let verdict = h.check(3);
    assert_eq!((verdict.peak, verdict.limit), (4, 3));
    assert_eq!(verdict.headline(), "BROKEN: 4 at once where 3 are allowed, first at 3 µs");
    assert_eq!(sentences(&h, 3), ["`a`, `b`, `c` and `d` all held `ledger` for 1 µs from t=3 µs"]);
}

#[test]
fn fences_rise_and_differ() {
    let grants = |second| {
        [
            (0, "a", WANT),
            (1, "a", fenced(7)),
            (2, "a", RELEASED),
            (3, "b", WANT),
            (4, "b", fenced(second)),
            (5, "b", RELEASED),
        ]
    };
    held(&grants(8));
    let fell = "`b` requested `ledger` after `a` had got fence 7, but got the lower fence 5 at";
    broken(&grants(5), &format!("{fell} t=4 µs"));
    broken(&grants(7), "`a` and `b` both got `ledger` with fence 7, the second at t=4 µs");
}

#[test]
fn overlapping_requests_may_get_fences_in_either_order() {
    // `b` requested the lock before `a` got it, so the server may have granted the lock to `b`
    // first. For example, `b`'s lease expired before `b` received the answer, and then `a` got the
    // lock.
    let granted =
        [(1, "a", fenced(7)), (2, "a", RELEASED), (4, "b", fenced(5)), (5, "b", RELEASED)];
    held(&[&[(0, "a", WANT), (0, "b", WANT)], &granted[..]].concat());
    // Without a `WANT` event, the time of the request is unknown.
    held(&granted);
}

#[test]
fn a_stale_write_must_not_be_accepted() {
    let mut events = vec![
        (1, "a", fenced(1)),
        (2, "a", What::Expired),
        (3, "b", fenced(2)),
        (4, "b", wrote(4, 2)),
        (6, "a", wrote(5, 1)),
        (7, "b", RELEASED),
    ];
    assert_eq!(
        sentences(&history(&events), 1),
        ["a write by `a` with fence 1 of `ledger` was accepted after a write by `b` \
          with fence 2, at t=5 µs"]
    );
    events[4].2 = What::Refused { fence: Some(1) };
    let verdict = history(&events).check(1);
    assert_eq!(verdict.headline(), "held: 2 grants, at most 1 at a time, 1 write refused");
}

#[test]
fn a_headline_counts_each_kind_of_violation() {
    let h = history(&[
        (1, "a", fenced(1)),
        (2, "b", fenced(2)),
        (4, "b", wrote(3, 2)),
        (6, "a", wrote(5, 1)),
        (8, "a", wrote(7, 1)),
        (9, "a", RELEASED),
        (9, "b", RELEASED),
    ]);
    assert_eq!(
        h.check(1).headline(),
        "BROKEN: 2 at once where 1 is allowed, 2 stale writes accepted, first at 1 µs"
    );
}

#[test]
fn an_early_write_with_a_late_answer_is_not_stale() {
    held(&[
        (1, "a", fenced(1)),
        (3, "a", What::Expired),
        (4, "b", fenced(2)),
        (5, "b", wrote(5, 2)),
        (9, "a", wrote(2, 1)),
    ]);
}

#[test]
fn an_expired_lease_may_be_released_or_acquired_again() {
    let h = history(&[
        (1, "a", GOT),
        (2, "a", What::Expired),
        (3, "b", GOT),
        (4, "b", RELEASED),
        (5, "a", RELEASED),
        (6, "a", GOT),
        (7, "a", What::Expired),
        (8, "a", GOT),
        (9, "a", RELEASED),
    ]);
    assert!(h.check(1).is_ok());
    let first = &h.holds()[0];
    assert_eq!((first.to, first.stale_until), (Some(us(2)), Some(us(5))));
}

#[test]
fn a_record_that_contradicts_itself_is_a_violation() {
    let fault = |events| match &history(events).check(1).violations[..] {
        [Violation::Malformed { fault, actor, .. }] if actor == "a" => *fault,
        other => panic!("expected one fault of `a`, not {other:?}"),
    };
    assert_eq!(fault(&[(1, "a", RELEASED)]), Fault::ReleasedWithoutHold);
    assert_eq!(fault(&[(1, "a", What::Expired)]), Fault::ExpiredWithoutHold);
    assert_eq!(fault(&[(1, "a", GOT), (2, "a", GOT)]), Fault::GotWhileHolding);
}

#[test]
fn waits_and_overtakings_are_counted() {
    let h = history(&[
        (0, "a", WANT),
        (1, "b", WANT),
        (3, "b", GOT), // overtakes `a`
        (4, "b", RELEASED),
        (5, "c", WANT),
        (6, "b", WANT),
        (7, "b", GOT), // overtakes `a` and `c`
        (8, "b", RELEASED),
        (9, "c", What::GaveUp),
        (10, "a", GOT),
        (11, "a", RELEASED),
    ]);
    let verdict = h.check(1);
    assert_eq!(verdict.overtakings, 2);
    let micros = [verdict.waits.p50, verdict.waits.p99, verdict.waits.max].map(|d| d.as_micros());
    assert_eq!(micros, [2, 10, 10]);
}

/// The history has 101 waits, and only one of them is long.
#[test]
fn waits_are_negligible_if_nearly_all_are_short() {
    let waiting_for = |micros: u64| {
        let lasting = |n: u64| if n == 50 { 5000 } else { micros };
        let turn = |n| {
            let at = 10_000 * n;
            [(at, "a", WANT), (at + lasting(n), "a", GOT), (at + lasting(n), "a", RELEASED)]
        };
        history(&(0..101).flat_map(turn).collect::<Vec<_>>()).check(1).waits
    };
    assert!(waiting_for(9).are_negligible());
    assert!(!waiting_for(10).are_negligible());
}

#[test]
fn actors_that_still_wait_at_the_end_are_counted() {
    let h = history(&[(0, "a", GOT), (1, "b", WANT), (2, "a", WANT)]);
    assert_eq!(h.check(1).headline(), "held: 1 grant, at most 1 at a time, 2 still waiting");
}

#[test]
fn a_printed_verdict_lists_only_ten_violations() {
    let mut events = Vec::new();
    for n in 0..40 {
        let t = 10 * n;
        events.extend([(t, "a", GOT), (t + 1, "b", GOT)]);
        events.extend([(t + 2, "a", RELEASED), (t + 3, "b", RELEASED)]);
    }
    let text = history(&events).check(1).to_string();
    assert_eq!(text.lines().next(), Some("BROKEN: 2 at once where 1 is allowed, first at 1 µs"));
    assert_eq!(text.lines().last(), Some("and 30 more"));
    assert_eq!(text.lines().count(), 12);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn four_hundred_thousand_events_are_checked() {
    let good = turns(8, 100_000);
    assert_eq!(good.events().len(), 400_000);
    let verdict = good.check(1);
    assert!(verdict.is_ok(), "{verdict}");
    assert_eq!(verdict.grants, 100_000);

    // If one actor's clock is 3 µs ahead, the same events violate exclusion thousands of times.
    let broken: History = good
        .events()
        .iter()
        .cloned()
        .map(|mut event| {
            if event.actor == "worker 1" {
                event.at = event.at + Duration::from_micros(3);
            }
            event
        })
        .collect();
    assert!(broken.check(1).violations.len() > 1000);
}
