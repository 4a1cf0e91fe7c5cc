//! Finds the earlier task of each row of an edited sheet, for studies, corrections and repairs.

use std::collections::HashMap;
use std::hash::Hash;

/// A row as it is now.
pub struct NewRow<Row, Name> {
    /// All its values.
    pub row: Option<Row>,
    /// Its sample.
    pub name: Option<Name>,
}

/// What is known of the row of an earlier task.
pub struct OldRow<Row, Name> {
    /// The values for which it has a result.
    pub succeeded: Option<Row>,
    /// The values with which it has last run.
    pub newest: Option<Row>,
    /// Its sample.
    pub name: Option<Name>,
}

/// No task has two rows, so equal rows stay separate runs.
pub struct Pairs {
    /// For each new row, the position of its earlier task.
    pub earlier: Vec<Option<usize>>,
    /// For each earlier task, the position of its new row.
    pub later: Vec<Option<usize>>,
    /// The earlier tasks that only their order has told from other edited rows of their sample.
    pub guessed: Vec<usize>,
}

/// Pairs rows with the tasks that have a result for them, then with those that have run them last,
/// and then with the remaining tasks of their sample.
pub fn pair<Row: Eq + Hash, Name: Eq + Hash>(
    old: &[OldRow<Row, Name>],
    new: &[NewRow<Row, Name>],
) -> Pairs {
    let mut pairs = Pairs {
        earlier: vec![None; new.len()],
        later: vec![None; old.len()],
        guessed: Vec::new(),
    };
    // Most rows have not moved.
    for (at, (old, new)) in old.iter().zip(new).enumerate() {
        if new.row.is_some() && old.succeeded == new.row {
            pairs.join(at, at);
        }
    }
    pairs.add(|at| old[at].succeeded.as_ref(), |at| new[at].row.as_ref());
    pairs.add(|at| old[at].newest.as_ref(), |at| new[at].row.as_ref());
    pairs.guessed = pairs.add(|at| old[at].name.as_ref(), |at| new[at].name.as_ref());
    pairs
}

impl Pairs {
    fn join(&mut self, task: usize, row: usize) {
        self.earlier[row] = Some(task);
        self.later[task] = Some(row);
    }

    /// Pairs the remaining tasks and rows that have equal keys, in their order. Returns the tasks
    /// whose key several of either have.
    fn add<Key: Eq + Hash>(
        &mut self,
        of_task: impl Fn(usize) -> Option<Key>,
        of_row: impl Fn(usize) -> Option<Key>,
    ) -> Vec<usize> {
        let tasks = unpaired_by_key(&self.later, of_task);
        let mut ambiguous = Vec::new();
        for (key, rows) in unpaired_by_key(&self.earlier, of_row) {
            let Some(tasks) = tasks.get(&key) else {
                continue;
            };
            for (task, row) in tasks.iter().zip(&rows) {
                self.join(*task, *row);
            }
            if tasks.len() > 1 || rows.len() > 1 {
                ambiguous.extend(tasks);
            }
        }
        ambiguous
    }
}

fn unpaired_by_key<Key: Eq + Hash>(
    partners: &[Option<usize>],
    key_of: impl Fn(usize) -> Option<Key>,
) -> HashMap<Key, Vec<usize>> {
    let mut groups = HashMap::<Key, Vec<usize>>::new();
    for at in (0..partners.len()).filter(|at| partners[*at].is_none()) {
        if let Some(key) = key_of(at) {
            groups.entry(key).or_default().push(at);
        }
    }
    groups
}
