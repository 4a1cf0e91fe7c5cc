//! The time by which a node deletes old results. Its own clock alone may be far ahead.

use model::{Millis, Timestamp};

/// Clocks that differ by no more than this agree.
pub const CLOCK_TOLERANCE: Millis = Millis::seconds(120);
/// Without a second clock, the time gains one part in this many on the wall clock, so that it
/// makes up for the time in which the node was off.
const CATCH_UP_DIVISOR: u64 = 10;

/// Returns the next trusted time, `elapsed` after `previous` on a monotonic clock. `of_head` is
/// the time of a head on another machine.
pub fn advance(
    previous: Timestamp,
    elapsed: Millis,
    wall: Timestamp,
    of_head: Option<Timestamp>,
) -> Timestamp {
    let estimate = previous
        .plus(elapsed)
        .plus(Millis(elapsed.0 / CATCH_UP_DIVISOR));
    // A wall clock that is behind for a while must not set the time back.
    of_head.map_or(wall.min(estimate).max(previous), |of_head| {
        of_head.min(wall)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_clock_that_is_ahead_does_not_advance_the_time() {
        let next = |wall, of_head: Option<u64>| {
            advance(
                Timestamp(100),
                Millis(10),
                Timestamp(wall),
                of_head.map(Timestamp),
            )
            .0
        };
        assert_eq!(next(110, None), 110);
        assert_eq!(next(0, None), 100);
        assert_eq!(next(9_000, None), 111);
        assert_eq!(next(9_000, Some(110)), 110);
        assert_eq!(next(110, Some(9_000)), 110);
        assert_eq!(next(9_000, Some(9_000)), 9_000);
    }
}
