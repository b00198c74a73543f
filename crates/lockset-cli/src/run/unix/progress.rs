//! What has happened to a job so far, and what follows from that. This is plain data, which makes
//! no system call.
//!
//! A signal and the command's end may come in either order, and the wrapper learns of the end only
//! later. So the wrapper notes with each signal whether the command [can handle it](Reach). If it
//! cannot, and does not die of the signal, it has ended before the signal came. The signal is then
//! *late*, exactly as if it had arrived after the report of that end.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use lockset::Loss;
use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGQUIT, SIGTERM};

/// If a command fails within this time after HUP, INT or QUIT, that signal counts as the cause.
/// So does any late signal that the rest of a job outlives by less than this time.
const REACTION: Duration = Duration::from_secs(1);

pub(super) struct Progress {
    rules: Rules,
    command: Command,
    pub(super) loss: Option<Loss>,
    pub(super) was_asked_to_end: bool,
    /// The latest HUP, INT or QUIT that has reached the command.
    interruption: Option<(Signal, Instant)>,
    /// Whether the wrapper has lent the terminal, and has no listener that reports Ctrl-C.
    pub(super) misses_ctrl_c: bool,
}

/// What the options and the kind of lock decide.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// Whether the wrapper ends the rest of the job if a signal has ended the command.
    pub(super) awaits_the_rest: bool,
    pub(super) ignores_loss: bool,
}

/// A signal that ends a process by default, as the wrapper forwards it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub(super) signal: Signal,
    pub(super) at: Instant,
    pub(super) reach: Reach,
    /// Whether the job has other processes than the command.
    pub(super) has_rest: bool,
}

/// What a signal does to the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// The command may handle the signal, and then decides what it means.
    MayBeHandled,
    /// The command exits, either because of the signal, or because it had begun to before.
    Unhandled,
    /// The command has ended, so the signal goes to the rest of the job.
    Rest,
    /// The terminal has sent the signal to the command. Its report may arrive after the command's end.
    FromTerminal,
}

enum Command {
    /// The command runs, as far as the wrapper knows.
    Running {
        /// The signals that are late, unless the command dies of them.
        unhandled: Vec<Unhandled>,
    },
    Ended(End),
}

struct Unhandled {
    arrival: Arrival,
    /// Whether the job had been asked to end before.
    is_in_shutdown: bool,
}

struct End {
    status: ExitStatus,
    at: Instant,
    /// The latest late signal, unless the job had been asked to end before.
    late_signal: Option<(Signal, Instant)>,
    /// Whether other processes have outlived the command.
    has_rest: bool,
    /// The late signals that have gone only to the command, or to its group.
    missed: Vec<Signal>,
}

impl Progress {
    pub(super) const fn new(rules: Rules) -> Self {
        Self {
            rules,
            command: Command::Running { unhandled: Vec::new() },
            loss: None,
            was_asked_to_end: false,
            interruption: None,
            misses_ctrl_c: false,
        }
    }

    /// Records a signal that the wrapper forwards.
    pub(super) fn record_signal(&mut self, arrival: Arrival) {
        let Arrival { signal, at, reach, .. } = arrival;
        let is_in_shutdown = self.was_asked_to_end;
        // After a loss, the command ends anyway, and so cannot show what INT means to it.
        self.was_asked_to_end |= signal == SIGTERM || signal == SIGINT && self.must_end();
        match (&mut self.command, reach) {
            (Command::Running { unhandled }, Reach::Unhandled | Reach::Rest) => {
                unhandled.push(Unhandled { arrival, is_in_shutdown });
            }
            (Command::Running { .. }, _) => self.record_interruption(signal, at),
            (Command::Ended(End { at, .. }), Reach::FromTerminal) => {
                let ended_at = *at;
                self.record_interruption(signal, ended_at);
            }
            (Command::Ended(_), _) => self.record_late(&Unhandled { arrival, is_in_shutdown }, at),
        }
    }

