//! Points in time, as the leader stamped them into commands. Nothing here reads a clock.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The later point `after` from here; the end of time instead of an overflow.
    #[must_use]
    pub fn plus(self, after: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(after.as_millis()).unwrap_or(u64::MAX)))
    }

    /// So much earlier, but not before 1970.
    #[must_use]
    pub fn minus(self, before: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(before.as_millis()).unwrap_or(u64::MAX)))
    }

    /// How long after `earlier` this is; zero when the clock stepped back in between.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// The clock of a leader, made of one that people may set and one that nobody can.
///
/// What the State says of the past decides about the future: when to try again, how long to watch an update. So this
/// clock is never behind the State, whoever led before and by whichever clock, and never stands still: while it
/// is ahead of the host's, it goes at seven eighths of the pace.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    now: Timestamp,
    /// Milliseconds of `running` that are accounted for.
    counted: u64,
}

impl Clock {
    /// The time now. `wall` is what the host's clock shows, `running` the time since this clock was made, by one that
    /// cannot be set, and `known` the newest time in the State.
    pub fn read(&mut self, wall: Timestamp, running: Duration, known: Timestamp) -> Timestamp {
        let running = u64::try_from(running.as_millis()).unwrap_or(u64::MAX);
        let passed = running.saturating_sub(self.counted);
        self.counted = running;
        let goes_on = self.now.0.saturating_add(passed - passed / 8);
        self.now = Timestamp(goes_on).max(known).max(wall);
        self.now
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}s", self.0 / 1000, self.0 % 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_stepped_back_gives_zero_not_a_huge_duration() {
        assert_eq!(Timestamp(5).since(Timestamp(9)), Duration::ZERO);
    }

    #[test]
    fn a_clock_that_is_set_back_neither_goes_back_nor_stops() {
        let seconds = Duration::from_secs;
        let mut clock = Clock::default();
        let hour = Timestamp(0).plus(seconds(3600));
        assert_eq!(clock.read(hour, seconds(1), Timestamp(0)), hour);
        let later = clock.read(Timestamp(0), seconds(9), Timestamp(0));
        assert_eq!(later, hour.plus(seconds(7)));
        assert_eq!(clock.read(hour.plus(seconds(60)), seconds(10), Timestamp(0)), hour.plus(seconds(60)));
    }

    #[test]
    fn a_time_that_was_written_between_two_readings_does_not_put_the_clock_ahead() {
        let mut clock = Clock::default();
        clock.read(Timestamp(1_000), Duration::ZERO, Timestamp(0));
        let wall = Timestamp(1_250);
        assert_eq!(clock.read(wall, Duration::from_millis(250), Timestamp(1_240)), wall);
    }

    #[test]
    fn a_new_leader_goes_on_from_what_the_state_knows() {
        let known = Timestamp(5_000_000);
        assert!(Clock::default().read(Timestamp(1_000), Duration::ZERO, known) >= known);
    }

    #[test]
    fn the_end_of_time_does_not_overflow() {
        assert_eq!(Timestamp(u64::MAX).plus(Duration::from_secs(1)), Timestamp(u64::MAX));
    }
}
