//! Tests the levels, and compares the graph of the semaphore with the library's semaphore.

use std::task::{Context, Poll, Waker};

use explorer::{Graph, Verdict, level, levels};
use lockset_semaphore::Semaphore;

#[test]
fn each_program_fails_in_the_way_that_its_lesson_says() {
    let two_inside = Some("inside at the same time");
    let stuck = Some("the wait never ends");
    let lost = Some("is lost");
    let passed = Some("have passed");
    let stale = Some("has overwritten");
    let old = Some("has read stale data");
    // The program with the bug, and then each repair.
    let expected: [&[Option<&str>]; 11] = [
        &[lost, lost, None, lost, None],
        &[two_inside, two_inside, stuck, None],
        &[old, old, old, old, None],
        &[stuck, two_inside, stuck, None, None],
        &[stuck, stuck, stuck, None],
        &[stuck, stuck, None, stuck],
        &[passed, passed, passed, None],
        &[two_inside, two_inside, two_inside, None, None],
        &[stuck, stuck, two_inside, None],
        &[stale, stale, stale, None],
        &[two_inside, two_inside, None, two_inside, None],
    ];
    assert_eq!(levels().len(), expected.len());
    for (level, expected) in levels().iter().zip(expected) {
        assert_eq!(level.versions().count(), expected.len(), "{}", level.name);
        for (version, expected) in level.versions().zip(expected) {
            let (graph, name) = (&version.graph, (level.name, version.name));
            assert!(
                graph.states.iter().any(|state| state.verdict == Verdict::Finished),
                "{name:?}"
            );
            let run = graph.shortest_failure().map(|schedule| graph.replay(&schedule).unwrap());
            match (run.map(|run| run.verdict), expected) {
                (Some(Verdict::Bad(fault)), Some(expected)) if fault.contains(expected) => {}
                (None, None) => assert_eq!(graph.bad_states(), 0, "{name:?}"),
                (found, _) => panic!("{name:?}: expected {expected:?}, found {found:?}"),
            }
        }
    }
}

/// A bad state of the right kind could still have another cause than the lesson gives.
#[test]
fn the_shortest_failure_has_the_cause_that_its_lesson_names() {
    let causes = [
        ("store-buffer", "", "overtakes its write"),
        ("store-buffer", "acquire", "overtakes its write"),
        ("store-buffer", "release", "gets the 0 that was read ahead"),
        ("removed-file", "", "which has no name any more"),
        ("removed-file", "exists", "finds file 2 at the path, and goes on"),
        ("failover", "", "gets the lock from the replica"),
        ("failover", "check", "hears from the server that it holds the lock"),
        ("failover", "restart", "has forgotten its vote"),
    ];
    for (name, repair, cause) in causes {
        let level = level(name).unwrap();
        let graph = &level.versions().find(|version| version.name == repair).unwrap().graph;
        let steps = graph.replay(&graph.shortest_failure().unwrap()).unwrap().steps;
        assert!(steps.iter().any(|step| step.effect.contains(cause)), "{name}:{repair} {steps:#?}");
    }
}

/// Otherwise a repair could lack bad states only because its threads run in circles.
#[test]
fn a_repaired_program_can_finish_from_each_state() {
    for level in levels() {
        for repair in level.repairs.iter().filter(|repair| repair.graph.bad_states() == 0) {
            let states = &repair.graph.states;
            let mut can: Vec<_> = states.iter().map(|s| s.verdict == Verdict::Finished).collect();
            while let Some(index) = (0..states.len()).rfind(|&index| {
                let mut moves = states[index].places.iter().flat_map(|place| &place.next);
                !can[index] && moves.any(|next| can[next.to])
            }) {
                can[index] = true;
            }
            assert!(!can.contains(&false), "{}:{}", level.name, repair.name);
        }
    }
}

#[test]
fn a_schedule_or_name_that_does_not_fit_is_explained() {
    let counter = level("counter").unwrap();
    let error = |schedule| counter.broken.graph.replay(schedule).unwrap_err().to_string();
    assert_eq!(error("1 3"), "step 2: '3' is not a digit from 1 to 2");
    assert_eq!(error("\x1b"), "step 1: '\\u{1b}' is not a digit from 1 to 2");
    assert!(error("1,1,1").starts_with("step 3: Thread 1 has finished"));
    assert!(error("12121").starts_with("step 5: the run has ended"));
    assert!(level("count").unwrap_err().to_string().contains("one of counter, flag"));
    assert!(counter.repair("").unwrap_err().to_string().contains("one of each-line, mutex"));
}

#[test]
fn the_semaphore_takes_each_step_of_the_fifo_graph() {
    let level = level("semaphore").unwrap();
    assert!(semaphore_follows(&level.repair("fifo").unwrap().graph, ""));
    assert!(!semaphore_follows(&level.broken.graph, ""), "the comparison notices nothing");
}

/// Returns whether the library's semaphore agrees with the graph on each schedule that begins with
/// `schedule`. A request is a future, so one thread can take the steps of all three.
fn semaphore_follows(graph: &Graph, schedule: &str) -> bool {
    /// More steps than any state needs to be reached and left.
    const DEPTH: usize = 10;
    let Ok(run) = graph.replay(schedule) else { return true };
    let semaphore = Semaphore::new(2);
    let (mut waiting, mut permits) = ([None, None, None], [None, None, None]);
    let mut state = &graph.states[0];
    for me in run.steps.iter().map(|step| step.number - 1) {
        if permits[me].take().is_none() {
            waiting[me] = Some(Box::pin(semaphore.acquire_async([1, 1, 2][me])));
        }
        state = &graph.states[state.places[me].next.as_ref().unwrap().to];
        for (request, permit) in waiting.iter_mut().zip(&mut permits) {
            let context = &mut Context::from_waker(Waker::noop());
            let polled = request.as_mut().map(|request| request.as_mut().poll(context));
            if let Some(Poll::Ready(Ok(granted))) = polled {
                (*request, *permit) = (None, Some(granted));
            }
        }
    }
    let is_asleep = |me: usize| state.places[me].next.as_ref().is_err_and(|why| why == "is asleep");
    (0..3).all(|me| waiting[me].is_some() == is_asleep(me))
        && state.memory[0].1 == semaphore.available().to_string()
        && (schedule.len() == DEPTH
            || ('1'..='3').all(|digit| semaphore_follows(graph, &format!("{schedule}{digit}"))))
}
