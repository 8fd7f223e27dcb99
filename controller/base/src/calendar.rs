//! What the schedule of a job means: an expression as cron has it, in a time zone. Only the leader works out times, and
//! writes them down, since the rules of time zones differ from one version of this program to the next.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::ParseError;
use controller_core::{Change, Command, Schedule, ServiceId, State, Timestamp};
use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};

/// A run that was due within this time may just have happened, by the clock of another leader.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(600);

/// Checks that there is such a time.
pub fn check(schedule: &Schedule) -> Result<(), ParseError> {
    match next(&cron(schedule)?, zone(schedule)?, Timestamp::default()) {
        Some(_) => Ok(()),
        None => Err(format!("the schedule {:?} never matches", schedule.cron).into()),
    }
}

/// Fills in the next run after `now` for each job that the plan reschedules.
pub fn date(state: &State, command: &mut Command, now: Timestamp) {
    let Command::Plan(plan) = command else { return };
    for change in &mut plan.changes {
        let Change::Schedule { service, next, .. } = change else { continue };
        let schedule = state.service(service).and_then(|service| service.spec.schedule.as_ref());
        *next = schedule.and_then(|schedule| after(schedule, now)).unwrap_or(Timestamp(u64::MAX));
    }
}

/// The jobs that would skip runs, because their next run was worked out by a clock that was ahead. Each with that time.
pub fn misdated(state: &State, now: Timestamp) -> BTreeMap<ServiceId, Timestamp> {
    let mut jobs = BTreeMap::new();
    for service in state.services() {
        if let (Some(schedule), Some(next)) = (&service.spec.schedule, service.next_run)
            && skips_runs(schedule, next, now)
        {
            jobs.insert(service.id, next);
        }
    }
    jobs
}

fn skips_runs(schedule: &Schedule, next: Timestamp, now: Timestamp) -> bool {
    after(schedule, now.plus(CLOCK_TOLERANCE)).is_some_and(|due| due < next)
}

/// The first time after this one; `None` if there is none.
pub fn after(schedule: &Schedule, now: Timestamp) -> Option<Timestamp> {
    next(&cron(schedule).ok()?, zone(schedule).ok()?, now)
}

fn cron(schedule: &Schedule) -> Result<Cron, String> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
    let hint = "write MINUTE HOUR DAY MONTH WEEKDAY, for instance 0 3 * * *";
    parser.parse(&schedule.cron).map_err(|error| {
        let error = error.to_string();
        format!("{:?} is not a valid schedule: {}; {hint}", schedule.cron, error.trim_end_matches('.'))
    })
}

fn zone(schedule: &Schedule) -> Result<TimeZone, String> {
    match schedule.time_zone.as_str() {
        "" => Ok(TimeZone::UTC),
        name => TimeZoneDatabase::bundled()
            .get(name)
            .map_err(|_| format!("unknown time zone {name:?}; expected a name like Europe/Berlin")),
    }
}

fn next(cron: &Cron, zone: TimeZone, after: Timestamp) -> Option<Timestamp> {
    let after = jiff::Timestamp::from_millisecond(i64::try_from(after.0).ok()?).ok()?;
    let found = cron.find_next_occurrence(&after.to_zoned_datetime(zone), false).ok()?;
    u64::try_from(found.timestamp().as_millisecond()).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(text: &str) -> Schedule {
        let (cron, time_zone) = text.split_once(" in ").unwrap_or((text, ""));
        Schedule { cron: cron.to_owned(), time_zone: time_zone.to_owned() }
    }

    fn next(text: &str, now: &str) -> String {
        let now: jiff::Timestamp = now.parse().unwrap();
        let now = Timestamp(now.as_millisecond().try_into().unwrap());
        let found = after(&schedule(text), now).unwrap();
        jiff::Timestamp::from_millisecond(found.0.try_into().unwrap()).unwrap().to_string()
    }

    #[test]
    fn the_next_time_is_the_first_one_after() {
        assert_eq!(next("0 3 * * *", "2026-12-22T02:59:59Z"), "2026-12-22T03:00:00Z");
        assert_eq!(next("0 3 * * *", "2026-12-22T03:00:00Z"), "2026-12-23T03:00:00Z");
        assert_eq!(next("*/15 * * * *", "2026-12-22T03:01:00Z"), "2026-12-22T03:15:00Z");
        assert_eq!(next("@monthly", "2026-12-22T03:01:00Z"), "2027-01-01T00:00:00Z");
    }

    #[test]
    fn an_hour_of_a_place_is_that_in_summer_and_winter() {
        assert_eq!(next("0 3 * * * in Europe/Berlin", "2026-12-22T00:00:00Z"), "2026-12-22T02:00:00Z");
        assert_eq!(next("0 3 * * * in Europe/Berlin", "2026-07-22T00:00:00Z"), "2026-07-22T01:00:00Z");
        // That night the clocks go from two to three.
        assert_eq!(next("30 2 * * * in Europe/Berlin", "2026-03-28T12:00:00Z"), "2026-03-29T01:00:00Z");
    }

    #[test]
    fn a_next_run_from_a_clock_that_was_ahead_is_noticed_and_a_small_step_back_is_not() {
        let minute = |count: u64| Timestamp(count * 60_000);
        let hourly = schedule("0 * * * *");
        assert!(skips_runs(&hourly, minute(21 * 60), minute(30)));
        assert!(!skips_runs(&hourly, minute(60), minute(30)));
        // It has run at one o'clock, and this clock is two minutes behind.
        assert!(!skips_runs(&hourly, minute(120), minute(58)));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for bad in ["", "at night", "61 * * * *", "0 0 3 * * *", "0 0 30 2 *", "0 3 * * * in Europe/Atlantis"]
        {
            assert!(check(&schedule(bad)).is_err(), "{bad}");
        }
    }
}
