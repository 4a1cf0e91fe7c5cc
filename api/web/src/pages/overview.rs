//! The first page: the user's jobs and quotas, and what the cluster does.

use api_types::history::usage::UsageRow;
use api_types::jobs::overview::{Overview, WaitingJobs};
use api_types::jobs::{Job, JobPage};
use api_types::projects::{Project, ProjectList, Quota, QuotaStatus};
use api_types::query::JobQuery;
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use jiff::Timestamp;
use maud::{Markup, Render, html};
use notation::format::{self, grouped};
use notation::outcome;

use super::jobs::counts;
use super::jobs::filter::{ACTIVE, Filter, UNSUCCESSFUL};
use crate::api::path;
use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::ui::chart::{self, Series};
use crate::ui::{self, quota, resources};

/// Failed jobs that are listed.
const FAILURES_MAX: u32 = 5;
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
    // These fail on a head that lacks a part of the history. The rest of the page does not need it.
    let or_error = |part: Result<Markup>| part.unwrap_or_else(|error| error.render());
    let states = or_error(counts::by_state(&session, &Filter::default()).await);
    let failures = or_error(failures(&session, &failed).await);
    let quotas = quotas(&session).await?;
    let content = html! {
        div .columns {
            (ui::card("My jobs", html! { (states) (failures) }))
            (ui::card("My quotas", quotas))
        }
        div .columns {
            (ui::card("The cluster now", cluster(&session, &overview)))
            (ui::card("The last 24 hours", last_day(&session, &overview.hours)))
        }
        (waiting(&session, &overview.waiting))
    };
    let page = Page::new("Overview", ui::live("overview", content)).stream("/live");
    let page = page.actions(html! { a .button.primary href="/submit" { "Submit a job" } });
    let page = page.command(["ps", "--all", "--count-by", "state"]);
    Ok(page.command(["quota"]).command(["overview"]))
}

async fn failures(session: &Session, filter: &Filter) -> Result<Markup> {
    let query = JobQuery {
        limit: Some(FAILURES_MAX),
        ..filter.query(session)?
    };
    let page: JobPage = session.api.get(&["jobs"]).query(&query).json().await?;
    Ok(html! {
        @if page.items.is_empty() {
            p .muted { "None of your jobs has failed in the last 7 days." }
        } @else {
            div .row.spread {
                h3 { "Recent failures" }
                @if page.next_cursor.is_some() { a href=(filter.url()) { "Show all" } }
            }
            ul .failures {
                @for job in &page.items {
                    li {
                        a .clip href={ "/jobs/" (job.id) } { (job.id) " " (ui::line(&job.name)) }
                        span .muted { @if let Some(at) = &job.finished_at { (ui::ago(at)) } }
                        p .sentence.muted { (ui::line(&cause(job))) }
                    }
                }
            }
        }
    })
}

fn cause(job: &Job) -> String {
    match (&job.array, outcome::count_tasks(job, outcome::has_failed)) {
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
        @if own.quota == Quota::default() { p .muted { "Your account has no limits." } }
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
            ("Attempts", grouped(attempts).render()),
            ("Failed", grouped(count(|hour| hour.failed)).render()),
            ("Core-hours", format::hours(sum(|hour| hour.core_hours)).render()),
            ("Average wait", format::duration(notation::usage::whole(wait_seconds)).render()),
        ])) }
        (chart::stacked_bars("Finished attempts per hour", &labels, &series, whole))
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
            tr {
                @if sees_all { td .clip { (group.owner) } }
                td .number { a href=(jobs.url()) { (grouped(group.jobs)) } }
                td .wrap { (ui::line(&group.reason)) }
                td .clip { (group.queue) }
                td { a href={ "/jobs/" (group.first) } { (group.first) } }
                td .number { (ui::ago(&group.submitted_at)) }
            }
        }
    };
    let (heading, empty) = match sees_all {
        true => ("Who waits for what", "No job waits."),
        false => ("What my jobs wait for", "None of your jobs waits."),
    };
    let columns = [
        "User",
        "#Jobs",
        "Reason",
        "Queue",
        "First job",
        "#Submitted",
    ];
    let columns = &columns[usize::from(!sees_all)..];
    ui::card(heading, ui::table("Waiting jobs", columns, &rows, empty))
}
