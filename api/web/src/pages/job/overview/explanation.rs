//! Says why a job waits, or how it has ended and what to do about it.

use api_types::jobs::diagnosis::Diagnosis;
use api_types::jobs::{Job, JobState};
use api_types::scheduling::why::{Explanation, StartEstimate};
use maud::{Markup, html};
use notation::efficiency::efficiency_of;
use notation::outcome::{self, count_tasks, has_failed};
use notation::{format, why};

use crate::error::with_code;
use crate::session::Session;
use crate::ui::{self, Tone};

/// What the user should know first.
pub(super) fn notices(job: &Job) -> Markup {
    let cancel = job.cancel.as_ref().map(|cancel| {
        html! {
            p {
                "Cancelled by " (cancel.by.as_deref().unwrap_or("the scheduler"))
                @if cancel.reason.is_empty() { "." } @else { ": " (cancel.reason) }
            }
        }
    });
    // `why` shows the reason of a pending job.
    let reason = job.reason.as_ref().filter(|_| !is_waiting(job));
    let resource = if job.gpus.is_some() { "GPUs" } else { "CPUs" };
    html! {
        @if job.state.is_finished() {
            div #outcome .alert.(Tone::of(job.state).class()) {
                p { strong { (headline(job)) } }
                @if let Some(cancel) = cancel { (cancel) }
                @if let Some(advice) = advice(job) { p { (advice) } }
            }
        } @else {
            @if let Some(cancel) = cancel { div .alert.neutral { (cancel) } }
            @for text in reason.into_iter().chain(&job.message) {
                div .alert.warn { p .sentence { (text) } }
            }
            @if let Some(since) = &job.idle_since {
                div .alert.warn {
                    p { "It has not used its " (resource) " for " (ui::elapsed(since, None)) "." }
                }
            }
        }
        @for failure in &job.delivery_failures {
            p .alert.warn {
                "The last notification to " (failure.recipient)
                @if failure.dropped { " was dropped: " } @else { " is being retried: " }
                (failure.reason)
            }
        }
    }
}

fn headline(job: &Job) -> String {
    let failed = count_tasks(job, has_failed);
    match &job.array {
        Some(array) if failed > 0 && job.state != JobState::DependencyFailed => {
            let [failed, all] = [failed, array.count].map(format::grouped);
            format!("{failed} of {all} tasks failed")
        }
        Some(_) if job.state == JobState::Succeeded => "All tasks succeeded".into(),
        _ => format!("It {}", outcome::cause(job)),
    }
}

/// What to do about a failure.
fn advice(job: &Job) -> Option<Markup> {
    let tab = |end, text| html! { a href={ "/jobs/" (job.reference()) "/" (end) } { (text) } };
    if job.array.is_some() && job.state != JobState::DependencyFailed {
        return None;
    }
    let suggested = efficiency_of(job).map(|used| used.suggested);
    let raise = |what, option| {
        let mut suggested = suggested.iter().flatten();
        html! {
            "Rerun it with " (what)
            @if let Some(new) = suggested.find(|it| it.starts_with(option)) {
                ", for example " code { (new) }
            }
            "."
        }
    };
    let text = match job.state {
        JobState::OutOfMemory => {
            let limit = format::size(job.memory_bytes);
            return Some(html! { "It needed more than " (limit) ". " (raise("more", "--mem")) });
        }
        JobState::TimedOut => return Some(raise("more time", "--time")),
        JobState::DependencyFailed => {
            return Some(html! { "See its " (tab("dependencies", "dependencies")) "." });
        }
        JobState::ImagePullFailed => "Check the name and the tag of the image.",
        JobState::StartFailed => "Check that the program is in the image, and can be executed.",
        JobState::SystemError | JobState::NodeFailed | JobState::Preempted => {
            "The job is not at fault. Rerun it."
        }
        JobState::QuotaExceeded => "Request less, or ask for a larger quota.",
        JobState::OutputLimitExceeded => "Print less, or write to a file.",
        JobState::DiskLimitExceeded => "Write large files to a volume, or raise the disk limit.",
        JobState::InputFailed => "Check that the input exists, and that you may read it.",
        JobState::OutputFailed => "Check that the output exists, and that you may write it there.",
        _ => return None,
    };
    Some(html! { (text) })
}

