//! The resources in use on one node, as a step function of time.

use alloc::vec::Vec;

use model::{Resources, Timestamp};

/// What attempts use until their expected ends, plus what is set aside for pending jobs.
#[derive(Clone)]
pub(super) struct Timeline {
    capacity: Resources,
    /// Each step lasts until the next. The first is the present and has the time 0.
    steps: Vec<(Timestamp, Resources)>,
    /// The only times at which the usage rises.
    planned_starts: Vec<Timestamp>,
}

/// The second step of a timeline.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct NextChange {
    pub(super) at: Timestamp,
    /// What is free from `at` until `until`.
    pub(super) free: Resources,
    pub(super) until: Timestamp,
}

impl Timeline {
    /// Creates the timeline of attempts with these ends and resources.
    pub(super) fn new(capacity: Resources, mut ends: Vec<(Timestamp, Resources)>) -> Timeline {
        ends.push((Timestamp(0), Resources::default()));
        ends.sort_unstable_by_key(|(end, _)| *end);
        ends.dedup_by(|later, earlier| {
            let is_same_time = later.0 == earlier.0;
            if is_same_time {
                earlier.1 = earlier.1.plus(&later.1);
            }
            is_same_time
        });
        let mut used = Resources::default();
        for (_, resources) in ends.iter_mut().rev() {
            (*resources, used) = (used, used.plus(resources));
        }
        Timeline {
            capacity,
            steps: ends,
            planned_starts: Vec::new(),
        }
    }

    /// What no attempt has now, including what is set aside.
    pub(super) fn free(&self) -> Resources {
        self.capacity.minus(&self.steps[0].1)
    }

    /// True if `needed` is free while `used` is in use.
    pub(super) fn has_room(&self, used: &Resources, needed: &Resources) -> bool {
        self.capacity.minus(used).fits(needed)
    }

    /// True if the resources are free for all of a period, which may be empty.
    pub(super) fn is_free_during(
        &self,
        needed: &Resources,
        (start, end): (Timestamp, Timestamp),
    ) -> bool {
        let mut steps = self.steps[self.step_at(start)..]
            .iter()
            .take_while(|(time, _)| start.max(*time) < end);
        steps.all(|(_, used)| self.has_room(used, needed))
    }

    pub(super) fn used_at(&self, time: Timestamp) -> Resources {
        self.steps[self.step_at(time)].1
    }

    /// The next change; `None` if the node is idle.
    pub(super) fn next_change(&self) -> Option<NextChange> {
        let (at, used) = self.steps.get(1)?;
        Some(NextChange {
            at: *at,
            free: self.capacity.minus(used),
            until: self.steps.get(2).map_or(Timestamp::MAX, |(time, _)| *time),
        })
    }

    /// The time from which resources that are free now are set aside; `None` if they never are.
    pub(super) fn planned_from(&self, resources: &Resources) -> Option<Timestamp> {
        let mut steps = self
            .steps
            .iter()
            .take_while(|_| !self.planned_starts.is_empty());
        let conflict = steps.find(|(_, used)| !self.has_room(used, resources));
        conflict.map(|(time, _)| *time)
    }

    /// The first planned start at or after this time.
    pub(super) fn next_planned_start(&self, from: Timestamp) -> Option<Timestamp> {
        self.planned_starts
            .iter()
            .copied()
            .filter(|it| *it >= from)
            .min()
    }

    /// The first start in `from..before` at which the resources are free until `end_of(start)`.
    pub(super) fn earliest_start(
        &self,
        resources: &Resources,
        (from, before): (Timestamp, Timestamp),
        end_of: impl Fn(Timestamp) -> Timestamp,
    ) -> Option<Timestamp> {
        let mut start = None;
        for (time, used) in &self.steps[self.step_at(from)..] {
            match start {
                Some(start) if self.planned_starts.is_empty() || end_of(start) <= *time => break,
                None if from.max(*time) >= before => break,
                Some(_) | None => {}
            }
            let fits = self.has_room(used, resources);
            start = fits.then(|| start.unwrap_or(from.max(*time)));
        }
        start
    }

    /// Uses resources for a period. One that begins now has the start 0.
    pub(super) fn allocate(&mut self, resources: &Resources, period: (Timestamp, Timestamp)) {
        self.update(period, |used| used.plus(resources));
    }

    /// Allocates the resources of a planned start.
    pub(super) fn set_aside(&mut self, resources: &Resources, period: (Timestamp, Timestamp)) {
        self.planned_starts.push(period.0);
        self.allocate(resources, period);
    }

    /// Frees the resources of an attempt for the period by which it ends earlier.
    pub(super) fn release(&mut self, resources: &Resources, period: (Timestamp, Timestamp)) {
        self.update(period, |used| used.minus(resources));
    }

    fn update(
        &mut self,
        (start, end): (Timestamp, Timestamp),
        change: impl Fn(&Resources) -> Resources,
    ) {
        let first = self.split(start);
        let after = self.split(end.max(start));
        for (_, used) in &mut self.steps[first..after] {
            *used = change(used);
        }
    }

    /// Makes a step begin at this time, and returns its index.
    fn split(&mut self, time: Timestamp) -> usize {
        let index = self.step_at(time);
        let (begins_at, used) = self.steps[index];
        if begins_at == time {
            return index;
        }
        self.steps.insert(index + 1, (time, used));
        index + 1
    }

    fn step_at(&self, time: Timestamp) -> usize {
        match self.steps.get(1) {
            Some((next, _)) if *next <= time => {
                self.steps.partition_point(|(at, _)| *at <= time) - 1
            }
            Some(_) | None => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{MilliCpus, Millis};

    use super::*;

    fn cpus(cpu: u64) -> Resources {
        Resources {
            cpu: MilliCpus(cpu),
            ..Resources::default()
        }
    }

    #[test]
    fn earliest_start_agrees_with_trying_every_time() {
        let ends = [(5, 1), (9, 2), (5, 1), (14, 1)];
        let aside = |time| if (9..12).contains(&time) { 4 } else { 0 };
        let running = |time| ends.iter().filter(move |(end, _)| time < *end);
        let used = |time| aside(time) + running(time).map(|(_, cpu)| cpu).sum::<u64>();
        let allocations = ends.map(|(end, cpu)| (Timestamp(end), cpus(cpu)));
        let mut timeline = Timeline::new(cpus(6), allocations.into());
        timeline.set_aside(&cpus(4), (Timestamp(9), Timestamp(12)));
        for (cpu, length, from) in (0..8 * 8 * 16).map(|n| (n % 8, 1 + n / 8 % 8, 1 + n / 64)) {
            let fits = |start: &u64| (*start..start + length).all(|time| used(time) + cpu <= 6);
            let (range, end_of) = ((Timestamp(from), Timestamp(13)), Millis(length));
            let found = timeline.earliest_start(&cpus(cpu), range, |start| start.plus(end_of));
            let expected = (from..13).find(fits).map(Timestamp);
            assert_eq!(found, expected, "{cpu} cpu for {length} from {from}");
        }
    }
}
