//! The time by which a node deletes old results. Its own clock alone may be far ahead.

use model::{Millis, Timestamp};

/// Clocks that differ by no more than this agree.
pub const CLOCK_TOLERANCE: Millis = Millis::seconds(120);
/// Without a second clock, the time gains one part in this many on the wall clock, so that it
/// makes up for the time in which the node was off.
const CATCH_UP_DIVISOR: u64 = 10;

/// A reading of the clocks that a node has.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// Its wall clock.
    pub wall: Timestamp,
    /// The time since its boot, which never jumps.
    pub boottime: Millis,
    /// The wall clock of a head on another machine.
    pub of_head: Option<Timestamp>,
}

/// A time that is not ahead of the true time, unless two clocks are.
#[derive(Debug)]
pub struct TrustedTime {
    time: Timestamp,
    latest: Clocks,
    /// The reading at the start, or at the last jump of the wall clock.
    steady_since: Clocks,
}

impl Clocks {
    /// The time with which to mark a new result, if the wall clock is behind. The result would
    /// otherwise look old once that clock is corrected.
    pub fn corrected_time(self) -> Option<Timestamp> {
        self.of_head
            .filter(|time| time.since(self.wall) > CLOCK_TOLERANCE)
    }
}

impl TrustedTime {
    /// Continues from a stored [`TrustedTime::time`].
    pub fn new(time: Timestamp, clocks: Clocks) -> TrustedTime {
        TrustedTime {
            time,
            latest: clocks,
            steady_since: clocks,
        }
    }

    /// The time at the latest reading.
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// Takes a reading. A wall clock that has not jumped for `max_age` is trusted, because all
    /// results from before its jump have then expired.
    pub fn advance(&mut self, clocks: Clocks, max_age: Millis) {
        let elapsed = clocks.boottime.minus(self.latest.boottime);
        self.latest = clocks;
        let expected = self.steady_since.wall.plus(self.steady_for());
        if clocks.wall.0.abs_diff(expected.0) > CLOCK_TOLERANCE.0 {
            self.steady_since = clocks;
        }
        let second_clock = match clocks.of_head {
            Some(time) => time,
            None if self.steady_for() >= max_age => clocks.wall,
            None => self
                .time
                .plus(elapsed)
                .plus(Millis(elapsed.0 / CATCH_UP_DIVISOR)),
        };
        // A wall clock that is behind sets the time back, because it marks new results as old.
        self.time = clocks.wall.min(second_clock);
    }

    /// The age by the wall clock at which a result is certainly as old as `age`.
    pub fn apparent_age(&self, age: Millis) -> Millis {
        if age <= self.steady_for() {
            return age;
        }
        Millis(age.0.saturating_add(self.latest.wall.since(self.time).0))
    }

    /// The wall clock measures ages up to this one correctly, whatever time it shows.
    fn steady_for(&self) -> Millis {
        self.latest.boottime.minus(self.steady_since.boottime)
    }
}
