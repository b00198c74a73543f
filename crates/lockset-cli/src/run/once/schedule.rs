//! Divides time into the slots of a job.

use std::time::Duration;

use clap::Args;
use jiff::civil::{Date, DateTime, Time, Weekday, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, Timestamp, ToSpan};
use lockset::Error;

use crate::history::note::Period;
use crate::lock::refuse;
use crate::run::options::duration;

const HOUR: u32 = 60 * 60;
const DAY: u32 = 24 * HOUR;
const WEEK: u32 = 7 * DAY;

/// How early a call may come for a slot, in seconds. It is less than a minute, so that it never
/// concerns a job that cron starts every minute.
const EARLIEST: u64 = 45;

#[derive(Args)]
pub(super) struct Schedule {
    /// The length of a slot, such as 15m, 6h, 1d, 1w or 1mo
    #[arg(long, value_name = "TIME", value_parser = period)]
    pub(super) every: Period,
    /// The day on which a weekly or monthly slot begins
    ///
    /// mon to sun, or 1 to 31. A shorter month takes its last day [default: mon, or 1]
    #[arg(long, value_name = "DAY", value_parser = day)]
    on: Option<Day>,
    /// The time at which a slot begins
    ///
    /// Give the time at which the job is scheduled
    #[arg(long, value_name = "HH:MM", default_value = "00:00", value_parser = time_of_day)]
    at: Time,
    /// The time zone of the slots
    ///
    /// Such as Europe/Berlin. Give the scheduler's zone, and the same on all machines
    #[arg(long, value_name = "ZONE", default_value = "UTC", value_parser = zone)]
    zone: TimeZone,
}

#[derive(Clone, Copy)]
enum Day {
    OfWeek(Weekday),
    OfMonth(i8),
}

/// One slot of a schedule.
pub(super) struct Slot {
    /// The start in seconds since 1970, so that the numbers rise even if the schedule is changed.
    /// For slots above an hour, these are seconds of local time.
    pub(super) number: u64,
    /// The local time at which the slot begins.
    pub(super) start: DateTime,
    /// The length in seconds of local time.
    pub(super) length: i64,
    /// The start in seconds of UTC. It differs between zones even if the number is the same.
    pub(super) instant: i64,
    /// When the next slot begins, in seconds of UTC.
    pub(super) end: i64,
}

impl Slot {
    /// Returns by how many seconds a scheduler may be early for the next slot: by the error of its
    /// clock, by a change of clocks in another zone, or by the days that a month is shorter than 30.
    pub(super) fn allowance(&self) -> i64 {
        if self.length <= HOUR.into() {
            self.length / 6
        } else if self.length <= DAY.into() {
            (self.length / 3).min(90 * 60)
        } else {
            self.length / 10
        }
    }
}

impl Schedule {
    pub(super) fn check(&self) -> Result<(), Error> {
        match (self.every, self.on) {
            (_, None) | (Period::Months(_), Some(Day::OfMonth(_))) => Ok(()),
            (Period::Seconds(seconds), Some(Day::OfWeek(_))) if seconds % WEEK == 0 => Ok(()),
            (_, Some(Day::OfWeek(_))) => {
                Err(refuse("--on with a weekday needs whole weeks, as in --every 1w"))
            }
            (_, Some(Day::OfMonth(_))) => Err(refuse(
                "--on with a number needs months, as in --every 1mo; for weeks, write mon to sun",
            )),
        }
    }

    /// Returns the time for which a call at `now` is meant. If a slot is about to begin, that is the
    /// start of this slot, because the scheduler's clock may be a little ahead.
    pub(super) fn meant_time(&self, now: Timestamp) -> Result<Timestamp, Error> {
        let current = self.slot_at(now)?.number;
        for seconds in 1..=EARLIEST.min(self.every.longest() / 20) {
            let second = now.as_second() + seconds.cast_signed();
            let soon = Timestamp::from_second(second).map_err(|_| wrong_clock())?;
            if self.slot_at(soon)?.number > current {
                return Ok(soon);
            }
        }
        Ok(now)
    }

    /// Returns the slot that contains `now`.
    ///
    /// Slots follow local wall-clock time, as cron does. So a daily job has one slot for each date,
    /// even if its time of day is skipped or repeated when the clocks change.
    pub(super) fn slot_at(&self, now: Timestamp) -> Result<Slot, Error> {
        let offset = self.zone.to_offset(now);
        let local = offset.to_datetime(now);
        let bounds = match self.every {
            Period::Seconds(seconds) => self.bounds_in_seconds(local, seconds.into()),
            Period::Months(months) => self.bounds_in_months(local, months.into()),
        };
        let (start, end) = bounds.map_err(|_| wrong_clock())?;
        let length = end.duration_since(start).as_secs();
        let local_seconds = start.duration_since(date(1970, 1, 1).into()).as_secs();
        // When the clocks go back, an hour occurs twice, and a job with short slots has to run both
        // times. So the number of a short slot is based on UTC.
        let in_utc = |time| self.zone.to_timestamp(time).map(Timestamp::as_second);
        let (number, instant, end) = if length <= HOUR.into() {
            let instant = local_seconds - i64::from(offset.seconds());
            (instant, instant, instant + length)
        } else {
            let instant = in_utc(start).map_err(|_| wrong_clock())?;
            (local_seconds, instant, in_utc(end).map_err(|_| wrong_clock())?)
        };
        let number = number.try_into().map_err(|_| wrong_clock())?;
        Ok(Slot { number, start, length, instant, end })
    }

