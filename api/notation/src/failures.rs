//! Groups the tasks of an array that have failed in the same way.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::jobs::Job;

/// Stands for a sample or a number in a [`pattern`].
const PLACEHOLDER: char = '\0';

/// Tasks with the same failure.
pub struct Group<'a> {
    /// At least one task, in the order of the input.
    pub tasks: Vec<&'a Job>,
}

/// Groups tasks by state, exit code and [`line()`], apart from their own samples and from numbers.
/// The largest group comes first.
pub fn group(tasks: &[Job]) -> Vec<Group<'_>> {
    let mut positions = BTreeMap::new();
    let mut groups: Vec<Group<'_>> = Vec::new();
    for task in tasks {
        // A sample may be a word of a line that other tasks print too.
        let keys = ["", task.entry.as_deref().unwrap_or_default()].map(|sample| {
            (
                task.state,
                task.exit_code,
                task.signal,
                pattern(line(task), sample),
            )
        });
        let known = keys.iter().find_map(|key| positions.get(key).copied());
        let position = known.unwrap_or_else(|| {
            groups.push(Group { tasks: Vec::new() });
            groups.len() - 1
        });
        groups[position].tasks.push(task);
        for key in keys {
            positions.entry(key).or_insert(position);
        }
    }
    groups.sort_by_key(|group| Reverse(group.tasks.len()));
    groups
}

/// The last line of a task, or its message if it has printed nothing.
pub fn line(task: &Job) -> &str {
    task.last_line
        .as_deref()
        .or(task.message.as_deref())
        .unwrap_or_default()
}

/// Replaces numbers, and the sample where it is not a part of a longer word.
fn pattern(line: &str, sample: &str) -> String {
    let mut pattern = String::new();
    let mut rest = line;
    while let Some(next) = rest.chars().next() {
        let after_sample = rest.strip_prefix(sample).filter(|after| {
            !sample.is_empty()
                && !pattern.ends_with(char::is_alphabetic)
                && !after.starts_with(char::is_alphabetic)
        });
        if after_sample.is_none() && !next.is_ascii_digit() {
            pattern.push(next);
        } else if !pattern.ends_with(PLACEHOLDER) {
            pattern.push(PLACEHOLDER);
        }
        rest = after_sample.unwrap_or(&rest[next.len_utf8()..]);
    }
    pattern
}
