//! What the failed tasks of an array have in common, and the others have not.

use std::collections::BTreeMap;

use api_types::jobs::diagnosis::Clue;
use model::Timestamp;
use model::jobs::attempt::AttemptResult;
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
    pub(super) fn suspects(&self) -> Vec<Clue> {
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
            .map(|(_, shared, group)| self.describe(shared, group, all))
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

    fn describe(&self, shared: Trait<'_>, group: Tally, all: Tally) -> Clue {
        let (code, what) = match shared {
            Trait::Digest(digest) => (
                "image_digest",
                format!("had the image {}", short_digest(digest)),
            ),
            Trait::Node(name) => ("node", format!("ran on {name}")),
            Trait::Label(key, "") => ("label", format!("ran on nodes with {key}")),
            Trait::Label(key, value) => ("label", format!("ran on nodes with {key}={value}")),
            Trait::Cell(column, "") => ("column", format!("have an empty {column}")),
            Trait::Cell(column, value) => ("column", format!("have {column}={value:.60}")),
            Trait::Indices(first, last) => {
                ("index", format!("have an index from {first} to {last}"))
            }
            Trait::Starts(first, last) => (
                "start",
                format!("started between {} and {}", time(first), time(last)),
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
        let note = if self.is_sample { " (in a sample)" } else { "" };
        Clue {
            code: code.into(),
            message: format!(
                "{failed} {} failed tasks {what}, but {others} of {} that succeeded{note}",
                all.failed, all.succeeded
            ),
        }
    }
}

impl Task {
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