    /// Records the command's end. A second report is ignored.
    pub(super) fn record_end(&mut self, status: ExitStatus, at: Instant) {
        let Command::Running { unhandled } = &mut self.command else { return };
        let mut late = std::mem::take(unhandled);
        late.retain(|Unhandled { arrival, .. }| {
            let is_cause = status.signal() == Some(arrival.signal as i32);
            let has_reached = is_cause && arrival.reach != Reach::Rest;
            if has_reached {
                self.record_interruption(arrival.signal, arrival.at);
            }
            !has_reached
        });
        let missed = late.iter().filter(|one| one.arrival.reach != Reach::Rest);
        let missed = missed.map(|one| one.arrival.signal).collect();
        self.command =
            Command::Ended(End { status, at, late_signal: None, has_rest: false, missed });
        // A shell's background jobs ignore INT, so it begins a shutdown for the signals behind it.
        let mut is_interrupted = false;
        for mut one in late {
            one.is_in_shutdown |= is_interrupted;
            is_interrupted |= one.arrival.signal == SIGINT;
            self.record_late(&one, at);
        }
    }

    /// Records that processes have outlived the command until `at`. If that is long after a late
    /// signal, they have handled it. A slow search that finds none must not count as such a time.
    pub(super) fn record_rest(&mut self, at: Instant) {
        if let Command::Ended(end) = &mut self.command {
            end.has_rest = true;
            end.late_signal.take_if(|(_, sent)| !self.was_asked_to_end && at - *sent >= REACTION);
        }
    }

    /// Records that the [missed](Self::take_missed) signals have been sent by now.
    pub(super) const fn record_sent(&mut self, now: Instant) {
        if let Command::Ended(End { late_signal: Some((_, sent)), .. }) = &mut self.command {
            *sent = now;
        }
    }

    /// Returns how and when the command has ended. Other processes of the job may still run.
    pub(super) const fn end(&self) -> Option<(ExitStatus, Instant)> {
        match &self.command {
            Command::Running { .. } => None,
            Command::Ended(end) => Some((end.status, end.at)),
        }
    }

    pub(super) const fn has_ended(&self) -> bool {
        self.end().is_some()
    }

    /// Returns the signals that have missed the command, and that the rest of the job has yet to get.
    pub(super) fn take_missed(&mut self) -> Vec<Signal> {
        match &mut self.command {
            Command::Running { .. } => Vec::new(),
            Command::Ended(end) => std::mem::take(&mut end.missed),
        }
    }

    /// Returns whether the job has to end because its lease is lost.
    pub(super) const fn must_end(&self) -> bool {
        self.loss.is_some() && !self.rules.ignores_loss
    }

    /// Returns whether the wrapper has to end all processes of the job.
    pub(super) fn is_cut_short(&self) -> bool {
        self.was_asked_to_end
            || self.must_end()
            || self.rules.awaits_the_rest && self.has_ended_by_a_signal()
    }

    /// Returns whether the last interruption of the command was INT.
    pub(super) const fn is_interrupted(&self) -> bool {
        matches!(self.interruption, Some((SIGINT, _)))
    }

    /// Returns the status of a job that is over. A command's success does not count if a
    /// late signal has ended the rest of its job.
    pub(super) fn final_status(&self) -> Option<ExitStatus> {
        let Command::Ended(end) = &self.command else { return None };
        Some(match end.late_signal {
            Some((signal, _)) if end.has_rest && end.status.success() => {
                ExitStatus::from_raw(signal as i32)
            }
            _ => end.status,
        })
    }

    const fn record_interruption(&mut self, signal: Signal, at: Instant) {
        if matches!(signal, SIGHUP | SIGINT | SIGQUIT) {
            self.interruption = Some((signal, at));
        }
    }

    /// Records a signal that goes to the rest of the job at the time `at`.
    fn record_late(&mut self, late: &Unhandled, at: Instant) {
        let Command::Ended(end) = &mut self.command else { return };
        end.has_rest |= late.arrival.has_rest;
        if !late.is_in_shutdown {
            end.late_signal = Some((late.arrival.signal, at));
        }
        // A shell's background jobs ignore INT, so they need TERM.
        self.was_asked_to_end |= late.arrival.signal == SIGINT;
    }

