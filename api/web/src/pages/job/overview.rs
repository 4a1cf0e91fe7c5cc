//! The tab *Overview*: where a job is, what it has requested and used, and what it has produced.

mod attachments;
pub(super) mod explanation;
mod output;

use api_types::cluster::ClusterInfo;
use api_types::files::results::Summary;
use api_types::jobs::{Attempt, Job, JobState};
use axum::extract::Path;
use maud::{Markup, html};
use notation::efficiency::efficiency_of;
use notation::kept::describe_in_words;
use notation::life::Life;
use notation::{format, outcome};
use serde_json::Value;

use super::{NODE_TIMEOUT, Tab, frame, load, markdown, node_link, tasks};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Run time from which the average of used CPUs is shown, in seconds.
const MEASURED_SECONDS_MIN: u64 = 2;

/// The latest attempts that are listed.
const ATTEMPTS_MAX: usize = 50;
/// Characters of the entry of a task, and of the nodes of a gang.
const FACT_CHARS_MAX: usize = 300;

pub(super) async fn show(session: Session, Path(id): Path<String>) -> Result<Page> {
    let job = load(&session, &id).await?;
    let (output, results) = tokio::join!(
        Box::pin(output::cards(&session, &job)),
        Box::pin(super::results::overview(&session, &job))
    );
    let state = notation::rerun::joint_state(&job);
    let has_failed = state != JobState::Succeeded;
    // The failures of a repaired job are no longer its outcome.
    let is_repaired = job
        .lineage
        .iter()
        .any(|own| own.repairs.is_none() && own.counts.is_some_and(|counts| counts.repaired > 0));
    let content = html! {
        @if let Some(banner) = super::lineage::banner(&job) { (banner) }
        @if state == job.state && !is_repaired { (explanation::notices(&job)) }
        (explanation::why(&session, &job).await)
        @if has_failed { (output) (results.card) } @else { (results.card) }
        @if !has_failed && state == job.state { (output) }
        @if has_failed || state == job.state {
            (Box::pin(explanation::diagnosis(&session, &job)).await)
        }
        @if job.array.is_some() { (ui::card("Tasks", tasks::states(&job))) }
        (result(&job))
        (summary(&session, &job).await)
        (efficiency(&job))
        (ui::card("Details", details(&job)))
        (attachments::card(&session, &job).await)
        (ui::card("Timeline", timeline(&session, &job)))
        (connections(&session, &job).await)
        (attempts(&session, &job))
    };
    let mut page = frame(&session, &job, Tab::Overview, ui::live("overview", content)).await;
    page.actions = html! { (results.report_button) (page.actions) };
    if job.array.is_none() && !job.state.is_finished() {
        page = page.stream(format!("/jobs/{}/overview/live", job.reference()));
    }
    Ok(page.command(["show", &job.reference().to_string()]))
}

/// The steps up to now, each with the time until the next. Earlier attempts count as waiting.
fn timeline(session: &Session, job: &Job) -> Markup {
    let is_current = |it: &&Attempt| job.state.is_finished() || !it.state.is_finished();
    let attempt = job.attempts.last().filter(is_current);
    let assigned = attempt.map(|attempt| attempt.assigned_at.as_str());
    let started = outcome::started_at(job).filter(|_| attempt.is_some() || job.array.is_some());
    let waiting = match job.attempts.len() - usize::from(attempt.is_some()) {
        0 => "waiting",
        _ => "waiting and earlier attempts",
    };
    let running = job.suspended_seconds.map_or("running".into(), |seconds| {
        format!("running, {} of it suspended", ui::duration(seconds))
    });
    let steps = [
        ("Submitted", Some(job.submitted_at.as_str()), waiting),
        ("Assigned to a node", assigned, "preparing image and inputs"),
        ("Started", started, running.as_str()),
        ("Finished", job.finished_at.as_deref(), ""),
    ];
    let reached = steps.into_iter();
    let reached = reached.filter_map(|(name, time, phase)| Some((name, time?, phase)));
    let reached: Vec<_> = reached.collect();
    html! {
        ol .timeline {
            @for (position, (name, time, phase)) in reached.iter().enumerate() {
                @let next = reached.get(position + 1).map(|(_, time, _)| *time);
                @let is_ongoing = next.is_none() && !job.state.is_finished();
                li .ongoing[is_ongoing] {
                    strong { (name) }
                    small { (ui::time(time, &session.zone)) }
                    @if next.is_some() || is_ongoing {
                        span { (ui::elapsed(time, next)) " " (phase) }
                    }
                }
            }
        }
    }
}