    /// Returns whether this machine's clocks have gone forward since the slot began, further than
    /// those of `--zone`. Its scheduler then calls earlier in each slot than before.
    pub(super) fn has_fallen_behind(&self, slot: &Slot, now: Timestamp) -> bool {
        let start = Timestamp::from_second(slot.instant).unwrap_or(now);
        let shift =
            |zone: &TimeZone| zone.to_offset(now).seconds() - zone.to_offset(start).seconds();
        shift(&TimeZone::system()) > shift(&self.zone)
    }

    fn bounds_in_seconds(&self, local: DateTime, every: i64) -> Result<Bounds, jiff::Error> {
        let weekday =
            if let Some(Day::OfWeek(weekday)) = self.on { weekday } else { Weekday::Monday };
        // January 5, 1970 was a Monday.
        let first = date(1970, 1, 5 + weekday.to_monday_zero_offset()).to_datetime(self.at);
        let passed = local.duration_since(first).as_secs();
        let start =
            first.checked_add(SignedDuration::from_secs(passed - passed.rem_euclid(every)))?;
        Ok((start, start.checked_add(SignedDuration::from_secs(every))?))
    }

    /// The months count from January 1970, so quarters begin in January, April, July and October.
    fn bounds_in_months(&self, local: DateTime, every: i32) -> Result<Bounds, jiff::Error> {
        let day = if let Some(Day::OfMonth(day)) = self.on { day } else { 1 };
        // If a month lacks that day, the sum is the month's last day.
        let start_in = |month: i32| {
            let first = Date::new(1970, 1, day)?;
            Ok::<_, jiff::Error>(first.checked_add(month.months())?.to_datetime(self.at))
        };
        let passed = i32::from(local.year() - 1970) * 12 + i32::from(local.month() - 1);
        let mut month = passed - passed.rem_euclid(every);
        if start_in(month)? > local {
            month -= every;
        }
        Ok((start_in(month)?, start_in(month + every)?))
    }
}

/// The local times at which a slot and the next one begin.
type Bounds = (DateTime, DateTime);

fn wrong_clock() -> Error {
    refuse("slots count from 1970 to 9999; check the clock")
}

fn period(text: &str) -> Result<Period, String> {
    let months = || {
        let span = text.trim().parse::<Span>().ok()?;
        let is_whole = span.years(0).months(0).is_zero();
        let months = i32::from(span.get_years()) * 12 + span.get_months();
        months.try_into().ok().filter(|months| is_whole && (1..=12).contains(months))
    };
    let seconds = || {
        let is_whole = |time: &Duration| !time.is_zero() && time.subsec_nanos() == 0;
        duration(text).ok().filter(is_whole)?.as_secs().try_into().ok()
    };
    let form = "write whole seconds or months, such as 90s, 15m, 6h, 1d, 1w or 1mo; at most a year";
    seconds()
        .map(Period::Seconds)
        .or_else(|| months().map(Period::Months))
        .ok_or_else(|| form.into())
}

fn day(text: &str) -> Result<Day, String> {
    let text = text.trim().to_ascii_lowercase();
    let names = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
    let mut weekdays = Weekday::Monday.cycle_forward().zip(names);
    let weekday = weekdays.find(|(_, name)| [*name, &name[..3]].contains(&text.as_str()));
    let number = text.parse().ok().filter(|day| (1..=31).contains(day));
    let day = weekday.map(|(weekday, _)| Day::OfWeek(weekday)).or(number.map(Day::OfMonth));
    day.ok_or_else(|| "write a weekday from mon to sun, or a day of the month from 1 to 31".into())
}

fn time_of_day(text: &str) -> Result<Time, String> {
    let parse = |form| Time::strptime(form, text.trim());
    let form = "write a time such as 01:30; a day belongs after --on";
    parse("%H:%M").or_else(|_| parse("%H:%M:%S")).map_err(|_| form.into())
}

