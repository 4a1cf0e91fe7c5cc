//! What a job runs, what it has printed, and what it uses at the moment.

use api_types::jobs::usage_series::UsageSeries;
use api_types::jobs::{Job, JobState};
use maud::{Markup, html};
use notation::format;
use notation::outcome::has_failed;
use tokio::time::timeout;

use crate::pages::job::changes::load_brief;
use crate::pages::job::log::{self, Stream};
use crate::pages::job::{NODE_TIMEOUT, job_link, task_table};
use crate::session::Session;
use crate::ui::{self, resources};

/// Lines of a log: of a failed job, and of any other.
const FAILURE_LINES_MAX: usize = 20;
const LOG_LINES_MAX: usize = 8;
/// The beginning of a script or command that is shown.
const COMMAND_LINES_MAX: usize = 4;
const COMMAND_CHARS_MAX: usize = 300;

/// The cause of a failure, or else the command, the usage and the end of the logs.
pub(super) async fn cards(session: &Session, job: &Job) -> Markup {
    let cause = if let Some(build) = failed_build(session, job).await {
        html! {
            p .alert.bad { span { "Job " (job_link(build.id)) " has not built its environment." } }
            (logs(session, &build).await)
        }
    } else if job.array.is_some() {
        task_table::failures(session, job).await
    } else if has_failed(job.state) {
        logs(session, job).await
    } else {
        let (usage, logs) = tokio::join!(usage(session, job), logs(session, job));
        return html! { div .columns { (command(job)) (usage) } (logs) };
    };
    html! { (cause) (command(job)) }
}

async fn failed_build(session: &Session, job: &Job) -> Option<Job> {
    let id = job
        .environment_build
        .filter(|_| job.state == JobState::DependencyFailed)?;
    let build = load_brief(session, &id.to_string()).await.ok()?;
    (build.state.is_finished() && build.state != JobState::Succeeded).then_some(build)
}

async fn logs(session: &Session, job: &Job) -> Markup {
    let Some(attempt) = job.attempts.last().filter(|last| last.started_at.is_some()) else {
        return html! {};
    };
    let is_failure = has_failed(job.state);
    let lines = if is_failure {
        FAILURE_LINES_MAX
    } else {
        LOG_LINES_MAX
    };
    let tail = |stream| Box::pin(log::tail(session, job, attempt.number, stream, lines));
    let both = async { tokio::try_join!(tail(Stream::Stdout), tail(Stream::Stderr)) };
    let note = |text: &str| ui::card("Output", html! { p .muted { (text) } });
    let (output, errors) = match timeout(NODE_TIMEOUT, both).await {
        Ok(Ok(tails)) => tails,
        Ok(Err(error)) => return note(&format!("Not available: {}", error.0.detail)),
        Err(_) => return note("Not available: the node does not respond."),
    };
    if output.is_empty() && errors.is_empty() {
        return note("The job has printed nothing.");
    }
    let mut streams = [
        ("Output", "stdout", output),
        ("Error output", "stderr", errors),
    ];
    if is_failure {
        streams.reverse();
    }
    html! {
        @for (heading, stream, text) in streams.iter().filter(|(.., text)| !text.is_empty()) {
            section .card {
                div .row.spread {
                    h2 { (heading) }
                    a href={ "/jobs/" (job.reference()) "/log?stream=" (stream) } { "Show all" }
                }
                div .tail tabindex="0" role="group" aria-label={ "End of " (stream) } {
                    pre { (text) }
                }
            }
        }
    }
}

fn command(job: &Job) -> Markup {
    let Some(request) = job.full_request() else {
        return html! {};
    };
    let text = match &request.script {
        Some(script) => script.clone(),
        None => format::shell_line(&request.argv),
    };
    let mut lines = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let first = Vec::from_iter(lines.by_ref().take(COMMAND_LINES_MAX)).join("\n");
    let more = if lines.next().is_some() { " …" } else { "" };
    html! {
        section .card {
            div .row.spread {
                h2 { "Command" }
                a href={ "/jobs/" (job.reference()) "/spec" } { "Show all" }
            }
            @if text.is_empty() { p .muted { "The default command or the shell of the image." } }
            @else { pre { (ui::clip(&(first + more), COMMAND_CHARS_MAX)) } }
            @if !request.args.is_empty() {
                p { "Arguments: " code { (ui::line(&format::shell_line(&request.args))) } }
            }
        }
    }
}

async fn usage(session: &Session, job: &Job) -> Markup {
    if job.state != JobState::Running {
        return html! {};
    }
    let call = session
        .api
        .get(&["jobs", &job.reference().to_string(), "usage", "series"]);
    let Ok(Ok(series)) = timeout(NODE_TIMEOUT, call.json::<UsageSeries>()).await else {
        return html! {};
    };
    let content = html! {
        @if let Some(point) = series.items.last() {
            dl .amounts {
                dt { "CPUs" } dd { (resources::cpus(point.cpu, job.cpu)) }
                dt { "Memory" } dd { (resources::memory(point.memory_bytes, job.memory_bytes)) }
                @if let Some(percent) = point.gpu_percent {
                    dt { "GPUs" }
                    dd { (ui::meter("GPUs", percent, 100.0, &notation::usage::percent(percent))) }
                }
            }
        } @else {
            p .muted { "Waiting for the first values." }
        }
    };
    ui::card("In use", content)
}
