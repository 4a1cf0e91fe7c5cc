//! One picture of all GPUs: a row for each node, and a tile for each GPU with its state and users.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::jobs::JobPage;
use api_types::jobs::top::{Top, TopQuery, TopSort};
use api_types::nodes::{Gpu, Node};
use jiff::Timestamp;
use maud::{Markup, html};
use notation::availability::{gpu_job, gpu_state};
use notation::format;
use notation::life::Life;

use crate::api::path;
use crate::session::Session;
use crate::ui::pager::paginate;
use crate::ui::{self, Tone};

/// Jobs whose time limit one page reads: as many as one request may name.
const JOBS_MAX: usize = 300;
/// Tasks whose load one page reads, the busiest first: as many as one request returns.
const TASKS_MAX: u32 = 1_000;
/// Time to wait for the samples of the nodes.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// What the jobs on GPUs do, by the ID of the job or task. What cannot be read is left out.
#[derive(Default)]
pub(super) struct Activity {
    /// Of all GPUs of the job, on average.
    load_percent: BTreeMap<String, f64>,
    /// `None` for a job without a time limit.
    seconds_left: BTreeMap<String, Option<u64>>,
}

impl Activity {
    /// Reads the jobs on the GPUs of these nodes that the user may see.
    pub(super) async fn of(session: &Session, nodes: &[&Node]) -> Activity {
        let mut ids = Vec::new();
        for gpu in nodes.iter().flat_map(|node| &node.gpus) {
            ids.extend(gpu.jobs.iter().filter_map(|job| job.job.as_deref()));
        }
        ids.dedup();
        ids.truncate(JOBS_MAX);
        let mut activity = Activity::default();
        if ids.is_empty() {
            return activity;
        }
        let call = session.api.get(&["jobs"]).query(&[("ids", ids.join(","))]);
        let jobs = call.json::<JobPage>().await;
        for job in jobs.iter().flat_map(|page| &page.items) {
            let life = Life::of_job(job, Timestamp::now());
            let ran = life.map_or(0, |life| life.ran().as_secs());
            let left = job
                .time_limit_seconds
                .map(|limit| limit.saturating_sub(ran));
            let id = job.reference().to_string();
            activity.seconds_left.insert(id, left);
        }
        let query = TopQuery {
            all_users: Some(true),
            node: (nodes.len() == 1).then(|| nodes[0].name.clone()),
            sort: Some(TopSort::Gpu),
            limit: Some(TASKS_MAX),
            ..TopQuery::default()
        };
        let call = session.api.get(&["top"]).query(&query);
        if let Ok(Ok(top)) = tokio::time::timeout(LOAD_TIMEOUT, call.json::<Top>()).await {
            let loads = top.tasks.iter().filter_map(|task| {
                Some((
                    task.reference().to_string(),
                    task.usage.as_ref()?.gpu_percent?,
                ))
            });
            activity.load_percent = loads.collect();
        }
        activity
    }

    fn describe(&self, job: &str) -> Markup {
        html! {
            @if let Some(percent) = self.load_percent.get(job) {
                (ui::meter("Load", *percent, 100.0, &format!("{percent:.0}% load")))
            }
            @match self.seconds_left.get(job) {
                Some(Some(seconds)) => span { "at most " (ui::duration(*seconds)) " left" },
                Some(None) => span { "no time limit" },
                None => {},
            }
        }
    }
}

/// The nodes with GPUs on the current page, and the links to the other pages.
pub(super) fn page<'a>(nodes: &[&'a Node], filter: &super::Filter) -> (Vec<&'a Node>, Markup) {
    let nodes = Vec::from_iter(nodes.iter().copied().filter(|node| !node.gpus.is_empty()));
    let (shown, pager) = paginate(&nodes, filter.page, &filter.url(filter.view));
    (shown.to_vec(), pager)
}

pub(super) fn picture(nodes: &[&Node], filter: &super::Filter, activity: &Activity) -> Markup {
    let (shown, pager) = page(nodes, filter);
    html! {
        @if shown.is_empty() { p .empty { "None of these nodes has a GPU." } }
        @for node in shown {
            section .card {
                h2 {
                    a href=(path(&["nodes", &node.name])) { (node.name) }
                    @if !node.schedulable { " " (super::state_badge(node)) }
                }
                (tiles(node, activity))
            }
        }
        (pager)
    }
}

pub(super) fn tiles(node: &Node, activity: &Activity) -> Markup {
    html! {
        ul .gpus aria-label={ "GPUs of " (node.name) } {
            @for gpu in &node.gpus { (tile(gpu, activity)) }
        }
    }
}

fn tile(gpu: &Gpu, activity: &Activity) -> Markup {
    let tone = match gpu.condition.as_deref() {
        Some("faulty") => Tone::Bad,
        Some(_) => Tone::Warn,
        None if gpu.allocated => Tone::Active,
        None => Tone::Good,
    };
    html! {
        li {
            (ui::badge(tone, &gpu_state(gpu)))
            span { (gpu.model) " " (format::or_empty(gpu.memory_bytes.map(format::size))) }
            small { (gpu.id) }
            @if let Some(detail) = &gpu.detail { strong { (detail) } }
            @for job in &gpu.jobs {
                @if let Some(id) = &job.job {
                    a href=(path(&["jobs", id])) { (gpu_job(job)) }
                    (activity.describe(id))
                } @else {
                    span { (gpu_job(job)) }
                }
            }
        }
    }
}
