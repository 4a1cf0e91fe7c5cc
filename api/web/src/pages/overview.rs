//! The first page: the user's results, jobs and quotas, and what the cluster does. For operators,
//! it begins with the health of the cluster.

mod health;

use api_types::history::usage::UsageRow;
use api_types::jobs::overview::{Overview, WaitingJobs};
use api_types::jobs::{Job, JobPage, ReasonCode};
use api_types::projects::{Project, ProjectList, Quota, QuotaStatus};
use api_types::query::JobQuery;
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use jiff::Timestamp;
use maud::{Markup, Render, html};
use notation::format::{self, grouped};
use notation::outcome;

use super::jobs::filter::{ACTIVE, Filter, UNSUCCESSFUL};
use super::jobs::{columns, counts};
use crate::api::path;
use crate::error::{Result, with_code};
use crate::page::Page;
use crate::session::Session;
use crate::ui::chart::{self, Series};
use crate::ui::{self, quota, resources};

/// Running jobs that are listed, and failed ones.
const JOBS_MAX: u32 = 4;
/// How long a failure counts as recent.
const FAILURES_SINCE: &str = "-7d";
/// Projects whose quota is shown.
const PROJECTS_MAX: usize = 3;

pub(super) fn routes() -> Router {
    Router::new().route("/", get(show))
}

async fn show(session: Session) -> Result<Page> {
    let overview: Overview = session.api.get(&["overview"]).json().await?;
    let failed = Filter {
        since: Some(FAILURES_SINCE.into()),
        ..Filter::of_state(UNSUCCESSFUL)
    };
    // This fails on a head that lacks a part of the history. The rest of the page does not need it.
    let jobs = my_jobs(&session, &failed)
        .await
        .unwrap_or_else(|error| error.render());
    let quotas = quotas(&session).await?;
    let results = super::results::recent_card(&session).await;
    let is_operator = session.has_role(Role::Operator);
    let (health, disks) = if is_operator {
        Box::pin(health::cards(&session, overview.cluster.nodes)).await
    } else {
        Default::default()
    };
    let content = html! {
        (health)
        @for notice in &overview.notices { p .alert.warn { (with_code(notice)) "." } }
        div .columns {
            div .stack { (results) (jobs) (waiting(&session, &overview.waiting)) }
            div .stack {
                (disks)
                (ui::card("The cluster now", cluster(&session, &overview)))
                (ui::card("My quotas", quotas))
                (ui::card("The last 24 hours", last_day(&session, &overview.hours)))
            }
        }
    };
    let mut page = Page::new("Overview", ui::live("overview", content)).stream("/live");
    if is_operator {
        page = page.command(["admin", "health"]);
    }
    let page = page.actions(html! { a .button.primary href="/submit" { "Submit a job" } });
    let page = page.command(["ps", "--count-by", "state"]);
    Ok(page.command(["quota"]).command(["overview"]))
}

async fn my_jobs(session: &Session, failed: &Filter) -> Result<Markup> {
    let all = Filter::default();
    let any = latest(session, &all).await?;
    if any.items.is_empty() && any.next_cursor.is_none() {
        return Ok(first_steps());
    }
    let running = Filter::of_state("running");
    let mut failures = latest(session, failed).await?;
    failures.items.retain(|job| !is_repaired(job));
    let content = html! {
        (counts::by_state(session, &all).await?)
        (job_list("Running", &running, &latest(session, &running).await?))
        (job_list("Recent failures", failed, &failures))
    };
    Ok(ui::card("My jobs", content))
}

/// True if all tasks have a result, from this job or from its repairs.
fn is_repaired(job: &Job) -> bool {
    let counts = job.lineage.as_ref().and_then(|lineage| lineage.counts);
    counts.is_some_and(|counts| counts.succeeded == counts.tasks)
}

