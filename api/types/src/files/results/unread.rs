//! Tasks that cannot be ranked or filtered, because their node could not read all of their result,
//! or because they have not finished.

use primitives::UNREAD_NAME;

use crate::jobs::{Job, JobState};

/// Tasks that a message names.
const NAMED_TASKS_MAX: usize = 5;

/// Collects such tasks for a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnreadResults {
    count: usize,
    named: Vec<String>,
    /// The message of the first task.
    cause: Option<String>,
}

/// The warning about a ranking in which this many tasks have not finished.
pub fn unfinished_warning(tasks: usize) -> Option<String> {
    (tasks > 0).then(|| format!("this ranking may change (unfinished tasks: {tasks})"))
}

/// True if a task has succeeded, and a value that its result lacks may still be in its file.
pub(super) fn is_incomplete(task: &Job) -> bool {
    let marker = task.result.as_ref().and_then(|all| all.get(UNREAD_NAME));
    task.state == JobState::Succeeded && marker.is_some()
}

impl UnreadResults {
    /// Adds a task.
    pub fn add(&mut self, task: &Job) {
        if self.count == 0 {
            self.cause.clone_from(&task.message);
        }
        self.count += 1;
        if self.named.len() < NAMED_TASKS_MAX {
            self.named.push(task.reference().to_string());
        }
    }

    /// Names the tasks and the cause; `None` if there are none. It can have control characters.
    pub fn message(&self) -> Option<String> {
        let first = self.named.first()?;
        let mut tasks = self.named.join(", ");
        if self.count > self.named.len() {
            tasks += &format!(" and {} more", self.count - self.named.len());
        }
        let cause = match &self.cause {
            Some(cause) if self.count == 1 => format!(" ({cause})"),
            Some(cause) => format!(" ({first}: {cause})"),
            None => String::new(),
        };
        Some(format!(
            "cannot compare {tasks}, whose result could not be read completely{cause}"
        ))
    }
}
