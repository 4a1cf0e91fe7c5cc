//! Dependencies of a job on earlier jobs, its parents, in the syntax of Slurm.
//!
//! A parent always has a lower id than its dependent, so there are no cycles.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use crate::id::JobId;
use crate::limits::CONDITIONS_MAX;
use crate::unit::Timestamp;

/// When a job may start: `afterok:12:13,singleton`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Dependency {
    /// True if one satisfied condition is enough (`?`), false if all are required (`,`).
    pub any: bool,
    /// The conditions, in ascending order.
    pub conditions: Vec<Condition>,
}

/// One condition of a dependency.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Condition {
    /// A condition on one job.
    After(Parent, After),
    /// All earlier jobs with the same owner and name have finished.
    Singleton,
}

/// The job that a condition is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Parent {
    /// A job by its id.
    Job(JobId),
    /// An earlier job of the same submission, by its position from 0: `@2`. `apply` replaces it by
    /// the id.
    BatchIndex(u32),
}

/// What must have happened to a parent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum After {
    /// It succeeded.
    Ok,
    /// It finished and did not succeed.
    NotOk,
    /// It finished.
    Any,
    /// It started, or finished without starting, this many minutes ago.
    Start(u32),
    /// Its task with the same index succeeded. Decided for each task of an array.
    Corresponding,
}

/// The change of a parent after which a condition is evaluated again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Trigger {
    Start,
    TaskEnd,
    End,
}

/// What [`After::Start`] and [`After::Corresponding`] need to know of a finished job. It is in the
/// state only while such conditions refer to it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FinishedParent {
    /// When it started, or finished if it never started.
    pub started_at: Timestamp,
    /// Its tasks that did not succeed.
    pub unsuccessful: IndexSet,
}

impl Dependency {
    /// The parents that are named by id, with their conditions.
    pub fn parents(&self) -> impl Iterator<Item = (JobId, After)> {
        self.conditions
            .iter()
            .filter_map(|condition| match condition {
                Condition::After(Parent::Job(id), after) => Some((*id, *after)),
                Condition::After(Parent::BatchIndex(_), _) | Condition::Singleton => None,
            })
    }

    /// Number of [`After::Corresponding`] conditions.
    pub(crate) fn corresponding_count(&self) -> usize {
        let conditions = self.conditions.iter();
        conditions
            .filter(|condition| matches!(condition, Condition::After(_, After::Corresponding)))
            .count()
    }
}

impl After {
    const ALL: [After; 5] = [
        After::Ok,
        After::NotOk,
        After::Any,
        After::Start(0),
        After::Corresponding,
    ];

    fn as_str(self) -> &'static str {
        match self {
            After::Ok => "afterok",
            After::NotOk => "afternotok",
            After::Any => "afterany",
            After::Start(_) => "after",
            After::Corresponding => "aftercorr",
        }
    }

    pub(crate) fn trigger(self) -> Trigger {
        match self {
            After::Ok | After::NotOk | After::Any => Trigger::End,
            After::Start(_) => Trigger::Start,
            After::Corresponding => Trigger::TaskEnd,
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Condition::After(parent, after) = self else {
            return f.write_str("singleton");
        };
        match parent {
            Parent::Job(id) => write!(f, "{}:{id}", after.as_str())?,
            Parent::BatchIndex(position) => write!(f, "{}:@{position}", after.as_str())?,
        }
        if let After::Start(minutes @ 1..) = after {
            write!(f, "+{minutes}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.any { "?" } else { "," };
        for (position, condition) in self.conditions.iter().enumerate() {
            write!(
                f,
                "{}{condition}",
                if position > 0 { separator } else { "" }
            )?;
        }
        Ok(())
    }
}

impl FromStr for Dependency {
    type Err = String;

    /// A job without a type has that of the condition before it: `afterok:12,13`. A separator at
    /// the end is ignored, and so are duplicates.
    fn from_str(text: &str) -> Result<Dependency, String> {
        let any = text.contains('?');
        if any && text.contains(',') {
            return Err("`,` (and) and `?` (or) cannot be combined".into());
        }
        let (mut conditions, mut after) = (Vec::new(), None);
        for item in text.split_terminator([',', '?']).map(str::trim) {
            if item == "singleton" {
                conditions.push(Condition::Singleton);
                continue;
            }
            let (name, parents) = item.split_once(':').unwrap_or(("", item));
            if item.contains(':') {
                after = After::ALL.into_iter().find(|after| after.as_str() == name);
            }
            let after = after.ok_or_else(|| {
                format!(
                    "`{item:.40}` does not begin with afterok:, afternotok:, afterany:, after: or \
                     aftercorr:"
                )
            })?;
            for parent in parents.split(':') {
                conditions.push(parse_condition(after, parent)?);
                if conditions.len() > CONDITIONS_MAX {
                    return Err(format!("more than {CONDITIONS_MAX} conditions"));
                }
            }
        }
        conditions.sort_unstable();
        conditions.dedup();
        Ok(Dependency { any, conditions })
    }
}

/// Parses `12`, `@2`, or for [`After::Start`] also `12+30`.
fn parse_condition(mut after: After, mut text: &str) -> Result<Condition, String> {
    if let (After::Start(_), Some((parent, minutes))) = (after, text.split_once('+')) {
        let invalid = |_| format!("`{minutes:.40}` is not a number of minutes");
        (after, text) = (After::Start(minutes.parse().map_err(invalid)?), parent);
    }
    let parent = match text.strip_prefix('@') {
        Some(position) => position.parse().ok().map(Parent::BatchIndex),
        None => text.parse().ok().map(Parent::Job),
    };
    let parent = parent.ok_or_else(|| format!("`{text:.40}` is not the ID of a whole job"))?;
    Ok(Condition::After(parent, after))
}

impl Condition {
    /// The condition that a job has succeeded.
    pub fn succeeded(job: JobId) -> Condition {
        Condition::After(Parent::Job(job), After::Ok)
    }
}
#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn slurm_syntax_is_parsed() {
        let canonical = |text: &str| text.parse().map(|parsed: Dependency| parsed.to_string());
        for (text, expected) in [
            ("afterok:13:12:13", "afterok:12,afterok:13"),
            ("afterany:12,13,", "afterany:12,afterany:13"),
            (
                "singleton?after:2+30?afternotok:@0",
                "after:2+30?afternotok:@0?singleton",
            ),
        ] {
            assert_eq!(canonical(text).as_deref(), Ok(expected));
        }
        // An unset shell variable must not make a job start early.
        let empty = ["afterok:", "afterok:12:", "afterok:12,,13"];
        let wrong = [
            "12",
            "ok:12",
            "afterok:job 12",
            "afterok:1+5",
            "afterok:1?after:2,after:3",
        ];
        for text in empty.into_iter().chain(wrong) {
            assert!(canonical(text).is_err(), "{text}");
        }
    }
}