async fn latest(session: &Session, filter: &Filter) -> Result<JobPage> {
    let query = JobQuery {
        limit: Some(JOBS_MAX),
        ..filter.query(session)?
    };
    session.api.get(&["jobs"]).query(&query).json().await
}

fn first_steps() -> Markup {
    let content = html! {
        p { "You have not run anything yourself yet." }
        ol {
            li { a href="/analyses" { "Run an analysis" } " of your lab on your own files." }
            li { a href="/submit?example=hello" { "Run an example" } " to see how a job works." }
            li { a href="/submit" { "Submit your own script" } " with its files and samples." }
            li { a href="/download" { "Install goctl" } " to do the same from a terminal." }
        }
    };
    ui::card("First steps", content)
}

fn job_list(heading: &str, filter: &Filter, page: &JobPage) -> Markup {
    html! {
        @if !page.items.is_empty() {
            div .row.spread {
                h3 { (heading) }
                @if page.next_cursor.is_some() { a href=(filter.url()) { "Show all" } }
            }
            ul .job-list aria-label=(heading) {
                @for job in &page.items {
                    li {
                        a .clip href={ "/jobs/" (job.id) } { (job.id) " " (ui::line(&job.name)) }
                        span .muted {
                            @if let Some(at) = &job.finished_at { (ui::ago(at)) }
                            @else if let Some(time) = ui::run_time(job) { (time) }
                        }
                        p .sentence.muted { (with_code(&ui::line(&cause(job)))) }
                    }
                }
            }
        }
    }
}

fn cause(job: &Job) -> String {
    match (&job.array, outcome::count_tasks(job, outcome::has_failed)) {
        _ if !job.state.is_finished() => columns::details(job),
        (Some(array), failed @ 1..) => {
            format!(
                "{} of {} tasks failed",
                grouped(failed),
                grouped(array.count)
            )
        }
        _ => outcome::cause(job),
    }
}

/// The quota of the user, and of the user's projects that have one.
async fn quotas(session: &Session) -> Result<Markup> {
    let (api, name) = (&session.api, session.name());
    let own: QuotaStatus = api.get(&["users", name, "quota"]).json().await?;
    let projects: ProjectList = api.get(&["projects"]).json().await?;
    let applies = |it: &&Project| {
        let mut users = it.members.iter().chain(&it.managers);
        it.quota != Quota::default() && (it.open_to_all || users.any(|user| user == name))
    };
    let (mut limited, mut shown) = (projects.items.iter().filter(applies), Vec::new());
    for project in limited.by_ref().take(PROJECTS_MAX) {
        let call = api.get(&["projects", &project.name, "quota"]);
        shown.push((&project.name, call.json::<QuotaStatus>().await?));
    }
    let mut statuses = shown.iter().map(|(_, status)| status).chain([&own]);
    let is_explained = statuses.any(quota::needs_explanation);
    Ok(html! {
        (quota::limited_bars(&own))
        @for (name, status) in &shown {
            h3 { "Project " a href=(path(&["projects", name])) { (name) } }
            (quota::limited_bars(status))
        }
        @if is_explained { (quota::explanation(&own)) }
        @if limited.next().is_some() { p { a href="/projects" { "More projects" } } }
    })
}

fn cluster(session: &Session, overview: &Overview) -> Markup {
    let totals = &overview.cluster;
    let (used, all) = (&totals.allocated, &totals.capacity);
    let jobs = |queue: &str| Filter {
        queue: Some(queue.into()),
        all_users: session.has_role(Role::Operator).then_some(true),
        ..Filter::of_state(ACTIVE)
    };
    let rows = html! {
        @for queue in &overview.queues {
            tr {
                td .clip { a href=(jobs(&queue.name).url()) { (queue.name) } }
                td .number { (grouped(queue.running)) }
                td .number { (grouped(queue.pending)) }
                td .number { (format::cpus(queue.allocated.cpu)) }
            }
        }
    };
    let columns = ["Queue", "#Running", "#Pending", "#CPUs"];
    html! {
        dl .amounts {
            dt { "CPUs" } dd { (resources::cpus(used.cpu, all.cpu)) }
            dt { "Memory" } dd { (resources::memory(used.memory_bytes, all.memory_bytes)) }
            @if all.gpus > 0 {
                dt { "GPUs" } dd { (resources::count("GPUs", used.gpus.into(), all.gpus.into())) }
            }
            dt { "Nodes" }
            dd { a href="/nodes" {
                (grouped(totals.schedulable_nodes)) " of " (grouped(totals.nodes)) " accept jobs"
            } }
        }
        (ui::table("Queues", &columns, &rows, "You may use no queue."))
    }
}

