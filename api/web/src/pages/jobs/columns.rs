//! The columns of the job list.

use api_types::jobs::{Job, JobState, ReasonCode};
use maud::{Markup, html};
use notation::{format, outcome, rerun};

use crate::error::with_code;
use crate::ui::{self, Tone};

pub(super) struct Column {
    /// The name in the address.
    pub(super) name: &'static str,
    /// The heading, as [`ui::table`] takes it.
    pub(super) heading: &'static str,
    pub(super) cell: fn(&Job) -> Markup,
}

const fn column(name: &'static str, heading: &'static str, cell: fn(&Job) -> Markup) -> Column {
    Column {
        name,
        heading,
        cell,
    }
}

impl Column {
    pub(super) fn label(&self) -> &'static str {
        self.heading.trim_start_matches('#')
    }
}

pub(super) static ALL: [Column; 16] = [
    column("name", "Name", name),
    column("state", "State", state),
    column("owner", "Owner", |job| text(&job.owner)),
    column("project", "Project", |job| text(&job.project)),
    column("queue", "Queue", |job| text(&job.queue)),
    column("cpu", "#CPUs", |job| number(&format::cpus(job.cpu))),
    column("mem", "#Memory", |job| {
        number(&format::size(job.memory_bytes))
    }),
    column("gpus", "#GPUs", |job| number(&format::or_empty(job.gpus))),
    column("time", "#Run time", run_time),
    column("submitted", "#Submitted", |job| {
        html! { td .number { (ui::ago(&job.submitted_at)) } }
    }),
    column("finished", "#Finished", |job| {
        html! { td .number { @if let Some(at) = &job.finished_at { (ui::ago(at)) } } }
    }),
    column("node", "Node", |job| {
        text(job.node.as_deref().unwrap_or_default())
    }),
    column("image", "Image", |job| text(&job.image)),
    column("tags", "Tags", |job| text(&job.tags.join(", "))),
    column("result", "Result", |job| {
        text(&format::or_empty(job.result.as_ref()))
    }),
    column("details", "Details", |job| {
        let details = ui::line(&details(job));
        let title = (!details.is_empty()).then_some(&details);
        html! { td .clip.muted title=[title] { (with_code(&details)) } }
    }),
];

/// The columns of an address that names none.
pub(super) const DEFAULT: [&str; 7] = [
    "name",
    "state",
    "cpu",
    "mem",
    "time",
    "submitted",
    "details",
];

fn text(text: &str) -> Markup {
    html! { td .clip { (ui::line(text)) } }
}

fn number(text: &str) -> Markup {
    html! { td .number { (text) } }
}

fn name(job: &Job) -> Markup {
    html! {
        td .clip {
            @if !job.name.trim().is_empty() {
                a href={ "/jobs/" (job.id) } { (ui::line(&job.name)) }
            }
        }
    }
}

fn state(job: &Job) -> Markup {
    let is_refused = job.reason_code == Some(ReasonCode::Unsatisfiable);
    html! {
        td {
            @if is_refused && job.state == JobState::Pending {
                (ui::badge(Tone::Bad, "pending, cannot start"))
            } @else {
                (ui::job_state(rerun::joint_state(job)))
            }
        }
    }
}

/// The reason to wait, with the jobs of a dependency in place of its syntax.
fn reason(job: &Job) -> Option<String> {
    if job.reason_code != Some(ReasonCode::Dependency) || job.parents.is_empty() {
        return job.reason.clone();
    }
    let ids = Vec::from_iter(job.parents.iter().map(u64::to_string));
    let noun = if ids.len() == 1 { "job" } else { "jobs" };
    Some(format!("depends on {noun} {}", ui::resources::names(&ids)))
}

fn run_time(job: &Job) -> Markup {
    html! { td .number { (ui::run_time(job).unwrap_or_default()) } }
}

/// Why a job waits, where it runs, or why it has failed.
pub(crate) fn details(job: &Job) -> String {
    if let Some(counts) = job.lineage.as_ref().and_then(|own| own.counts)
        && job.state.is_finished()
    {
        return rerun::describe_counts(job, counts);
    }
    let is_running = job.state == JobState::Running;
    let exit = outcome::describe_exit(job.state, job.exit_code, job.signal, job.oom_killed);
    let cancel = job.cancel.as_ref().map(|cancel| cancel.reason.clone());
    let node = job.node.as_ref().filter(|_| !job.state.is_finished());
    let parts = [
        outcome::task_counts(job, |_| String::new()).map(|counts| counts.replace('_', " ")),
        node.map(|node| format!("on {node}")),
        reason(job).filter(|_| !is_running),
        exit.filter(|_| job.state != JobState::Cancelled),
        cancel.filter(|reason| !reason.is_empty()),
        job.message.clone(),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join("; ")
}
