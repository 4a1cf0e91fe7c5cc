//! The nodes of the cluster as a table or a map, its reservations and its licenses.

mod gpus;
mod map;
mod node;
mod reservations;

use api_types::nodes::{Alarm, Node, NodeList, NodeRole, NodeStatus};
use api_types::scheduling::license::LicenseList;
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use notation::format;
use serde::{Deserialize, Serialize};

use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::pager::paginate;
use crate::ui::{self, Tone, disk, field, resources};

/// With more nodes, the list is too expensive to be read again whenever a job starts or ends.
pub(super) const FOLLOWED_NODES_MAX: usize = 500;

/// The states of [`state`], the best first.
const STATES: [(&str, Tone); 6] = [
    ("ready", Tone::Good),
    ("initializing", Tone::Neutral),
    ("drained", Tone::Warn),
    ("suspect", Tone::Warn),
    ("not ready", Tone::Bad),
    ("down", Tone::Bad),
];

pub(super) fn routes() -> Router {
    let list = Router::new().route("/nodes", get(show));
    list.merge(node::routes())
        .merge(reservations::EDITOR.routes())
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum View {
    Map,
    Gpus,
    Reservations,
    Licenses,
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Filter {
    /// Default: the table.
    view: Option<View>,
    /// Text in the name.
    name: Option<String>,
    state: Option<String>,
    /// `KEY` or `KEY=VALUE`.
    label: Option<String>,
    /// What the map shows.
    fill: Option<map::Fill>,
    #[serde(skip_serializing)]
    page: Option<usize>,
}

impl Filter {
    fn matches(&self, node: &Node) -> bool {
        let has_label = |label: &str| match label.split_once('=') {
            Some((key, value)) => node.labels.get(key).is_some_and(|it| it == value),
            None => node.labels.contains_key(label),
        };
        (self.name.as_deref()).is_none_or(|name| node.name.contains(name.trim()))
            && (self.state.as_deref()).is_none_or(|name| STATES[state(node)].0 == name)
            && (self.label.as_deref()).is_none_or(|label| has_label(label.trim()))
    }

    /// The address of a view with this filter.
    fn url(&self, view: Option<View>) -> String {
        let filter = self.clone();
        with_query("/nodes", &Filter { view, ..filter })
    }
}

/// The index in [`STATES`] of a node's status, which includes whether it is drained.
fn state(node: &Node) -> usize {
    match (node.status, &node.drain_reason) {
        (NodeStatus::Ready, None) => 0,
        (NodeStatus::Initializing, _) => 1,
        (NodeStatus::Ready, Some(_)) => 2,
        (NodeStatus::Suspect, _) => 3,
        (NodeStatus::NotReady, _) => 4,
        (NodeStatus::Down, _) => 5,
    }
}

pub(super) fn state_badge(node: &Node) -> Markup {
    let (name, tone) = STATES[state(node)];
    ui::badge(tone, name)
}

fn role(node: &Node) -> &'static str {
    match node.role {
        NodeRole::Head if node.leader => "head, leader",
        role => format::node_role(role),
    }
}

fn labels(node: &Node) -> Vec<String> {
    let labels = node.labels.iter().map(|(key, value)| match value.as_str() {
        "" => key.clone(),
        value => format!("{key}={value}"),
    });
    labels.collect()
}

/// Conditions of the cluster that need an administrator.
pub(super) fn alarms(alarms: &[Alarm]) -> Markup {
    html! {
        @for alarm in alarms {
            div .alert.bad { p {
                strong { "Alarm " (alarm.name) } ", raised " (ui::ago(&alarm.since)) ": "
                (alarm.message.as_deref().unwrap_or("operators see the cause"))
            } }
        }
    }
}

async fn show(session: Session, Query(filter): Query<Filter>) -> Result<Page> {
    let (tab, page) = match filter.view {
        None => ("Table", list(&session, &filter).await?),
        Some(View::Map) => ("Map", list(&session, &filter).await?),
        Some(View::Gpus) => ("GPUs", list(&session, &filter).await?),
        Some(View::Reservations) => {
            let page = reservations::list(&session, filter.page).await?;
            ("Reservations", page)
        }
        Some(View::Licenses) => ("Licenses", licenses(&session, filter.page).await?),
    };
    let tabs = [
        ("Table", filter.url(None)),
        ("Map", filter.url(Some(View::Map))),
        ("GPUs", filter.url(Some(View::Gpus))),
        ("Reservations", reservations::EDITOR.list.into()),
        ("Licenses", Filter::default().url(Some(View::Licenses))),
    ];
    let body = html! { (ui::tabs("Views", &tabs, tab)) (page.body) };
    Ok(Page { body, ..page })
}

async fn list(session: &Session, filter: &Filter) -> Result<Page> {
    let all: NodeList = session.api.get(&["nodes"]).json().await?;
    let stream = match all.items.len() {
        ..=FOLLOWED_NODES_MAX => "/live?type=node,attempt",
        _ => "/live?type=node",
    };
    let nodes = selected(&all, filter);
    let activity = match filter.view {
        Some(View::Gpus) => gpus::Activity::of(session, &gpus::page(&nodes, filter).0).await,
        _ => gpus::Activity::default(),
    };
    let content = content(&all, &nodes, filter, &activity);
    let body = html! { (filter_form(filter)) (ui::live("nodes", content)) };
    Ok(Page::new("Nodes", body).stream(stream).command(["nodes"]))
}

fn selected<'a>(all: &'a NodeList, filter: &Filter) -> Vec<&'a Node> {
    let mut nodes: Vec<_> = (all.items.iter().filter(|node| filter.matches(node))).collect();
    nodes.sort_by_key(|node| name_order(&node.name));
    nodes
}

