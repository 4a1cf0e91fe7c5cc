//! The choice of a task and an attempt, for the tabs that show what one attempt has on its node.

use api_types::jobs::{Attempt, Job};
use maud::{Markup, html};

use crate::error::{Error, Result};
use crate::form::Redirect;
use crate::ui::field;

/// Attempts that are offered: the last ones.
const ATTEMPTS_MAX: usize = 20;

/// The attempt with this number, or the last one. `None` if the job has none yet.
pub(super) fn find(job: &Job, number: Option<u32>) -> Result<Option<&Attempt>> {
    let Some(number) = number.filter(|_| !job.attempts.is_empty()) else {
        return Ok(job.attempts.last());
    };
    let attempt = job.attempts.iter().find(|known| known.number == number);
    let missing = || Error::not_found(format!("job {} has no attempt {number}", job.reference()));
    attempt.map(Some).ok_or_else(missing)
}

/// A link to each attempt, if there are several. `url` returns the address for a number.
pub(super) fn attempts(job: &Job, current: u32, url: impl Fn(u32) -> String) -> Markup {
    let skipped = job.attempts.len().saturating_sub(ATTEMPTS_MAX);
    html! {
        @if job.attempts.len() > 1 {
            nav .segments.attempts aria-label="Attempt" {
                @for attempt in job.attempts.iter().skip(skipped) {
                    a .button href=(url(attempt.number)) title=(attempt.state.as_str())
                        aria-current=[(attempt.number == current).then_some("true")] {
                        "Attempt " (attempt.number)
                    }
                }
            }
        }
    }
}

/// A form that leads to the same tab of another task. Empty unless the job is a task.
pub(super) fn task_form(job: &Job, tab: &str) -> Markup {
    html! {
        @if job.task.is_some() {
            form .row action={ "/jobs/" (job.id) "/" (tab) } {
                label .row {
                    "Task"
                    input .task-index type="number" name="task" min="0" value=[job.task] required;
                }
                button { "Show" }
            }
        }
    }
}

/// The response to a [`task_form`].
pub(super) fn go_to_task(job: &str, index: u32, tab: &str) -> Redirect {
    Redirect::to(crate::api::path(&["jobs", &format!("{job}_{index}"), tab]))
}

/// The response for a whole array, which has no attempts of its own.
pub(super) fn go_to_tasks(job: &Job) -> Redirect {
    let redirect = Redirect::to(format!("/jobs/{}/tasks", job.id));
    redirect.notice("This job is an array. Choose one of its tasks.")
}

/// The fields that keep a chosen attempt in a form.
pub(super) fn hidden(number: Option<u32>) -> Markup {
    html! { @if let Some(number) = number { (field::hidden("attempt", &number.to_string())) } }
}

/// A `goctl` command with the option for a chosen attempt.
pub(super) fn command(args: &[&str], number: Option<u32>) -> Vec<String> {
    let option = number.map(|number| ["--attempt".into(), number.to_string()]);
    let args = args.iter().map(ToString::to_string);
    args.chain(option.into_iter().flatten()).collect()
}
