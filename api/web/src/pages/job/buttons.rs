//! The buttons and dialogs of the [actions](super::actions) that fit the state of a job.

use api_types::jobs::{Job, JobState, ReasonCode};
use api_types::projects::{Project, QueueList};
use api_types::users::Role;
use maud::{Markup, html};
use notation::format;
use notation::outcome::{count_tasks, has_failed};

use crate::session::Session;
use crate::ui::{self, field};

pub(super) async fn buttons(session: &Session, job: &Job) -> Markup {
    let kept = job.lineage.as_ref().and_then(|own| own.kept.as_ref());
    let holder = kept
        .and_then(|kept| kept.keeper.as_ref())
        .unwrap_or(&job.owner);
    let holds = job.task.is_none() && (holder == session.name() || session.has_role(Role::Admin));
    let results = html! { @if holds { (super::results::access::dialogs(session, job).await) } };
    if job.is_for_guest() {
        return results;
    }
    let has = |wanted: JobState| count_tasks(job, |state| state == wanted) > 0;
    let can_change = !job.state.is_finished() && may_change(session, job).await;
    let is_whole = job.task.is_none();
    let is_placed = has(JobState::Starting) || has(JobState::Running) || has(JobState::Suspended);
    let is_held = job.state == JobState::Held || has(JobState::Held);
    // A suspended array holds its pending tasks.
    let is_suspended = has(JobState::Suspended)
        || job.state == JobState::Suspended
        || (is_whole && !is_held && job.reason_code == Some(ReasonCode::Held));
    let has_app = job.owner == session.name()
        && job.full_request().is_some_and(|spec| {
            spec.web_port.is_some() && (job.array.is_none() || spec.program_task().is_some())
        });
    html! {
        @if can_change {
            @if has_app { a #open-app .button.primary href=(address(job, "app")) { "Open" } }
            @if is_whole && is_held { (button(job, "release", "Release")) }
            @else if is_whole && has(JobState::Pending) { (button(job, "hold", "Hold")) }
            @if is_suspended { (button(job, "resume", "Resume")) }
            @if has(JobState::Running) { (button(job, "suspend", "Suspend")) }
            @if is_whole && is_placed && job.time_limit_seconds.is_some() { (extend(job)) }
            @if is_whole { (edit(job, &queues(session, job, is_placed).await)) }
            @if is_placed { (requeue(job)) }
            @if has(JobState::Unknown) && session.has_role(Role::Operator) { (mark_lost(job)) }
            (cancel(job))
        }
        @if job.state.is_finished() || count_tasks(job, has_failed) > 0 { (rerun(session, job)) }
        @if job.state.is_finished() && job.owner == session.name() {
            a #correct .button href={ "/jobs/" (job.id) "/correct" } { "Correct and run again" }
        }
        (results)
        a #copy-job .button href={ "/submit?from=" (job.reference()) } { "Copy to new job" }
    }
}

/// Members of a project may see each other's jobs, but only its managers change them.
async fn may_change(session: &Session, job: &Job) -> bool {
    if job.owner == session.name() || session.has_role(Role::Operator) {
        return true;
    }
    let project = session.api.get(&["projects", &job.project]);
    let project = project.json::<Project>().await;
    project.is_ok_and(|project| project.managers.iter().any(|name| name == session.name()))
}

/// The queues that the job can move to.
async fn queues(session: &Session, job: &Job, is_placed: bool) -> Vec<String> {
    if is_placed {
        return Vec::new();
    }
    let queues = session.api.get(&["queues"]).json::<QueueList>().await;
    let queues = queues.into_iter().flat_map(|queues| queues.items);
    let names = queues.map(|queue| queue.name);
    names.filter(|name| *name != job.queue).collect()
}

fn address(job: &Job, action: &str) -> String {
    format!("/jobs/{}/{action}", job.reference())
}

fn command(job: &Job, verb: &[&str], options: &[&str]) -> Markup {
    let id = job.reference().to_string();
    ui::copyable(&ui::command_line([verb, &[&id], options].concat()))
}

fn button(job: &Job, action: &str, label: &str) -> Markup {
    let line = format!("goctl {action} {}", job.reference());
    let button = html! { button title=(line) { (label) } };
    let form = ui::post(&address(job, action), button);
    html! { div .job-action id={ (action) "-action" } { (form) } }
}

/// The ID keeps a live update from mixing the fields of different dialogs.
fn dialog(job: &Job, action: &str, label: &str, content: &Markup) -> Markup {
    let kind = if job.task.is_some() { "task" } else { "job" };
    let heading = format!("{label}: {kind} {}", job.reference());
    html! { div id={ (action) "-action" } { (ui::dialog(action, label, &heading, content)) } }
}

fn cancel(job: &Job) -> Markup {
    let fields = html! {
        p { "This stops it, or keeps it from starting. Its logs and files are kept." }
        (field::text("Reason", "reason").placeholder("optional"))
    };
    let label = job.task.map_or("Cancel job", |_| "Cancel task");
    let content = html! {
        (ui::destructive_form(&address(job, "cancel"), label, fields))
        (command(job, &["cancel"], &[]))
    };
    dialog(job, "cancel", "Cancel", &content)
}

fn requeue(job: &Job) -> Markup {
    let text = html! { p { "This stops it and puts it back into the queue, to start over." } };
    let content = html! {
        (ui::destructive_form(&address(job, "requeue"), "Stop and requeue", text))
        (command(job, &["requeue"], &[]))
    };
    dialog(job, "requeue", "Requeue", &content)
}

fn mark_lost(job: &Job) -> Markup {
    let text = html! {
        p {
            "The job is requeued if it allows that, and fails otherwise. Do this only if it "
            "certainly no longer runs on the node that is down, or it may run twice."
        }
    };
    let content = html! {
        (ui::destructive_form(&address(job, "mark-lost"), "Mark as lost", text))
        (command(job, &["admin", "job", "mark-lost"], &[]))
    };
    dialog(job, "mark-lost", "Mark lost", &content)
}

fn extend(job: &Job) -> Markup {
    const SUGGESTED_SECONDS: u64 = 3_600;
    let limit = job.time_limit_seconds.unwrap_or(0);
    let fields = html! {
        p { "The time limit is " (format::span(limit)) "." }
        (field::text("Add", "time").value(format::span(SUGGESTED_SECONDS)).required()
            .hint("For example 30m, 2h or 1d."))
    };
    let total = format::span(limit.saturating_add(SUGGESTED_SECONDS));
    let content = html! {
        (ui::form(&address(job, "extend"), "Add time", fields))
        (command(job, &["update"], &["--time", &total]))
    };
    dialog(job, "extend", "Extend", &content)
}

fn edit(job: &Job, queues: &[String]) -> Markup {
    // Only changed fields are applied: an operator may have set another, and so locked it.
    let text = |label, name, value: String, hint| {
        html! {
            (field::text(label, name).value(&value).hint(hint))
            (field::hidden(&format!("old_{name}"), &value))
        }
    };
    let spec = job.full_request();
    let limit = job.time_limit_seconds.map(format::span).unwrap_or_default();
    let nice = spec.and_then(|spec| spec.nice).unwrap_or(0).to_string();
    let is_gang = spec.is_some_and(|spec| spec.nodes.is_some());
    let others = queues.iter().map(|name| (name.as_str(), name.as_str()));
    let fields = html! {
        div .fields {
            (text("Time limit", "time", limit, "For example 2h or 1d."))
            (text("Nice", "nice", nice, "0 to 10000. Higher lets others go first."))
            @if let Some(array) = job.array.as_ref().filter(|_| !is_gang) {
                @let count = array.max_running.unwrap_or(0).to_string();
                (text("Tasks at once", "max_running", count, "0 for no limit."))
            }
        }
        (text("Tags", "tags", job.tags.join(", "), "Separated by commas."))
        @if !queues.is_empty() {
            @let options = [("", job.queue.as_str())].into_iter().chain(others);
            (field::select("Queue", "queue", options, ""))
        }
    };
    let content = html! {
        (ui::form(&address(job, "edit"), "Save", ui::replaceable(&fields)))
        (command(job, &["update"], &["--time", "2h"]))
    };
    dialog(job, "edit", "Edit", &content)
}

fn rerun(session: &Session, job: &Job) -> Markup {
    let only_failed = job.array.is_some() && count_tasks(job, has_failed) > 0;
    let tasks = [
        ("all", "All tasks"),
        ("failed", "Failed tasks"),
        ("failed_or_cancelled", "Failed and cancelled tasks"),
    ];
    let memory = format::size(job.memory_bytes);
    let limit = job.time_limit_seconds.map(format::span).unwrap_or_default();
    let checkpoints = job
        .lineage
        .as_ref()
        .and_then(|own| own.checkpoints.as_ref());
    let starts = [("false", "The beginning"), ("true", "The checkpoint")];
    // A form that is sent twice submits one job.
    let key = format!("web-{:x}", getrandom::u64().unwrap_or_default());
    let fields = html! {
        p { "This submits a new job with the same specification." }
        @for caveat in notation::rerun::caveats(job) {
            p .alert.warn { span .sentence { (caveat) "." } }
        }
        @if job.owner != session.name() {
            p .alert.warn { "It runs a program of " (job.owner) " with your permissions." }
        }
        @if job.array.is_some() {
            @let selected = if only_failed { "failed" } else { "all" };
            (ui::replaceable(&field::select("Tasks", "tasks", tasks, selected)))
        }
        @if checkpoints.is_some_and(|own| own.tasks > 0) && job.owner == session.name() {
            (field::select("Start from", "resume", starts, "false"))
        }
        div .fields {
            (field::text("Memory", "memory").placeholder(&memory).hint("Empty: as before."))
            (field::text("Time limit", "time").placeholder(&limit).hint("Empty: as before."))
        }
        (field::hidden("key", &key))
    };
    let content = html! {
        (ui::form(&address(job, "rerun"), "Submit", fields))
        (command(job, &["rerun"], if only_failed { &["--failed"] } else { &[] }))
    };
    let has_succeeded = notation::rerun::joint_state(job) == JobState::Succeeded;
    let dialog = dialog(job, "rerun", "Rerun", &content);
    html! { div #rerun-button .suggested[!has_succeeded] { (dialog) } }
}