fn content(all: &NodeList, nodes: &[&Node], filter: &Filter, activity: &gpus::Activity) -> Markup {
    html! {
        (alarms(&all.alarms))
        @if nodes.is_empty() {
            p .empty { "No node matches. " a href="/nodes" { "Show all nodes" } }
        } @else {
            div .card { (summary(nodes, filter)) }
            @if filter.view == Some(View::Map) {
                (map::map(nodes, filter))
            } @else if filter.view == Some(View::Gpus) {
                (gpus::picture(nodes, filter, activity))
            } @else {
                (table(nodes, filter))
            }
        }
    }
}

/// Puts `node-2` before `node-10`.
fn name_order(name: &str) -> (&str, usize, &str) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (stem, name.len(), name)
}

fn filter_form(filter: &Filter) -> Markup {
    let text = |label, name, value: &Option<String>| {
        field::text(label, name).value(value.as_deref().unwrap_or_default())
    };
    let states = [("", "any")].into_iter();
    let states = states.chain(STATES.map(|(name, _)| (name, name)));
    html! {
        form .filter action="/nodes" role="search" {
            (text("Name", "name", &filter.name))
            (field::select("State", "state", states, filter.state.as_deref().unwrap_or_default()))
            (text("Label", "label", &filter.label).placeholder("rack=r1"))
            @if filter.view == Some(View::Map) {
                (field::hidden("view", "map"))
                (map::fill_field(filter.fill.unwrap_or_default()))
            }
            @if filter.view == Some(View::Gpus) { (field::hidden("view", "gpus")) }
            button { "Show" }
        }
    }
}

fn summary(nodes: &[&Node], filter: &Filter) -> Markup {
    let mut counts = [0_usize; STATES.len()];
    for node in nodes {
        counts[state(node)] += 1;
    }
    let states = html! {
        @for ((name, tone), count) in STATES.into_iter().zip(counts).filter(|it| it.1 > 0) {
            @let only = Filter { state: Some(name.into()), ..filter.clone() };
            a .state-count href=(only.url(filter.view)) {
                (ui::badge(tone, &format!("{count} {name}")))
            }
        }
    };
    let totals = map::ResourceTotals::of(nodes);
    let (used, all) = (totals.allocated, totals.capacity);
    let memory = resources::memory(used.memory_bytes, all.memory_bytes);
    let gpus = resources::count("GPUs", used.gpus.into(), all.gpus.into());
    ui::facts([
        ("Nodes", states),
        ("CPUs allocated", resources::cpus(used.cpu, all.cpu)),
        ("Memory allocated", memory),
        ("GPUs allocated", gpus),
    ])
}