fn zone(name: &str) -> Result<TimeZone, String> {
    if name == "UTC" {
        return Ok(TimeZone::UTC);
    }
    let advice =
        "this system has no such zone: write a name such as Europe/Berlin, or install tzdata";
    TimeZone::get(name.trim()).map_err(|_| advice.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn schedule(every: &str, at: &str) -> Schedule {
        // The rules of Europe/Berlin.
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Schedule { every: period(every).unwrap(), on: None, at: time_of_day(at).unwrap(), zone }
    }

    fn on(every: &str, on: &str) -> Schedule {
        Schedule { on: Some(day(on).unwrap()), ..schedule(every, "03:00") }
    }

    fn start(schedule: &Schedule, now: &str) -> String {
        schedule.slot_at(now.parse().unwrap()).unwrap().start.to_string()
    }

    #[test]
    fn slot_begins_at_the_local_time() {
        let nightly = schedule("1d", "1:30");
        assert_eq!(start(&nightly, "2027-01-10T01:29:59+01"), "2027-01-09T01:30:00");
        assert_eq!(start(&nightly, "2027-01-10T01:30:00+01"), "2027-01-10T01:30:00");
        assert_eq!(start(&nightly, "2027-07-10T01:30:00+02"), "2027-07-10T01:30:00");
        assert_eq!(start(&schedule("1w", "06:00"), "2027-01-10T12:00+01"), "2027-01-04T06:00:00");
        // The clocks skip 02:30, so cron starts the job at 03:00.
        assert_eq!(start(&schedule("1d", "02:30"), "2027-03-28T03:00+02"), "2027-03-28T02:30:00");
    }

    #[test]
    fn weeks_and_months_begin_on_their_day() {
        for (every, day, now, began) in [
            ("1w", "Sun", "2027-01-10T03:00+01", "2027-01-10"),
            ("1w", "sunday", "2027-01-10T02:59+01", "2027-01-03"),
            ("1w", "wed", "2027-01-10T02:59+01", "2027-01-06"),
            ("1mo", "1", "2027-01-01T02:59+01", "2026-12-01"),
            ("1 month", "15", "2027-01-15T03:00+01", "2027-01-15"),
            ("1mo", "31", "2027-03-30T12:00+02", "2027-02-28"),
            ("1mo", "31", "2028-03-31T03:00+02", "2028-03-31"),
            ("3mo", "10", "2027-04-09T12:00+02", "2027-01-10"),
            ("1y", "1", "2027-12-31T12:00+01", "2027-01-01"),
        ] {
            let schedule = on(every, day);
            schedule.check().unwrap();
            assert_eq!(start(&schedule, now), format!("{began}T03:00:00"), "{every} {day}");
        }
        for (every, day) in [("1d", "mon"), ("1mo", "mon"), ("1w", "1"), ("30d", "1")] {
            assert!(on(every, day).check().is_err(), "{every} {day}");
        }
    }

    #[test]
    fn no_slot_of_a_year_is_skipped_or_repeated() {
        let first: Timestamp = "2027-01-01T02:30+01".parse().unwrap();
        let counts =
            [("1mo", 12), ("1d", 365), ("6h", 365 * 4), ("1h", 365 * 24), ("15m", 365 * 96)];
        for (every, count) in counts {
            let schedule = schedule(every, "02:30");
            let times =
                (0..365 * 96).map(|quarter| first + SignedDuration::from_mins(quarter * 15));
            let slots: BTreeSet<_> =
                times.map(|now| schedule.slot_at(now).unwrap().number).collect();
            assert_eq!(slots.len(), count, "{every}");
        }
    }

    #[test]
    fn early_call_is_meant_for_the_next_slot() {
        for (every, at, now, meant) in [
            ("1d", "01:30", "2027-01-10T01:29:58.5+01", "2027-01-10T01:30+01"),
            ("1d", "01:30", "2027-01-10T01:29:15+01", "2027-01-10T01:30+01"),
            ("1d", "01:30", "2027-01-10T01:29:14+01", "2027-01-10T01:29:14+01"),
            ("1d", "02:30", "2027-03-28T01:59:58+01", "2027-03-28T03:00+02"),
            // When the clocks go back, the slot before begins again.
            ("1d", "02:30", "2027-10-31T02:59:58+02", "2027-10-31T02:59:58+02"),
            ("1m", "00:00", "2027-01-10T01:29:57+01", "2027-01-10T01:30+01"),
            ("1m", "00:00", "2027-01-10T01:29:56+01", "2027-01-10T01:29:56+01"),
        ] {
            let time = schedule(every, at).meant_time(now.parse().unwrap()).unwrap();
            assert_eq!(time, meant.parse().unwrap(), "{now}");
        }
    }

    #[test]
    fn periods_are_read_as_they_are_printed_or_refused() {
        for text in ["90s", "15m", "36h", "366d", "2w", "1mo", "12mo"] {
            assert_eq!(period(text).unwrap().to_string(), text);
        }
        for text in ["", "0", "0.5", "0mo", "-1mo", "13mo", "1mo 1d", "367d", "* * * * *"] {
            assert!(period(text).is_err(), "{text}");
        }
    }
}
