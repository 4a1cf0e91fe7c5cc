//! Why a task runs.

use std::fmt;

/// The changes of a recipe that a reason names.
const NAMED_CHANGES_MAX: usize = 3;

/// Why a task runs. Each is the first comparison that fails.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    /// The study has no step of this name.
    NewStep,
    /// The step has no task of this name.
    Added,
    /// The user has asked for it.
    Forced,
    /// The step runs each time.
    Always,
    /// Its recipe differs, as this text says.
    Recipe(std::sync::Arc<str>),
    /// Its row differs.
    Row,
    /// This input differs.
    Input(String),
    /// This input has its size and time, but other stamps.
    Touched(String),
    /// It has read other files than the plan had seen.
    Misread,
    /// It would take other runs of this step.
    Taken(String),
    /// It has ended in this state.
    Unsuccessful(String),
    /// Its results have expired or are lost, and are needed.
    Lost,
    /// This output no longer exists.
    Output(String),
    /// Somebody else has written to this output.
    Edited(String),
    /// Another folder has taken the place of one above its outputs.
    OtherFolder,
    /// Somebody has edited its results, which no other step takes.
    EditedResults,
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NewStep => write!(out, "the step is new"),
            Reason::Added => write!(out, "added"),
            Reason::Forced => write!(out, "it is forced"),
            Reason::Always => write!(out, "it always runs"),
            Reason::Recipe(changes) => write!(out, "{changes}"),
            Reason::Row => write!(out, "its row has changed"),
            Reason::Input(path) => write!(out, "{path} has changed"),
            Reason::Touched(path) => write!(out, "{path} may have changed"),
            Reason::Misread => write!(out, "it has read other inputs than were planned"),
            Reason::Taken(step) => write!(out, "the results of {step} have changed"),
            Reason::Unsuccessful(state) => write!(out, "it has ended as {state}"),
            Reason::Lost => write!(out, "its results are gone"),
            Reason::Output(path) => write!(out, "its output {path} is gone"),
            Reason::Edited(path) => write!(out, "its output {path} was edited"),
            Reason::OtherFolder => write!(out, "a folder above its outputs was replaced"),
            Reason::EditedResults => write!(out, "its results were edited"),
        }
    }
}

/// The first of these changes, and the number of the others.
pub(crate) fn listed(changes: &[String]) -> String {
    match changes.split_at_checked(NAMED_CHANGES_MAX) {
        Some((first, rest @ [_, ..])) => format!("{}, and {} more", first.join(", "), rest.len()),
        Some(_) | None => changes.join(", "),
    }
}
