//! The page of a job or task. Its tabs are submodules, which put their content into [`frame`].

mod actions;
pub(super) mod app;
mod attempt_choice;
mod buttons;
mod changes;
mod dependencies;
mod events;
mod files;
mod lineage;
mod log;
mod markdown;
mod outdated;
mod overview;
mod results;
mod spec;
mod task_export;
mod task_table;
mod tasks;
mod terminal;
mod usage;

use std::time::Duration;

use api_types::files::results::Progress;
use api_types::jobs::{Job, JobRef, JobState};
use axum::Router;
use axum::middleware::from_fn;
use axum::routing::get;
use maud::{Markup, html};
use notation::{format, outcome};

use crate::api::path;
use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Time to wait for what a page shows from a node, but can do without.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs/{id}", get(overview::show))
        .route("/jobs/{id}/live", get(changes::follow))
        .route("/jobs/{id}/overview/live", get(changes::follow_running))
        .route("/jobs/{id}/usage", get(usage::show))
        .route("/jobs/{id}/usage/live", get(usage::follow))
        .route("/jobs/{id}/tasks", get(tasks::show))
        .route(
            "/jobs/{id}/tasks.csv",
            get(task_export::download).layer(from_fn(outdated::ask)),
        )
        .route("/jobs/{id}/dependencies", get(dependencies::show))
        .route("/jobs/{id}/events", get(events::show))
        .route("/jobs/{id}/spec", get(spec::show))
        .route("/jobs/{id}/spec.yaml", get(spec::download))
        .merge(actions::routes())
        .merge(app::routes())
        .merge(log::routes())
        .merge(files::routes())
        .merge(results::routes())
        .merge(terminal::routes())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tab {
    Overview,
    Tasks,
    Log,
    Usage,
    Files,
    Terminal,
    Dependencies,
    Events,
    Spec,
}

/// The tabs in their order, with their label and the end of their address.
const TABS: [(Tab, &str, &str); 9] = [
    (Tab::Overview, "Overview", ""),
    (Tab::Tasks, "Tasks", "/tasks"),
    (Tab::Log, "Log", "/log"),
    (Tab::Usage, "Usage", "/usage"),
    (Tab::Files, "Files", "/files"),
    (Tab::Terminal, "Terminal", "/terminal"),
    (Tab::Dependencies, "Dependencies", "/dependencies"),
    (Tab::Events, "Events", "/events"),
    (Tab::Spec, "Specification", "/spec"),
];

impl Tab {
    /// An array has no attempts of its own, and so no log, usage, files or terminal.
    fn is_offered(self, job: &Job) -> bool {
        match self {
            Tab::Usage | Tab::Terminal | Tab::Dependencies | Tab::Events | Tab::Spec
                if job.is_for_guest() =>
            {
                false
            }
            Tab::Tasks => job.array.is_some(),
            Tab::Log | Tab::Usage | Tab::Files | Tab::Terminal => job.array.is_none(),
            Tab::Overview | Tab::Dependencies | Tab::Events | Tab::Spec => true,
        }
    }
}

/// Reads the job (`12`) or task (`12_3`) of an address.
async fn load(session: &Session, id: &str) -> Result<Job> {
    session.api.get(&["jobs", id]).json().await
}

/// Puts the content of a tab below the heading, state, actions and tabs of the job.
///
/// While the job is active, the page has the stream [`changes::follow`]. A tab with a stream of its
/// own replaces it, and merges [`changes::of_job`] into that.
async fn frame(session: &Session, job: &Job, tab: Tab, body: Markup) -> Page {
    let id = job.reference();
    let offered = TABS.iter().filter(|(it, ..)| it.is_offered(job));
    let links = offered.map(|(_, label, end)| (*label, format!("/jobs/{id}{end}")));
    let current = TABS.iter().find(|(it, ..)| *it == tab);
    let current = current.map_or("", |(_, label, _)| label);
    let tabs = ui::tabs("Job", &links.collect::<Vec<_>>(), current);
    let warnings = Box::pin(lineage::warnings(session, job)).await;
    let body = html! { (tabs) (ui::live("outdated", warnings)) (body) };
    let kind = if job.task.is_some() { "Task" } else { "Job" };
    let mut title = format!("{kind} {id} · {}", job.name);
    title.extend(
        job.entry
            .as_ref()
            .map(|sample| format!(" · {}", ui::line(sample))),
    );
    let page = Page::new(title, body)
        .status(status(job, progress(session, job).await.as_ref()))
        .actions(buttons::buttons(session, job).await);
    match job.state.is_finished() {
        true if !notation::rerun::joint_state(job).is_finished() => page.stream("/live?type=job"),
        true => page,
        false => page.stream(format!("/jobs/{id}/live")),
    }
}

/// What a running job has reported, if its node responds.
async fn progress(session: &Session, job: &Job) -> Option<Progress> {
    if job.array.is_some() || !matches!(job.state, JobState::Running | JobState::Suspended) {
        return None;
    }
    let id = job.reference().to_string();
    let request = session.api.get(&["jobs", &id, "progress"]).json();
    let response = tokio::time::timeout(NODE_TIMEOUT, request).await;
    let progress: Progress = response.ok()?.ok()?;
    progress.fraction.is_some().then_some(progress)
}

fn status(job: &Job, progress: Option<&Progress>) -> Markup {
    html! {
        (ui::job_state(notation::rerun::joint_state(job)))
        @if let Some(time) = ui::run_time(job) {
            span .muted.run-time {
                (time)
                @if let Some(limit) = job.time_limit_seconds.filter(|_| job.array.is_none()) {
                    " (limit " (format::span(limit)) ")"
                }
            }
        }
        @if let Some(progress) = progress {
            @let percent = outcome::percent(progress);
            (ui::meter("Progress", percent as f64, 100.0, &format!("{percent}% done")))
            span .muted.clip { (progress.text) }
        }
        @if let Some(array) = job.array.as_ref().filter(|_| !job.state.is_finished()) {
            @let done = outcome::count_tasks(job, JobState::is_finished);
            @let text = format!("{done} of {} tasks finished", array.count);
            (ui::meter("Progress", done as f64, array.count as f64, &text))
        }
        @if job.task.is_some() {
            a href={ "/jobs/" (job.id) "/tasks" } { "All tasks" }
        }
    }
}

fn job_link(id: impl Into<JobRef>) -> Markup {
    let id = id.into();
    html! { a href={ "/jobs/" (id) } { (id) } }
}

fn node_link(name: &str) -> Markup {
    html! { a href=(path(&["nodes", name])) { (name) } }
}