fn last_day(session: &Session, hours: &[UsageRow]) -> Markup {
    let count = |of: fn(&UsageRow) -> u64| hours.iter().map(of).sum::<u64>();
    let sum = |of: fn(&UsageRow) -> f64| hours.iter().map(of).sum::<f64>();
    let attempts = count(|hour| hour.attempts);
    if hours.is_empty() {
        return html! { p .empty { "This head cannot read the history at the moment." } };
    } else if attempts == 0 {
        return html! { p .empty { "No job has finished on this cluster in the last 24 hours." } };
    }
    let label = |hour: &UsageRow| {
        let began = hour.group.parse::<Timestamp>().unwrap_or_default();
        let began = began.to_zoned_datetime(session.zone.clone());
        began.strftime("%H:%M").to_string()
    };
    let series = |name: &str, of: fn(&UsageRow) -> u64| Series {
        name: name.into(),
        values: hours.iter().map(|hour| of(hour) as f64).collect(),
    };
    let series = [
        series("succeeded or cancelled", |it| {
            it.attempts.saturating_sub(it.failed)
        }),
        series("failed", |it| it.failed),
    ];
    let labels: Vec<String> = hours.iter().map(label).collect();
    let whole = |count: f64| grouped(notation::usage::whole(count));
    let wait_seconds = sum(|hour| hour.wait_hours) * 3_600.0 / attempts as f64;
    html! {
        div .totals { (ui::facts([
            ("Finished", grouped(attempts).render()),
            ("Failed", grouped(count(|hour| hour.failed)).render()),
            ("Core-hours", format::hours(sum(|hour| hour.core_hours)).render()),
            ("Average wait", ui::duration(notation::usage::whole(wait_seconds)).render()),
        ])) }
        div .outcomes { (chart::stacked_bars("Finished per hour", &labels, &series, whole)) }
    }
}

fn waiting(session: &Session, groups: &[WaitingJobs]) -> Markup {
    let sees_all = session.has_role(Role::Operator);
    let rows = html! {
        @for group in groups {
            @let jobs = Filter {
                user: Some(group.owner.clone()),
                queue: Some(group.queue.clone()),
                ..Filter::of_state(ACTIVE)
            };
            @let url = if group.jobs == 1 { format!("/jobs/{}", group.first) } else { jobs.url() };
            li {
                a .clip href=(url) {
                    @if group.jobs == 1 { "Job " (group.first) }
                    @else { (grouped(group.jobs)) " jobs" }
                    @if sees_all { " of " (group.owner) }
                    " in queue " (group.queue)
                }
                span .muted { (ui::ago(&group.submitted_at)) }
                p .sentence.muted {
                    @if group.reason_code == ReasonCode::Dependency {
                        "waiting for other jobs"
                    } @else {
                        (with_code(&ui::line(&group.reason)))
                    }
                }
            }
        }
    };
    let (heading, empty) = match sees_all {
        true => ("Who waits for what", "No job waits."),
        false => ("What my jobs wait for", "None of your jobs waits."),
    };
    let content = html! {
        @if groups.is_empty() { p .muted { (empty) } }
        @else { ul .job-list aria-label="Waiting jobs" { (rows) } }
    };
    ui::card(heading, content)
}