fn details(job: &Job) -> Markup {
    let filter = |name, value: &str| {
        let query = [(name, value)];
        html! { a href=(with_query("/jobs", &query)) { (value) } }
    };
    let text = |text: &str| html! { (ui::clip(text, FACT_CHARS_MAX)) };
    let spec = job.full_request();
    let model = spec.and_then(|spec| spec.gpu_model.as_deref());
    let hosts = job.array.as_ref().map(|array| array.hosts.join(", "));
    let max_running = job.array.as_ref().and_then(|array| array.max_running);
    let nice = spec.and_then(|spec| spec.nice).filter(|nice| *nice > 0);
    let lineage = job.lineage.clone().unwrap_or_default();
    let project = path(&["projects", &job.project]);
    let tags = html! { @for tag in &job.tags { (filter("tag", tag)) " " } };
    let checkpoints = lineage
        .checkpoints
        .iter()
        .flat_map(notation::checkpoints::describe);
    let own = [
        ("Sample", text(job.entry.as_deref().unwrap_or_default())),
        ("Owner", text(&job.owner)),
        ("Project", html! { a href=(project) { (job.project) } }),
        ("Queue", filter("queue", &job.queue)),
        ("Image", text(&job.image)),
        (
            "Image digest",
            text(&notation::image::describe(job).unwrap_or_default()),
        ),
        (
            "Node",
            job.node.as_deref().map(node_link).unwrap_or_default(),
        ),
        ("Nodes", text(&hosts.unwrap_or_default())),
        ("CPUs", text(&format::cpus(job.cpu))),
        ("Memory", text(&format::size(job.memory_bytes))),
        (
            "GPUs",
            html! { @if let Some(count) = job.gpus { (count) " " (model.unwrap_or("")) } },
        ),
        (
            "Time limit",
            text(&format::or_empty(job.time_limit_seconds.map(format::span))),
        ),
        (
            "Automatic",
            html! { @for line in notation::sizing::describe(job) { div { (line) } } },
        ),
        ("Tasks at once", text(&format::or_empty(max_running))),
        ("Nice", text(&format::or_empty(nice))),
        ("Tags", tags),
        (
            "Kept",
            html! { @if let Some(kept) = &lineage.kept { (describe_in_words(kept)) } },
        ),
        (
            "Checkpoints",
            html! { @for line in checkpoints { div { (line) } } },
        ),
        ("Shared with", text(&lineage.guests.join(", "))),
    ];
    ui::facts(own.into_iter().chain(super::lineage::facts(job)))
}

/// The published ports and the SSH command of a running job.
async fn connections(session: &Session, job: &Job) -> Markup {
    let Some(attempt) = job
        .attempts
        .last()
        .filter(|it| it.state == JobState::Running)
    else {
        return html! {};
    };
    let cluster = session.api.get(&["cluster"]).json::<ClusterInfo>().await;
    let cluster = cluster.unwrap_or_default();
    let gateway = cluster.heads.iter().find_map(|it| it.ssh_addr.as_deref());
    let gateway = gateway.and_then(|address| address.rsplit_once(':'));
    let id = job.reference();
    let content = html! {
        @for port in &attempt.ports {
            p {
                "Port " (port.container) " of the job is at "
                code { (attempt.node) ":" (port.host) }
            }
        }
        @if let Some((host, port)) = gateway {
            (ui::copyable(&format!("ssh -p {port} {id}@{}", host.trim_matches(['[', ']']))))
            small {
                "This needs an SSH key in your account. The host key is "
                (cluster.ssh_host_key_fingerprint) "."
            }
        } @else {
            (ui::copyable(&format!("goctl exec -t {id} -- sh")))
        }
    };
    ui::card("Connect", content)
}

