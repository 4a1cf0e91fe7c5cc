//! What is shown beside the form: when the job would start, and the same job for `goctl`.

use api_types::jobs::JobState;
use api_types::jobs::request::JobRequest;
use api_types::projects::QuotaStatus;
use api_types::scheduling::why::Explanation;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::format;
use notation::job::{directive, file, write};

use super::draft::{Draft, Mode};
use crate::error::{Result, with_code};
use crate::session::Session;
use crate::ui::{self, Tone};

/// Codes of the nodes that could run the job, now or later.
const FITTING: [&str; 4] = ["free", "busy", "planned", "reserved"];
/// Size of the text that is shown for `goctl`, in bytes.
const EQUIVALENT_BYTES_MAX: usize = 64 << 10;

/// Whether there is nothing to check yet.
pub(super) fn is_blank(job: &JobRequest) -> bool {
    job.image.is_none() && job.script.is_none() && job.argv.is_empty() && job.terminal.is_none()
}

/// Asks the cluster whether it would accept the job, and when it would start.
pub(super) async fn verdict(session: &Session, draft: &Draft, job: &JobRequest) -> Result<Markup> {
    if is_blank(job) {
        return Ok(html! { p .muted { "Choose an image and write a script." } });
    }
    let checked = session.api.post(&["jobs:check"]).body(job).json().await;
    let checked: Explanation = checked.map_err(|error| draft.name_fields(error))?;
    let parts = [
        nodes(&checked),
        Some(start(&checked)),
        hours(session, job).await,
    ];
    let line = parts.into_iter().flatten().collect::<Vec<_>>().join(", ");
    let tone = match (&checked.start, checked.blockers.is_empty()) {
        (Some(_), true) => Tone::Good,
        (_, _) => Tone::Warn,
    };
    Ok(html! {
        p .alert.(tone.class()) { span .sentence { (line) "." } }
        @if let Some(selection) = notation::rerun::rows::describe_selection(job) {
            p .alert.warn { span .sentence { (with_code(&selection)) "." } }
        }
        @for warning in &checked.warnings { p .alert.warn { span .sentence { (warning) "." } } }
        @for blocker in &checked.blockers { p .sentence { (with_code(&blocker.reason)) } }
        @for warning in ignored_lines(draft, job) { p .sentence { (warning) } }
        @if job.script.is_none() && job.argv.is_empty() && job.terminal.is_none() {
            p { "There is no script, so the default command of the image runs." }
        }
    })
}

/// Warnings about the lines of the script that look like options and have no effect.
pub(super) fn ignored_lines(draft: &Draft, job: &JobRequest) -> Vec<String> {
    if draft.mode() == Mode::File {
        return Vec::new();
    }
    let script = job.script.as_deref().unwrap_or_default();
    let ignored = directive::foreign_line(script);
    Vec::from_iter(ignored.map(|(line, what)| format!("line {line} of the script: {what}")))
}

fn nodes(checked: &Explanation) -> Option<String> {
    let all: u64 = checked.nodes.iter().map(|nodes| nodes.count).sum();
    let fitting = checked
        .nodes
        .iter()
        .filter(|it| FITTING.contains(&&*it.code));
    let fitting: u64 = fitting.map(|nodes| nodes.count).sum();
    let noun = if all == 1 { "node" } else { "nodes" };
    (all > 0).then(|| format!("fits {fitting} of {all} {noun}"))
}

fn start(checked: &Explanation) -> String {
    if checked.state == JobState::DependencyFailed {
        return "would not run: its dependency has failed".into();
    }
    let expected = checked.start.as_ref().map(|start| &*start.expected);
    let wait =
        expected.and_then(|at| format::seconds_between(&checked.time, Some(at), Timestamp::now()));
    match wait {
        None => "start unknown".into(),
        Some(0..30) => "starts about now".into(),
        Some(seconds) => format!("starts in about {}", format::span((seconds + 30) / 60 * 60)),
    }
}

/// What is left of the quota of the user or of the project, whichever is less.
async fn hours(session: &Session, job: &JobRequest) -> Option<String> {
    let project = job.project.as_deref().unwrap_or(session.me.user.project());
    let mut quotas = Vec::new();
    for (kind, name) in [("users", session.name()), ("projects", project)] {
        let status = session.api.get(&[kind, name, "quota"]).json().await;
        if let Ok(QuotaStatus { quota, used, .. }) = status
            && let Some(total) = quota.core_hours
        {
            let left = (total - used.core_hours - used.reserved_core_hours).max(0.0);
            quotas.push((left, total, kind == "projects"));
        }
    }
    let (left, total, is_project) = quotas.into_iter().min_by(|a, b| a.0.total_cmp(&b.0))?;
    let owner = is_project.then(|| format!(" in project {project}"));
    let (left, total) = (format::hours(left), format::hours(total));
    Some(format!(
        "{left} of {total} core-hours left{}",
        owner.unwrap_or_default()
    ))
}

/// The `goctl` command that submits the same job, with the script or job file that it reads.
pub(super) fn equivalent(job: Option<&JobRequest>) -> Markup {
    let Some(job) = job.filter(|job| !is_blank(job)) else {
        return html! { p .muted { "A valid job appears here as a script with its options." } };
    };
    let (args, content) = for_goctl(job);
    if args.len() + content.as_ref().map_or(0, String::len) > EQUIVALENT_BYTES_MAX {
        return html! { p .muted { "The job is too large to show. See the tab Job file." } };
    }
    html! {
        @if let Some(content) = content { (ui::copyable(&content)) }
        div .commands { (ui::copyable(&format!("goctl submit {args}"))) }
    }
}

/// The arguments of `goctl submit`, and the content of the file that they name.
fn for_goctl(job: &JobRequest) -> (String, Option<String>) {
    let args = write::join(&job.args);
    let is_plain = job.args.iter().all(|arg| write::is_plain(arg));
    let script = job.script.as_ref().and_then(|_| write::script(job));
    if let Some(script) = script.filter(|_| is_plain) {
        // The name of a file would become that of a job without one.
        let line = match job.name {
            Some(_) => format!("job.sh {args}"),
            None => format!("- {args}").trim_end().to_owned() + " < job.sh",
        };
        return (line.trim_end().into(), Some(script));
    }
    if let Some(line) = write::command_line(job) {
        return (line, None);
    }
    let (format, text) = file::write(job);
    let mut line = format!("job.{}", format.extension());
    if job.script.as_deref().is_some_and(directive::has_options) {
        line.insert_str(0, "--no-directives ");
    }
    (line, Some(text))
}