fn table(nodes: &[&Node], filter: &Filter) -> Markup {
    let (shown, pager) = paginate(nodes, filter.page, &filter.url(None));
    let has_gpus = shown.iter().any(|node| !node.gpus.is_empty());
    let rows = html! {
        @for node in shown {
            @let reason = node.status_reason.as_ref().or(node.drain_reason.as_ref());
            tr {
                th scope="row" { a href=(path(&["nodes", &node.name])) { (node.name) } }
                td { (state_badge(node)) }
                td { (role(node)) }
                @if let Some(all) = node.capacity {
                    @let used = node.allocated;
                    td data-label="CPUs" { (resources::cpus(used.cpu, all.cpu)) }
                    td data-label="Memory" {
                        (resources::memory(used.memory_bytes, all.memory_bytes))
                    }
                    @if has_gpus {
                        td data-label="GPUs" {
                            (resources::count("GPUs", used.gpus.into(), all.gpus.into()))
                        }
                    }
                    td .number data-label="Jobs" { (node.jobs) }
                } @else {
                    td .muted colspan=(3 + u8::from(has_gpus)) { "runs no jobs" }
                }
                td .number data-label="Disk free" { (disk::available(node.disk)) }
                td .clip data-label="Labels" { (ui::line(&labels(node).join(", "))) }
                td .clip { (ui::line(reason.map_or("", String::as_str))) }
            }
        }
    };
    let mut columns = vec!["Node", "State", "Role", "CPUs", "Memory"];
    columns.extend(has_gpus.then_some("GPUs"));
    columns.extend(["#Jobs", "#Disk free", "Labels", "Reason"]);
    html! { (ui::records("Nodes", &columns, &rows, "")) (pager) }
}

async fn licenses(session: &Session, page: Option<usize>) -> Result<Page> {
    let list: LicenseList = session.api.get(&["licenses"]).json().await?;
    let url = Filter::default().url(Some(View::Licenses));
    let (shown, pager) = paginate(&list.items, page, &url);
    let rows = html! {
        @for license in shown {
            tr {
                td { (license.name) }
                td { (resources::count(&license.name, license.used, license.total.into())) }
                td .number { (u64::from(license.total).saturating_sub(license.used)) }
            }
        }
    };
    let empty = "This cluster counts no software licenses. Administrators add them to the policy.";
    let table = ui::table("Licenses", &["License", "In use", "#Free"], &rows, empty);
    let page = Page::new("Nodes", ui::live("licenses", html! { (table) (pager) }));
    Ok(page.stream("/live?type=attempt").command(["licenses"]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster(size: u64) -> NodeList {
        let node = |id: u64| {
            let amount = json!({"cpu": 8.0, "memory_bytes": 1 << 30});
            let node = json!({
                "id": id, "name": format!("node-{id}"), "role": "worker", "raft_role": "none",
                "status": if id == 7_777 { "down" } else { "ready" }, "status_since": "",
                "schedulable": true, "runtime": "docker", "capacity": amount, "allocated": amount,
                "jobs": 1, "version": "1", "joined_at": "", "drain_reason": "x".repeat(1_000),
            });
            serde_json::from_value(node).unwrap()
        };
        let (items, alarms) = ((1..=size).map(node).collect(), Vec::new());
        NodeList { items, alarms }
    }

    #[test]
    fn views_of_10000_nodes_are_small() {
        let (all, mut filter) = (cluster(10_000), Filter::default());
        let (nodes, activity) = (selected(&all, &filter), gpus::Activity::default());
        let table = content(&all, &nodes, &filter, &activity).0;
        assert!(table.contains("1 to 50 of 10000") && table.contains(">node-50<"));
        filter.view = Some(View::Map);
        let map = content(&all, &nodes, &filter, &activity).0;
        assert!(map.contains("node-7751 to node-7800: 1 down"), "{map}");
        assert!(table.len() < 50_000 && map.len() < 80_000);
    }
}
