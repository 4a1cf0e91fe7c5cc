//! Compares what a task would get with what an earlier run got. Studies and corrections share it.

use crate::{Digest, Outcome};

/// All that a task gets.
#[derive(Clone, Copy)]
pub struct Key<'a> {
    /// Of its row or entry.
    pub row: Digest,
    /// Equal for equal recipes.
    pub recipe: usize,
    /// The fingerprint of each input.
    pub inputs: &'a [Digest],
    /// For each result that it takes, a digest of the runs behind it.
    pub taken: &'a [Digest],
}

/// Why an earlier run does not have the result of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Difference {
    /// It had another row.
    Row,
    /// It had another recipe.
    Recipe,
    /// The input at this position was another.
    Input(usize),
    /// It has taken other results at this position.
    Taken(usize),
    /// It has not ended as a success whose results exist.
    Outcome(Outcome),
}

/// All differences, in the order of that type. The run has the result of the task if the caller
/// accepts each of them.
pub fn differences(
    new: Key<'_>,
    old: Key<'_>,
    outcome: Outcome,
) -> impl Iterator<Item = Difference> {
    let has_row = new.row == old.row && new.inputs.len() == old.inputs.len();
    let whole = [
        (!has_row).then_some(Difference::Row),
        (new.recipe != old.recipe).then_some(Difference::Recipe),
    ];
    let inputs = differing(new.inputs, old.inputs).map(Difference::Input);
    let taken = differing(new.taken, old.taken).map(Difference::Taken);
    let outcome = (outcome != Outcome::Succeeded).then_some(Difference::Outcome(outcome));
    whole
        .into_iter()
        .flatten()
        .chain(inputs)
        .chain(taken)
        .chain(outcome)
}

fn differing(new: &[Digest], old: &[Digest]) -> impl Iterator<Item = usize> {
    (0..new.len()).filter(|position| old.get(*position) != new.get(*position))
}
