//! Finds the earlier task of each row of a corrected sheet.

use std::collections::HashMap;
use std::hash::Hash;

use crate::sheet_index::SheetIndex;
use crate::{StudyJob, Task};

/// The pairs so far. No task has two rows, so equal rows stay separate runs.
pub(crate) struct Pairs {
    /// For each new row, the position of its earlier task.
    pub(crate) earlier: Vec<Option<usize>>,
    /// For each earlier task, whether it has a row.
    pub(crate) is_paired: Vec<bool>,
}

/// Pairs rows with the tasks that have a result for them, then with those that have run them last,
/// and then with the remaining tasks of their sample.
pub(crate) fn pair(tasks: &[Task<'_>], new: &SheetIndex, indices: &[u32]) -> Pairs {
    let mut pairs = Pairs {
        earlier: vec![None; indices.len()],
        is_paired: vec![false; tasks.len()],
    };
    let row_in = |job: &StudyJob, at: usize| job.sheet.index.as_ref()?.exact_row(tasks[at].index);
    let new_row = |at: usize| new.exact_row(indices[at]);
    // Most rows have not moved.
    for (at, task) in tasks.iter().enumerate().take(indices.len()) {
        let has_row = |job| row_in(job, at) == new_row(at);
        if new.row_count() == 0 || task.result.is_some_and(has_row) {
            pairs.earlier[at] = Some(at);
            pairs.is_paired[at] = true;
        }
    }
    pairs.add(|at| row_in(tasks[at].result?, at), new_row);
    pairs.add(|at| row_in(tasks[at].newest, at), new_row);
    pairs.add(
        |at| {
            tasks[at]
                .newest
                .sheet
                .index
                .as_ref()?
                .sample(tasks[at].index)
        },
        |at| new.sample(indices[at]),
    );
    pairs
}

impl Pairs {
    /// Pairs the remaining rows and tasks that have equal keys, in their order.
    fn add<K: Eq + Hash>(
        &mut self,
        of_task: impl Fn(usize) -> Option<K>,
        of_row: impl Fn(usize) -> Option<K>,
    ) {
        let mut tasks = HashMap::<K, Vec<usize>>::new();
        for (at, is_paired) in self.is_paired.iter().enumerate().rev() {
            if !is_paired && let Some(key) = of_task(at) {
                tasks.entry(key).or_default().push(at);
            }
        }
        for (at, earlier) in self.earlier.iter_mut().enumerate() {
            if earlier.is_none()
                && let Some(task) = of_row(at).and_then(|key| tasks.get_mut(&key)?.pop())
            {
                *earlier = Some(task);
                self.is_paired[task] = true;
            }
        }
    }
}
