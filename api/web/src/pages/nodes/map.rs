//! The map: a tile for each node, or for each page of the table if there are many.

use api_types::nodes::{Amount, Node};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::{Filter, STATES, state};
use crate::api::path;
use crate::ui::pager::{ROWS, page_url};
use crate::ui::{self, field};

/// With more nodes, a tile is for several.
const SINGLE_TILES_MAX: usize = 300;

/// The resource whose allocation the tiles show.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Fill {
    #[default]
    Cpus,
    Memory,
    Gpus,
}

/// Value and label of each [`Fill`].
const FILLS: [(&str, &str); 3] = [("cpus", "CPUs"), ("memory", "Memory"), ("gpus", "GPUs")];

pub(super) fn fill_field(fill: Fill) -> Markup {
    field::select("Resource", "fill", FILLS, FILLS[fill as usize].0)
}

/// The resources of some nodes together.
pub(super) struct ResourceTotals {
    pub(super) allocated: Amount,
    pub(super) capacity: Amount,
}

impl ResourceTotals {
    pub(super) fn of(nodes: &[&Node]) -> ResourceTotals {
        let add = |sum: Amount, it: Amount| Amount {
            cpu: sum.cpu + it.cpu,
            memory_bytes: sum.memory_bytes.saturating_add(it.memory_bytes),
            gpus: sum.gpus.saturating_add(it.gpus),
            scratch_bytes: None,
        };
        let allocated = nodes.iter().map(|node| node.allocated);
        let capacity = nodes.iter().filter_map(|node| node.capacity);
        ResourceTotals {
            allocated: allocated.fold(Amount::default(), add),
            capacity: capacity.fold(Amount::default(), add),
        }
    }

    /// The allocated part of a resource. `None` if the nodes have none of it.
    fn percent(&self, fill: Fill) -> Option<f64> {
        let of = |amount: Amount| match fill {
            Fill::Cpus => amount.cpu,
            Fill::Memory => amount.memory_bytes as f64,
            Fill::Gpus => amount.gpus.into(),
        };
        let (used, all) = (of(self.allocated), of(self.capacity));
        (all > 0.0).then(|| (100.0 * used / all).round())
    }
}

pub(super) fn map(nodes: &[&Node], filter: &Filter) -> Markup {
    let fill = filter.fill.unwrap_or_default();
    let is_grouped = nodes.len() > SINGLE_TILES_MAX;
    let table = filter.url(None);
    html! {
        p .muted {
            (FILLS[fill as usize].1) " allocated to jobs."
            @if is_grouped { " Each tile is for " (ROWS) " nodes." }
        }
        ul .node-map {
            @if is_grouped {
                @for (index, group) in nodes.chunks(ROWS).enumerate() {
                    (tile(group, &page_url(&table, index + 1), fill))
                }
            } @else {
                @for node in nodes { (tile(&[node], &path(&["nodes", &node.name]), fill)) }
            }
        }
    }
}

fn tile(nodes: &[&Node], url: &str, fill: Fill) -> Markup {
    let states = nodes.iter().map(|node| state(node));
    let worst = states.clone().max().unwrap_or_default();
    let (state, tone) = STATES[worst];
    let count = states.filter(|state| *state == worst).count();
    let (name, state) = match nodes {
        [] => return html! {},
        [node] => (node.name.clone(), state.to_owned()),
        [first, .., last] => {
            let range = format!("{} to {}", first.name, last.name);
            (range, format!("{count} {state}"))
        }
    };
    let percent = ResourceTotals::of(nodes).percent(fill);
    html! {
        li { a .(tone.class()) href=(url) title={ (name) ": " (state) } {
            @if let Some(percent) = percent {
                svg aria-hidden="true" { rect width={ (percent) "%" } height="100%" {} }
            }
            span .clip { (name) }
            span { (ui::badge(tone, &state)) @if let Some(percent) = percent { (percent) "%" } }
        } }
    }
}
