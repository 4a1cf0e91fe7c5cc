//! Finds the earlier task of each row of a corrected sheet.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

use model::jobs::index_set::IndexSet;

use crate::study::sheet::Names;
use crate::study::sheet_index::SheetIndex;
use crate::study::{Sheet, StudyJob, Task};

/// The pairs so far. No task has two rows, so equal rows stay separate runs.
pub(super) struct Pairs {
    /// For each new row, the position of its earlier task.
    pub(super) earlier: Vec<Option<usize>>,
    /// For each earlier task, whether it has a row.
    pub(super) is_paired: Vec<bool>,
}

/// Pairs rows with the tasks that have a result for them, then with those that have run them last,
/// and then with the remaining tasks of their sample.
pub(super) fn pair(tasks: &[Task<'_>], new: &SheetIndex, indices: &[u32]) -> Pairs {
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

/// The rows of a corrected sheet that stand for the selected rows of a job, and the samples for
/// which it has none. A new row in the place of one that is gone counts as renamed.
pub(super) fn selection(job: &StudyJob, sheet: &Sheet) -> (IndexSet, Names) {
    let mut lost = Names::default();
    let Some((old, new)) = job.sheet.index.as_ref().zip(sheet.index.as_ref()) else {
        return (IndexSet::default(), lost);
    };
    let all_tasks = (0..).take(old.row_count()).map(|index| Task {
        index,
        newest: job,
        result: Some(job),
    });
    let indices = Vec::from_iter((0..).take(new.row_count()));
    let pairs = pair(&Vec::from_iter(all_tasks), new, &indices);
    let mut later = HashMap::new();
    for (index, earlier) in indices.into_iter().zip(pairs.earlier) {
        let at = index as usize;
        if let Some(earlier) = earlier {
            later.insert(earlier, index);
        } else if pairs.is_paired.get(at) == Some(&false) {
            later.insert(at, index);
        }
    }
    let mut selected = BTreeSet::new();
    for index in job.tasks.iter() {
        let found = later.get(&(index as usize)).copied();
        match found.filter(|new| sheet.indices.iter().all(|all| all.contains(*new))) {
            Some(new) => selected.extend([new]),
            None => lost.add(&job.sheet, index),
        }
    }
    (selected.into_iter().collect(), lost)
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