/// What a finished job has used of its request.
fn efficiency(job: &Job) -> Markup {
    let (Some(used), Some(usage)) = (efficiency_of(job), &job.usage) else {
        return html! {};
    };
    let cores = notation::usage::cores(used.cpu * used.cpu_used_ratio);
    let cpu = format!("{cores} of {}", format::cpus(job.cpu));
    let [peak, limit] = [usage.memory_peak_bytes, job.memory_bytes].map(format::size);
    let memory = format!("{peak} of {limit}");
    // The run time of a short job is not precise enough.
    let is_measured =
        notation::outcome::run_seconds(job, jiff::Timestamp::now()) >= Some(MEASURED_SECONDS_MIN);
    let cpu =
        html! { @if is_measured { (ui::meter("CPUs used", used.cpu_used_ratio, 1.0, &cpu)) } };
    let content = html! {
        (ui::facts([
            ("CPUs on average", cpu),
            ("Peak memory", ui::meter("Memory used", used.memory_peak_ratio, 1.0, &memory)),
            ("Read", html! { (format::size(usage.io_read_bytes)) }),
            ("Written", html! { (format::size(usage.io_written_bytes)) }),
        ]))
        @if job.state == JobState::Succeeded && !used.suggested.is_empty() {
            p { "For such a job, " code { (used.suggested.join(" ")) } " would fit better." }
        }
    };
    ui::card("Used", content)
}

fn result(job: &Job) -> Markup {
    let fields = job.result.as_ref().and_then(Value::as_object);
    let Some(fields) = fields.filter(|fields| !fields.is_empty()) else {
        return html! {};
    };
    let facts = fields.iter().map(|(name, value)| {
        let text = value.as_str().map_or_else(|| value.to_string(), Into::into);
        (name.as_str(), html! { (text) })
    });
    ui::card("Result", ui::facts(facts))
}

async fn summary(session: &Session, job: &Job) -> Markup {
    if !job.has_summary {
        return html! {};
    }
    let id = job.reference().to_string();
    let request = session.api.get(&["jobs", &id, "summary"]).json::<Summary>();
    let content = match tokio::time::timeout(NODE_TIMEOUT, request).await {
        Ok(Ok(summary)) if summary.markdown.is_empty() => {
            html! { p .muted { "The summary has been removed from the node." } }
        }
        Ok(Ok(summary)) => html! {
            (markdown::render_limited(summary.markdown).await)
            @if summary.truncated { p .muted { "The rest is in the files of the job." } }
        },
        Ok(Err(error)) => html! { p .muted { "Not available: " (error.0.detail) } },
        Err(_) => html! { p .muted { "Not available: the node does not respond." } },
    };
    ui::card("Summary", content)
}

/// Left out if the rest of the page describes the only attempt.
fn attempts(session: &Session, job: &Job) -> Markup {
    if job.attempts.len() <= 1 && job.attempts.iter().all(|it| it.state == job.state) {
        return html! {};
    }
    let rows = html! {
        @for it in job.attempts.iter().rev().take(ATTEMPTS_MAX) {
            @let exit = outcome::describe_exit(it.state, it.exit_code, it.signal, it.oom_killed);
            @let cause: Vec<_> = exit.into_iter().chain(it.message.clone()).collect();
            tr {
                th scope="row" { (it.number) }
                td { (ui::job_state(it.state)) }
                td { (node_link(&it.node)) }
                td { (ui::time(&it.assigned_at, &session.zone)) }
                td .number {
                    @if let Some(life) = Life::of_attempt(it, jiff::Timestamp::now()) {
                        (ui::duration(life.ran().as_secs()))
                    }
                }
                td .number { (format::size(it.memory_bytes)) }
                td .wrap { (cause.join(", ")) }
                td { a href={ "/jobs/" (job.reference()) "/log?attempt=" (it.number) } { "Log" } }
            }
        }
    };
    let columns = [
        "Attempt", "State", "Node", "Assigned", "#Ran", "#Memory", "Cause", "Output",
    ];
    let content = html! {
        (ui::table("Attempts", &columns, &rows, ""))
        @let shown = job.attempts.len().min(ATTEMPTS_MAX);
        @if let Some(last) = job.attempts.last().filter(|last| last.number as usize > shown) {
            p .muted { "The latest " (shown) " of " (last.number) " attempts." }
        }
    };
    ui::card("Attempts", content)
}
