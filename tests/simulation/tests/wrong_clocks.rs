//! Simulates months of a node that deletes old results, while one clock jumps and the node reboots.

use agent_core::trusted_time::{Clocks, TrustedTime};
use anyhow::{Result, ensure};
use model::{Millis, Timestamp};
use simulation::rng::Rng;
use simulation::seeds::for_each_seed;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
const MAX_AGE: Millis = Millis(10 * DAY);
/// The age from which results are deleted while the disk is short of space.
const MIN_AGE: Millis = Millis(DAY);
/// Errors of the wrong clock, in days.
const SKEWS: [i64; 7] = [-4_000, -40, -2, 0, 0, 2, 400];

#[derive(Clone, Copy, PartialEq, Debug)]
enum WrongClock {
    Node,
    Head,
    /// The cluster is one machine, so there is no second clock.
    OnlyNode,
}

struct JobResult {
    finished_at: Timestamp,
    modified: Timestamp,
}

struct Node {
    wrong_clock: WrongClock,
    skew: i64,
    now: Timestamp,
    booted_at: Timestamp,
    has_reached_head: bool,
    trusted: TrustedTime,
    results: Vec<JobResult>,
}

impl Node {
    fn new(wrong_clock: WrongClock) -> Node {
        let now = Timestamp(20_000 * DAY);
        let clocks = Clocks {
            wall: now,
            boottime: Millis(0),
            of_head: None,
        };
        Node {
            wrong_clock,
            skew: 0,
            now,
            booted_at: now,
            has_reached_head: true,
            trusted: TrustedTime::new(now, clocks),
            results: Vec::new(),
        }
    }

    fn clocks(&self) -> Clocks {
        let wrong = Timestamp(self.now.0.saturating_add_signed(self.skew));
        let (wall, of_head) = match self.wrong_clock {
            WrongClock::Node => (wrong, Some(self.now)),
            WrongClock::Head => (self.now, Some(wrong)),
            WrongClock::OnlyNode => (wrong, None),
        };
        Clocks {
            wall,
            boottime: self.now.since(self.booted_at),
            of_head: of_head.filter(|_| self.has_reached_head),
        }
    }

    fn reboot(&mut self, downtime: Millis) {
        self.now = self.now.plus(downtime);
        self.booted_at = self.now;
        self.has_reached_head = false;
        self.trusted = TrustedTime::new(self.trusted.time(), self.clocks());
    }

    fn finish_job(&mut self) {
        self.has_reached_head = true;
        let clocks = self.clocks();
        self.results.push(JobResult {
            finished_at: self.now,
            modified: clocks.corrected_time().unwrap_or(clocks.wall),
        });
    }

    /// Lets an hour pass, and deletes the results that the node takes for older than `age`.
    fn delete_older(&mut self, age: Millis) -> Result<()> {
        self.now = self.now.plus(Millis(HOUR));
        let clocks = self.clocks();
        self.trusted.advance(clocks, MAX_AGE);
        let limit = self.trusted.apparent_age(age);
        for result in self
            .results
            .extract_if(.., |result| clocks.wall.since(result.modified) > limit)
        {
            let true_age = self.now.since(result.finished_at);
            // Without a second clock, the trusted time runs up to a tenth too fast.
            ensure!(
                true_age.0 >= age.0 * 9 / 10,
                "{:?}: deleted after {} of {} hours",
                self.wrong_clock,
                true_age.0 / HOUR,
                age.0 / HOUR
            );
        }
        Ok(())
    }
}

#[test]
fn one_wrong_clock_deletes_no_young_result_and_deletion_resumes() {
    for_each_seed("wrong_clocks", 600, |seed| {
        let mut rng = Rng::new(seed);
        let mut node =
            Node::new(rng.choose([WrongClock::Node, WrongClock::Head, WrongClock::OnlyNode]));
        for _ in 0..90 * 24 {
            if rng.below(150) == 0 {
                node.skew = rng.choose(SKEWS) * DAY.cast_signed();
            }
            if rng.below(200) == 0 {
                node.reboot(Millis(rng.choose([0, HOUR, 3 * DAY])));
            }
            node.delete_older(if rng.chance(1) { MIN_AGE } else { MAX_AGE })?;
            if rng.chance(20) {
                node.finish_job();
            }
        }
        node.skew = 0;
        node.results.clear();
        node.finish_job();
        for _ in 0..=MAX_AGE.0 / HOUR {
            node.delete_older(MAX_AGE)?;
        }
        ensure!(node.results.is_empty(), "correct clocks kept an old result");
        Ok(())
    });
}
