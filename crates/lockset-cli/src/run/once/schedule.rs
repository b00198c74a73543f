//! Divides time into the slots of a job.

use std::time::Duration;

use clap::Args;
use jiff::civil::{DateTime, Time, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use lockset::Error;

use crate::lock::refuse;
use crate::run::options::duration;

#[derive(Args)]
pub(super) struct Schedule {
    /// The length of a slot, such as 15m, 6h, 1d or 1w. A week begins on Monday
    #[arg(long, value_name = "TIME", value_parser = length)]
    every: Duration,
    /// A time of day at which a slot begins
    #[arg(long, value_name = "HH:MM", default_value = "00:00", value_parser = time_of_day)]
    at: Time,
    /// The time zone of the slots, such as Europe/Berlin. All machines must give the same
    #[arg(long, value_name = "ZONE", default_value = "UTC", value_parser = zone)]
    zone: TimeZone,
}

impl Schedule {
    /// Returns the number of the slot that contains `now`, and the local time at which it began.
    ///
    /// Slots follow local wall-clock time, as cron does. So a daily job has one slot for each date,
    /// even if its time of day is skipped or repeated when the clocks change. The number of a slot
    /// is its start in seconds since 1970, so slot numbers rise even if the schedule is changed.
    pub(super) fn slot_at(&self, now: Timestamp) -> Result<(u64, String), Error> {
        let (offset, every) = (self.zone.to_offset(now), self.every.as_secs().cast_signed());
        let first_monday = date(1970, 1, 5).to_datetime(self.at);
        let local = offset.to_datetime(now);
        let passed = local.duration_since(first_monday).as_secs();
        let start: DateTime =
            first_monday + SignedDuration::from_secs(passed - passed.rem_euclid(every));
        // When the clocks go back, an hour occurs twice, and a job with short slots has to run both
        // times. So the number of a short slot is based on UTC.
        let shift = if every <= 3600 { offset.seconds().into() } else { 0 };
        let number = start.duration_since(date(1970, 1, 1).into()).as_secs() - shift;
        let number =
            number.try_into().map_err(|_| refuse("slots count from 1970; check the clock"))?;
        Ok((number, start.to_string()))
    }
}

fn length(text: &str) -> Result<Duration, String> {
    let is_whole = |time: &Duration| time.as_secs() > 0 && time.subsec_nanos() == 0;
    Some(duration(text)?).filter(is_whole).ok_or_else(|| "a slot lasts for whole seconds".into())
}

fn time_of_day(text: &str) -> Result<Time, String> {
    let parse = |form| Time::strptime(form, text.trim());
    parse("%H:%M").or_else(|_| parse("%H:%M:%S")).map_err(|_| "write a time such as 01:30".into())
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
        Schedule { every: length(every).unwrap(), at: time_of_day(at).unwrap(), zone }
    }

    fn start(schedule: &Schedule, now: &str) -> String {
        schedule.slot_at(now.parse().unwrap()).unwrap().1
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
    fn no_slot_of_a_year_is_skipped_or_repeated() {
        let first: Timestamp = "2027-01-01T02:30+01".parse().unwrap();
        for (every, count) in [("1d", 365), ("6h", 365 * 4), ("1h", 365 * 24), ("15m", 365 * 96)] {
            let schedule = schedule(every, "02:30");
            let times =
                (0..365 * 96).map(|quarter| first + SignedDuration::from_mins(quarter * 15));
            let slots: BTreeSet<_> = times.map(|now| schedule.slot_at(now).unwrap().0).collect();
            assert_eq!(slots.len(), count, "{every}");
        }
    }
}