/// What distinguishes a failure from successes.
pub(super) async fn diagnosis(session: &Session, job: &Job) -> Markup {
    // The page of a running array is rendered again for every change.
    if !job.state.is_finished() || count_tasks(job, has_failed) == 0 {
        return html! {};
    }
    let id = job.reference().to_string();
    let found: Diagnosis = session
        .api
        .get(&["jobs", &id, "diagnosis"])
        .json()
        .await
        .unwrap_or_default();
    if found == Diagnosis::default() {
        return html! {};
    }
    let content = html! {
        @if found.suspects.is_empty() {
            p .sentence { (why::NO_SUSPECT) }
        } @else {
            ol { @for clue in &found.suspects { li { (clue.message) } } }
        }
        @if let Some(success) = found.last_success {
            p {
                "Compared with " a href={ "/jobs/" (success) } { "job " (success) }
                ", the last similar one that succeeded."
            }
        }
        @for clue in &found.differences { p .muted { "Also differs: " (clue.message) } }
    };
    ui::card("What may explain it", content)
}

fn is_waiting(job: &Job) -> bool {
    count_tasks(job, |it| matches!(it, JobState::Pending | JobState::Held)) > 0
}

/// The unfinished job that builds the environment of a pending one.
pub(in crate::pages::job) async fn running_build(session: &Session, job: &Job) -> Option<Job> {
    let id = job
        .environment_build
        .filter(|id| *id != job.id && job.state == JobState::Pending)?;
    let build = crate::pages::job::load(session, &id.to_string())
        .await
        .ok()?;
    (!build.state.is_finished()).then_some(build)
}

/// Why the job waits, and when it is expected to start.
pub(in crate::pages::job) async fn why(session: &Session, job: &Job) -> Markup {
    if !is_waiting(job) {
        return html! {};
    }
    if let Some(build) = running_build(session, job).await {
        return ui::card(
            "Why it waits",
            html! {
                p {
                    "Its packages are being installed, which usually takes minutes. "
                    a href={ "/jobs/" (build.id) } { "Job " (build.id) } " shows the progress."
                }
            },
        );
    }
    let id = job.reference().to_string();
    let call = session.api.get(&["jobs", &id, "why"]);
    let content = match call.json::<Explanation>().await {
        Ok(explanation) if !explanation.pending => return html! {},
        Ok(explanation) => explain(session, job, &explanation),
        Err(error) => html! {
            @if let Some(reason) = &job.reason { p .sentence { (with_code(reason)) } }
            p .muted { "No estimate of the start: " (error.0.detail) }
        },
    };
    let heading = match job.array {
        Some(_) => "Why its next task waits",
        None => "Why it waits",
    };
    let command = ui::copyable(&ui::command_line(["why", &id]));
    ui::card(heading, html! { (content) (command) })
}

fn explain(session: &Session, job: &Job, explanation: &Explanation) -> Markup {
    let start = match (&explanation.start, &explanation.start_unknown) {
        (Some(start), _) => estimate(session, start, &explanation.time),
        (None, Some(reason)) => html! { "unknown: " (reason) },
        (None, None) => html! {},
    };
    let nodes = html! { @for it in &explanation.nodes { div { (it.count) ": " (it.message) } } };
    html! {
        @for blocker in &explanation.blockers { p .sentence { (with_code(&blocker.reason)) } }
        @if explanation.blockers.is_empty() { p { "It is about to start." } }
        div .wide-facts {
            (ui::facts([
                ("Expected start", start),
                ("Place in the queue", html! { (format::or_empty(explanation.position)) }),
                ("Nodes", nodes),
            ]))
        }
        @if let Some(suggestion) = &explanation.suggestion {
            p .sentence { (with_code(&why::advice(suggestion, Some(job.id)))) }
        }
        @if explanation.is_fallback { p .sentence.muted { (why::FALLBACK) } }
    }
}

fn estimate(session: &Session, start: &StartEstimate, now: &str) -> Markup {
    let time = |at: &str| match format::seconds_between(now, Some(at), jiff::Timestamp::now()) {
        Some(0) => html! { "now" },
        _ => ui::time(at, &session.zone),
    };
    html! {
        (time(&start.expected))
        @if start.latest.as_ref() != Some(&start.earliest) {
            div .muted { "earliest " (time(&start.earliest)) }
            @if let Some(latest) = &start.latest { div .muted { "latest " (time(latest)) } }
        }
    }
}