    /// Returns whether a signal has ended the command, directly or through a handler.
    fn has_ended_by_a_signal(&self) -> bool {
        let Some((status, ended_at)) = self.end() else { return false };
        let Some(code) = status.code() else { return true };
        let is_cause = |(signal, at): (Signal, Instant)| {
            code == 128 + signal as i32 || code != 0 && ended_at - at < REACTION
        };
        self.misses_ctrl_c && code == 128 + SIGINT as i32 || self.interruption.is_some_and(is_cause)
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal::SIGUSR1;

    use super::super::signals::ENDING;
    use super::*;

    const LEASE: Rules = Rules { awaits_the_rest: true, ignores_loss: false };
    const ALL_RULES: [Rules; 3] = [
        LEASE,
        Rules { awaits_the_rest: true, ignores_loss: true },
        Rules { awaits_the_rest: false, ignores_loss: false },
    ];

    #[derive(Clone, Copy, Debug)]
    enum Event {
        /// A signal, while the job has other processes.
        Signal(Signal, Reach),
        /// A signal, after the job's other processes have ended.
        LoneSignal(Signal),
        Exit(i32),
        Death(Signal),
        Rest,
        Loss,
        Pause(Duration),
    }

    #[derive(Debug, PartialEq)]
    struct Decisions {
        /// As a shell reports it.
        code: i32,
        is_cut_short: bool,
        was_asked_to_end: bool,
        /// The signals that go to the rest of the job in place of the command.
        for_the_rest: Vec<Signal>,
    }

    /// Returns what the wrapper decides if the job is over right after these events.
    fn decide(rules: Rules, events: &[Event]) -> Decisions {
        let mut progress = Progress::new(rules);
        let mut now = Instant::now();
        let mut for_the_rest = Vec::new();
        for event in events {
            let arrival = |signal, reach, has_rest| Arrival { signal, at: now, reach, has_rest };
            match *event {
                Event::Signal(signal, reach) => {
                    if reach == Reach::Rest || progress.has_ended() && reach == Reach::Unhandled {
                        for_the_rest.push(signal);
                    }
                    progress.record_signal(arrival(signal, reach, true));
                }
                Event::LoneSignal(signal) => {
                    progress.record_signal(arrival(signal, Reach::Unhandled, false));
                }
                Event::Exit(code) => progress.record_end(ExitStatus::from_raw(code << 8), now),
                Event::Death(by) => progress.record_end(ExitStatus::from_raw(by as i32), now),
                Event::Rest => progress.record_rest(now),
                Event::Loss => progress.loss = Some(Loss::Expired),
                Event::Pause(time) => now += time,
            }
            for_the_rest.extend(progress.take_missed());
        }
        let status = progress.final_status().unwrap();
        Decisions {
            code: status.code().unwrap_or_else(|| 128 + status.signal().unwrap()),
            is_cut_short: progress.is_cut_short(),
            was_asked_to_end: progress.was_asked_to_end,
            for_the_rest,
        }
    }

    /// Returns the decisions for each position of `end` among the other events.
    fn in_each_order(rules: Rules, others: &[Event], end: Event) -> Vec<Decisions> {
        let with_end = |at| decide(rules, &[&others[..at], &[end], &others[at..]].concat());
        (0..=others.len()).map(with_end).collect()
    }

    #[test]
    fn report_of_the_end_may_come_anywhere_among_late_signals() {
        let late = ENDING.map(|signal| Event::Signal(signal, Reach::Unhandled));
        let events = [&late[..], &[Event::Loss]].concat();
        let ends = [0, 1, 129, 130].map(Event::Exit);
        for length in 1..=4 {
            for number in 0..events.len().pow(length) {
                let digit = |place| events[number / events.len().pow(place) % events.len()];
                let others: Vec<_> = (0..length).map(digit).collect();
                for rules in ALL_RULES {
                    for end in ends.into_iter().chain([Event::Death(Signal::SIGKILL)]) {
                        let all = in_each_order(rules, &others, end);
                        let is_same = all.iter().all(|one| *one == all[0]);
                        assert!(is_same, "{rules:?} {others:?} {end:?}: {all:#?}");
                    }
                }
            }
        }
    }

    #[test]
    fn late_signal_reaches_the_rest_and_fails_the_job() {
        let reaches = [Reach::Unhandled, Reach::Rest];
        for (signal, reach) in ENDING.into_iter().flat_map(|one| reaches.map(|reach| (one, reach)))
        {
            let others = [Event::Signal(signal, reach)];
            for decisions in in_each_order(LEASE, &others, Event::Exit(0)) {
                assert_eq!(decisions.code, 128 + signal as i32);
                assert_eq!(decisions.for_the_rest, [signal]);
                assert_eq!(decisions.is_cut_short, [SIGINT, SIGTERM].contains(&signal));
            }
            for decisions in in_each_order(LEASE, &others, Event::Exit(3)) {
                assert_eq!(decisions.code, 3);
            }
        }
    }

    #[test]
    fn signal_after_the_whole_job_changes_no_code() {
        for signal in ENDING {
            for decisions in in_each_order(LEASE, &[Event::LoneSignal(signal)], Event::Exit(0)) {
                assert_eq!(decisions.code, 0, "{signal}");
            }
        }
    }

    /// A service manager signals all processes, and the worker is gone before the wrapper looks.
    #[test]
    fn signal_that_has_ended_the_rest_already_fails_the_job() {
        let events = [Event::Exit(0), Event::Rest, Event::LoneSignal(SIGTERM)];
        assert_eq!(decide(LEASE, &events).code, 143);
    }

    #[test]
    fn command_that_gets_a_signal_decides_the_code() {
        for signal in ENDING {
            let handled = [Event::Signal(signal, Reach::MayBeHandled), Event::Exit(0)];
            let fatal = [Event::Signal(signal, Reach::Unhandled), Event::Death(signal)];
            for (events, code) in [(&handled, 0), (&fatal, 128 + signal as i32)] {
                let decisions = decide(LEASE, events);
                assert_eq!(decisions.code, code, "{events:?}");
                assert_eq!(decisions.for_the_rest, [], "{events:?}");
                assert_eq!(decisions.is_cut_short, signal == SIGTERM || code != 0, "{events:?}");
            }
        }
    }

    #[test]
    fn signal_during_a_shutdown_changes_no_code() {
        let term = Event::Signal(SIGTERM, Reach::MayBeHandled);
        let usr1 = Event::Signal(SIGUSR1, Reach::Unhandled);
        for events in [[term, usr1, Event::Exit(0)], [term, Event::Exit(0), usr1]] {
            let decisions = decide(LEASE, &events);
            assert_eq!(decisions.code, 0);
            assert_eq!(decisions.for_the_rest, [SIGUSR1]);
        }
    }

    #[test]
    fn rest_that_outlives_a_late_signal_has_handled_it() {
        let after = |signal, [one, other]: [Event; 2]| {
            let late = Event::Signal(signal, Reach::Unhandled);
            decide(LEASE, &[late, Event::Exit(0), one, other]).code
        };
        let outlived = [Event::Pause(REACTION), Event::Rest];
        assert_eq!(after(SIGUSR1, outlived), 0);
        assert_eq!(after(SIGTERM, outlived), 143);
        // Only the wrapper is slow.
        assert_eq!(after(SIGUSR1, [Event::Rest, Event::Pause(REACTION)]), 128 + SIGUSR1 as i32);
    }

    #[test]
    fn report_of_the_terminal_may_come_after_the_end() {
        for signal in [SIGHUP, SIGINT, SIGQUIT] {
            let others = [Event::Signal(signal, Reach::FromTerminal)];
            for code in [0, 1] {
                for decisions in in_each_order(LEASE, &others, Event::Exit(code)) {
                    assert_eq!(decisions.code, code);
                    assert_eq!(decisions.is_cut_short, code != 0);
                }
            }
        }
    }
}
