//! What the failed tasks of an array have in common, and the others have not.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::jobs::diagnosis::Clue;
use model::Timestamp;
use model::jobs::attempt::{AttemptResult, Outcome};
use model::nodes::label::Labels;

use super::chance::{SIGNIFICANCE, Tally};
use super::facts::{digest_of, short_digest};
use crate::convert::time;

const SUSPECTS_MAX: usize = 3;
/// A suspect has at least this share of the failures, in percent.
const FAILURES_PERCENT_MIN: u32 = 25;

/// Finished tasks of one array.
#[derive(Default)]
pub(super) struct Population {
    pub(super) tasks: Vec<Task>,
    pub(super) is_sample: bool,
    /// True if all tasks have run to their end. Until then, quick failures seem to be the newest.
    pub(super) is_complete: bool,
}

pub(super) struct Task {
    pub(super) index: u32,
    pub(super) has_failed: bool,
    pub(super) attempt: AttemptResult,
    /// Its row of the sample sheet.
    pub(super) cells: Vec<(String, String)>,
    /// Those of its node.
    pub(super) labels: Labels,
}

/// What tasks can share. Of two that fit equally well, the first is named first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trait<'a> {
    Digest(&'a str),
    Node(&'a str),
    Label(&'a str, &'a str),
    Cell(&'a str, &'a str),
    Indices(u32, u32),
    Starts(Timestamp, Timestamp),
}

impl Population {
    /// Lost nodes come first. They are certain causes, so their tasks are not compared.
    pub(super) fn suspects(mut self) -> Vec<Clue> {
        let mut clues = self.lost_nodes();
        let failed = if clues.is_empty() {
            "failed"
        } else {
            "other failed"
        };
        self.tasks.retain(|task| !task.is_lost());
        clues.extend(self.correlations(failed));
        clues
    }

    fn lost_nodes(&self) -> Vec<Clue> {
        let failed = self.tasks.iter().filter(|task| task.has_failed).count();
        let mut nodes: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
        for task in self.tasks.iter().filter(|task| task.is_lost()) {
            nodes.entry(&task.attempt.node_name).or_default().push(task);
        }
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_key(|(_, tasks)| Reverse(tasks.len()));
        let describe = |(name, tasks): (&str, Vec<&Task>)| {
            let unreported = match tasks.iter().filter(|task| !task.has_started()).count() {
                0 => String::new(),
                count => format!("; it had reported no start for {count} of them"),
            };
            let (lost, note) = (tasks.len(), self.note());
            Clue {
                code: "node".into(),
                message: format!(
                    "{name} was lost with {lost} of {failed} failed tasks{unreported}{note}"
                ),
            }
        };
        nodes.into_iter().take(SUSPECTS_MAX).map(describe).collect()
    }

    fn note(&self) -> &'static str {
        if self.is_sample { " (in a sample)" } else { "" }
    }

    /// `failed` is what the messages call the failed tasks.
    fn correlations(&self, failed: &str) -> Vec<Clue> {
        let all = Tally::of(self.tasks.iter().map(|task| task.has_failed));
        let mut groups: BTreeMap<Trait<'_>, Tally> = BTreeMap::new();
        for task in &self.tasks {
            for shared in task.traits() {
                groups.entry(shared).or_default().add(task.has_failed);
            }
        }
        // Whether a group is large enough depends on its size alone, so smaller ones are no tests.
        let is_enough = |count: u32| count > 1 && count * 100 >= all.failed * FAILURES_PERCENT_MIN;
        groups.retain(|_, group| *group != all && is_enough(group.failed + group.succeeded));
        if self.is_complete {
            groups.extend(self.span(|task| task.index, Trait::Indices));
            groups.extend(self.span(|task| task.attempt.placed_at, Trait::Starts));
        }
        let tests = groups.len() as f64;
        let mut found = Vec::new();
        for (shared, group) in groups
            .into_iter()
            .filter(|(_, group)| is_enough(group.failed))
        {
            // A span could have begun anywhere.
            let places = match shared {
                Trait::Indices(..) | Trait::Starts(..) => self.tasks.len() as f64,
                _ => 1.0,
            };
            let chance = group.chance_among(all) * tests * places;
            if chance < SIGNIFICANCE {
                found.push((chance, shared, group));
            }
        }
        found.sort_by(|one, other| one.0.total_cmp(&other.0));
        found
            .into_iter()
            .take(SUSPECTS_MAX)
            .map(|(_, shared, group)| self.describe(shared, group, all, failed))
            .collect()
    }

    /// The tasks from the first failed one to the last, in some order.
    fn span<'a, T: Ord + Copy>(
        &self,
        key: fn(&Task) -> T,
        name: fn(T, T) -> Trait<'a>,
    ) -> Option<(Trait<'a>, Tally)> {
        let failed = || self.tasks.iter().filter(|task| task.has_failed).map(key);
        let span = failed().min()?..=failed().max()?;
        let inside = self.tasks.iter().filter(|task| span.contains(&key(task)));
        Some((
            name(*span.start(), *span.end()),
            Tally::of(inside.map(|task| task.has_failed)),
        ))
    }

    fn describe(&self, shared: Trait<'_>, group: Tally, all: Tally, kind: &str) -> Clue {
        let (ran, started) = if self.tasks.iter().all(Task::has_started) {
            ("ran", "started")
        } else {
            ("were placed", "were placed")
        };
        let (code, what) = match shared {
            Trait::Digest(digest) => (
                "image_digest",
                format!("had the image {}", short_digest(digest)),
            ),
            Trait::Node(name) => ("node", format!("{ran} on {name}")),
            Trait::Label(key, "") => ("label", format!("{ran} on nodes with {key}")),
            Trait::Label(key, value) => ("label", format!("{ran} on nodes with {key}={value}")),
            Trait::Cell(column, "") => ("column", format!("have an empty {column}")),
            Trait::Cell(column, value) => ("column", format!("have {column}={value:.60}")),
            Trait::Indices(first, last) => {
                ("index", format!("have an index from {first} to {last}"))
            }
            Trait::Starts(first, last) => (
                "start",
                format!("{started} between {} and {}", time(first), time(last)),
            ),
        };
        let failed = if group.failed == all.failed {
            "all".into()
        } else {
            format!("{} of", group.failed)
        };
        let others = if group.succeeded == 0 {
            "none".into()
        } else {
            format!("only {}", group.succeeded)
        };
        let note = self.note();
        Clue {
            code: code.into(),
            message: format!(
                "{failed} {} {kind} tasks {what}, but {others} of {} that succeeded{note}",
                all.failed, all.succeeded
            ),
        }
    }
}

impl Task {
    pub(super) fn is_lost(&self) -> bool {
        self.attempt.outcome == Outcome::NodeFailed
    }

    fn has_started(&self) -> bool {
        self.attempt.started.is_some()
    }

    fn traits(&self) -> impl Iterator<Item = Trait<'_>> {
        let labels = self
            .labels
            .iter()
            .map(|(key, value)| Trait::Label(key, value));
        let cells = self
            .cells
            .iter()
            .map(|(column, value)| Trait::Cell(column, value));
        labels
            .chain(cells)
            .chain([Trait::Node(&self.attempt.node_name)])
            .chain(digest_of(&self.attempt).map(Trait::Digest))
    }
}
