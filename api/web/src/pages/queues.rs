//! Queues: their limits and their load.

use api_types::jobs::top::{Top, TopQuery, TopQueue};
use api_types::limits::PAGE_MAX;
use api_types::projects::{Queue, QueueList, QueueRequest};
use api_types::query::JobQuery;
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use notation::declaration::Table;
use notation::format;
use notation::settings::{QueueTable, queue_request};

use crate::api::with_query;
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::settings::editor::{Editor, open_to_everyone};
use crate::ui::pager::{PageNumber, paginate};
use crate::ui::{self, Tone, resources};

static EDITOR: Editor = Editor {
    noun: "queue",
    role: Role::Admin,
    collection: "queues",
    base: "/queues",
    list: "/queues",
    has_page: false,
    create_args: &["set", "NAME", "--priority", "50"],
    settings: QueueTable::declarations,
    initial: open_to_everyone,
    request: |queue| queue_request(&queue),
    removal: "The queue must have no unfinished jobs. The queue “default” is only reset.",
};

pub(super) fn routes() -> Router {
    EDITOR.routes().route("/queues", get(list))
}

async fn list(session: Session, Query(query): Query<PageNumber>) -> Result<Page> {
    let list: QueueList = session.api.get(&["queues"]).json().await?;
    // No name of a node begins like this, so no node is asked for the usage of its tasks.
    let only_totals = TopQuery {
        node: Some("/".into()),
        limit: Some(PAGE_MAX),
        ..TopQuery::default()
    };
    let top: Top = session.api.get(&["top"]).query(&only_totals).json().await?;
    let (shown, pager) = paginate(&list.items, query.page, "/queues");
    let is_admin = session.has_role(Role::Admin);
    let content = html! {
        @for queue in shown {
            @let load = top.queues.iter().find(|load| load.name == queue.name);
            (card(queue, &load.cloned().unwrap_or_default(), &top, &session))
        }
        @if shown.is_empty() { p .empty { "You may use no queue. Ask an administrator." } }
        (pager)
    };
    Ok(Page::new("Queues", ui::live("queues", content))
        .actions(html! { @if is_admin { (EDITOR.create_button(&session)) } })
        .stream("/live")
        .command(["queues"]))
}

fn card(queue: &Queue, load: &TopQueue, top: &Top, session: &Session) -> Markup {
    let spec = &queue.spec;
    let filter = JobQuery {
        queue: Some(queue.name.clone()),
        all_users: session.has_role(Role::Operator).then_some(true),
        ..JobQuery::default()
    };
    let (used, all) = (load.allocated, top.cluster.capacity);
    let jobs = html! { (load.running) " running, " (load.pending) " pending" };
    let memory = resources::memory(used.memory_bytes, all.memory_bytes);
    let gpus = resources::count("GPUs", used.gpus.into(), all.gpus.into());
    let load = [
        ("Jobs of all users", jobs),
        ("CPUs allocated", resources::cpus(used.cpu, all.cpu)),
        ("Memory allocated", memory),
        ("GPUs allocated", gpus),
    ];
    html! {
        section .card aria-label={ "Queue " (queue.name) } {
            div .row.spread {
                div .row { h2 .clip { (queue.name) } (state(spec)) }
                div .row {
                    a href=(with_query("/jobs", &filter)) { "Jobs" }
                    @if session.has_role(Role::Admin) { (EDITOR.edit_link(&queue.name)) }
                }
            }
            @if !spec.description.is_empty() { p .description { (spec.description) } }
            (ui::facts(load.into_iter().chain(limits(queue))))
        }
    }
}

fn state(spec: &QueueRequest) -> Markup {
    html! {
        @if spec.closed { (ui::badge(Tone::Warn, "closed: rejects new jobs")) }
        @if spec.stopped { (ui::badge(Tone::Warn, "stopped: starts no jobs")) }
        @if !spec.closed && !spec.stopped { (ui::badge(Tone::Good, "open")) }
    }
}

/// The limits that are set, and other rules.
fn limits(queue: &Queue) -> impl Iterator<Item = (&'static str, Markup)> {
    let spec = &queue.spec;
    let time = |seconds: Option<u64>| seconds.map(format::span);
    let count = |count: Option<u32>| count.map(|count| count.to_string());
    let longest = time(spec.max_time_limit_seconds).or(Some("no limit".into()));
    let preemption = "by queues with a higher priority";
    let limits = [
        ("Priority", count(spec.priority.map(u32::from))),
        ("Longest time", longest),
        ("Default time", time(spec.default_time_limit_seconds)),
        ("Most CPUs of a job", spec.max_cpu.map(format::cpus)),
        (
            "Most memory of a job",
            spec.max_memory_bytes.map(format::size),
        ),
        (
            "Default memory",
            queue.default_memory.and_then(format::default_memory),
        ),
        ("Running jobs per user", count(spec.max_running_per_user)),
        ("Pending jobs per user", count(spec.max_pending_per_user)),
        (
            "Jobs can be stopped",
            spec.preemptible.then(|| preemption.into()),
        ),
        ("Open to", spec.access.as_ref().map(resources::access)),
    ];
    (limits.into_iter()).filter_map(|(name, value)| Some((name, html! { (value?) })))
}
