//! One picture of all GPUs: a row for each node, and a tile for each GPU with its state and users.

use api_types::nodes::{Gpu, Node};
use maud::{Markup, html};
use notation::availability::{gpu_job, gpu_state};
use notation::format;

use crate::api::path;
use crate::ui::pager::paginate;
use crate::ui::{self, Tone};

pub(super) fn picture(nodes: &[&Node], filter: &super::Filter) -> Markup {
    let nodes = Vec::from_iter(nodes.iter().filter(|node| !node.gpus.is_empty()));
    let (shown, pager) = paginate(&nodes, filter.page, &filter.url(filter.view));
    html! {
        @if shown.is_empty() { p .empty { "None of these nodes has a GPU." } }
        @for node in shown {
            section .card {
                h2 {
                    a href=(path(&["nodes", &node.name])) { (node.name) }
                    @if !node.schedulable { " " (super::state_badge(node)) }
                }
                (tiles(node))
            }
        }
        (pager)
    }
}

pub(super) fn tiles(node: &Node) -> Markup {
    html! {
        ul .gpus aria-label={ "GPUs of " (node.name) } { @for gpu in &node.gpus { (tile(gpu)) } }
    }
}

fn tile(gpu: &Gpu) -> Markup {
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
                } @else {
                    span { (gpu_job(job)) }
                }
            }
        }
    }
}
