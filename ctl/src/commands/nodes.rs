//! `nodes`: list the nodes of the cluster, or show the details of one.

pub mod admin;
pub mod images;
pub mod join_token;

use api_types::nodes::{Alarm, Amount, DesiredRaftRole, Node, NodeList, NodeRole, NodeStatus};
use notation::availability::{gpu_details, gpu_state, withheld};

use crate::args::jobs::Nodes;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, fields, format};
use crate::session::Session;

/// `goctl nodes`.
///
/// # Errors
/// Returns an error if a node does not exist.
pub async fn nodes(session: &Session, args: &Nodes) -> Result<(), CliError> {
    let client = session.client()?;
    if args.nodes.is_empty() {
        let list: NodeList = client.request_json(&Request::get("/nodes")).await?;
        print(session, &list.items)?;
        for it in &list.alarms {
            session.output.status(&alarm(it, &session.output.view));
        }
        return Ok(());
    }
    let mut selected = Vec::new();
    for name in &args.nodes {
        selected.push(
            client
                .request_json::<Node>(&Request::get(format!("/nodes/{}", percent_encode(name))))
                .await?,
        );
    }
    match &selected[..] {
        [only] => {
            session.output.print_one(only, |view| page(only, view))?;
            crate::losses::print_of_node(session, &only.name, false).await
        }
        several => print(session, several),
    }
}

/// Prints nodes as a list.
///
/// # Errors
/// Returns an error if standard output is closed, or a column is unknown.
pub fn print(session: &Session, nodes: &[Node]) -> Result<(), CliError> {
    let gpu = match nodes.iter().any(|node| !node.gpus.is_empty()) {
        true => ColumnPriority::Normal,
        false => ColumnPriority::Wide,
    };
    let gpu = Column::right("gpu", gpu, |node: &Node, _| {
        used(node, |amount| amount.gpus.to_string())
    })
    .csv("gpus_allocated", |node, _| node.allocated.gpus.to_string())
    .csv("gpus", |node, _| node.gpus.len().to_string());
    let mut columns = columns(gpu);
    columns.extend(optional_columns(nodes));
    columns.push(disk_column());
    session.output.list(nodes, &columns)
}

/// Formats an alarm of the cluster as one line.
pub fn alarm(alarm: &Alarm, view: &View) -> String {
    let since = format::clock(&alarm.since, view);
    let message = alarm
        .message
        .as_deref()
        .unwrap_or("operators see the cause");
    format::sanitize(&format!("alarm {} since {since}: {message}", alarm.name))
}

/// Columns that are shown by default only if a node has a value for them.
fn optional_columns(nodes: &[Node]) -> [Column<Node>; 3] {
    let priority = |has_value: fn(&Node) -> bool| match nodes.iter().any(has_value) {
        true => ColumnPriority::Normal,
        false => ColumnPriority::Wide,
    };
    let deadlines = priority(|node| node.drain_deadline.is_some());
    let labelled = priority(|node| !node.labels.is_empty());
    [
        Column::left("deadline", deadlines, |node: &Node, view| {
            let deadline = node.drain_deadline.as_deref();
            deadline.map_or_else(String::new, |at| format::format_time(at, view))
        })
        .csv_name("drain_deadline"),
        Column::left("labels", labelled, |node, _| labels(node)),
        Column::left(
            "withheld",
            priority(|node| !withheld(node).is_empty()),
            |node, _| format::sanitize(&withheld(node)),
        ),
    ]
}

fn disk_column() -> Column<Node> {
    Column::right("disk-free", ColumnPriority::Named, |node: &Node, _| {
        format::or_empty(node.disk.map(|disk| format::size(disk.available_bytes)))
    })
    .csv("disk_available_bytes", |node, _| {
        format::or_empty(node.disk.map(|disk| disk.available_bytes))
    })
    .csv("disk_bytes", |node, _| {
        format::or_empty(node.disk.map(|disk| disk.size_bytes))
    })
}

/// Formats the labels of a node: `rack=r1,ssd`.
pub fn labels(node: &Node) -> String {
    let labels = node.labels.iter().map(|(key, value)| match value.as_str() {
        "" => key.clone(),
        value => format!("{key}={value}"),
    });
    format::sanitize(&labels.collect::<Vec<_>>().join(","))
}

fn columns(gpu: Column<Node>) -> Vec<Column<Node>> {
    vec![
        Column::left("node", ColumnPriority::Always, |node, _| {
            format::sanitize(&node.name)
        }),
        Column::right("id", ColumnPriority::Wide, |node, _| node.id.to_string()),
        Column::left("status", ColumnPriority::Always, status)
            .csv("status", |node, _| node.status.as_str().into()),
        Column::left("role", ColumnPriority::Normal, |node: &Node, _| role(node))
            .csv("role", |node, _| format::node_role(node.role).into())
            .csv("leader", |node, _| node.leader.to_string()),
        Column::right("cpu", ColumnPriority::Normal, |node: &Node, _| {
            used(node, |amount| format::cpus(amount.cpu))
        })
        .csv("cpu_allocated", |node, _| format::cpus(node.allocated.cpu))
        .csv("cpu", |node, _| {
            format::or_empty(
                node.capacity
                    .as_ref()
                    .map(|amount| format::cpus(amount.cpu)),
            )
        }),
        Column::right("mem", ColumnPriority::Normal, |node: &Node, _| {
            used(node, |amount| format::size(amount.memory_bytes))
        })
        .csv("memory_allocated_bytes", |node, _| {
            node.allocated.memory_bytes.to_string()
        })
        .csv("memory_bytes", |node, _| {
            format::or_empty(node.capacity.as_ref().map(|amount| amount.memory_bytes))
        }),
        gpu,
        Column::right("jobs", ColumnPriority::Low, |node, _| node.jobs.to_string()),
        Column::left("runtime", ColumnPriority::Low, |node, _| {
            if node.capacity.is_some() {
                format::sanitize(&node.runtime)
            } else {
                "-".into()
            }
        }),
        Column::left("version", ColumnPriority::Wide, |node, _| {
            format::sanitize(&node.version)
        }),
        Column::left("address", ColumnPriority::Wide, |node: &Node, _| {
            format::sanitize(&node.peer_addr)
        })
        .csv_name("peer_addr"),
        Column::left("api", ColumnPriority::Wide, |node: &Node, _| {
            format::sanitize(&node.api_addr)
        })
        .csv_name("api_addr"),
        Column::left("since", ColumnPriority::Wide, |node: &Node, view| {
            format::format_time(&node.status_since, view)
        })
        .csv_name("status_since"),
        Column::left("reason", ColumnPriority::Low, |node: &Node, _| {
            node.status_reason
                .as_deref()
                .map_or_else(String::new, format::sanitize)
        })
        .csv_name("status_reason"),
        Column::left("drained", ColumnPriority::Low, |node: &Node, _| {
            node.drain_reason
                .as_deref()
                .map_or_else(String::new, format::sanitize)
        })
        .csv_name("drain_reason"),
    ]
}

/// Formats allocated and total resources: `0.5/4`.
fn used(node: &Node, part: fn(&Amount) -> String) -> String {
    match &node.capacity {
        Some(capacity) => format!("{}/{}", part(&node.allocated), part(capacity)),
        None => "-".into(),
    }
}

fn status(node: &Node, view: &View) -> String {
    let text = match (node.status, &node.drain_reason) {
        (NodeStatus::Ready, Some(_)) => "DRAINED".into(),
        (status, _) => status.as_str().to_uppercase(),
    };
    if !view.color {
        return text;
    }
    let code = match (node.status, &node.drain_reason) {
        (NodeStatus::Ready, None) => "32",
        (NodeStatus::Ready | NodeStatus::Initializing | NodeStatus::Suspect, _) => "33",
        (NodeStatus::Down | NodeStatus::NotReady, _) => "31",
    };
    format!("\u{1b}[{code}m{text}\u{1b}[0m")
}

/// Formats the role of a node; the leader has an asterisk.
fn role(node: &Node) -> String {
    let role = match (node.role, node.raft_role) {
        (NodeRole::Worker, _) => "worker",
        (NodeRole::Head, DesiredRaftRole::Voter) => "head",
        (NodeRole::Head, DesiredRaftRole::Learner) => "head (learner)",
        (NodeRole::Head, DesiredRaftRole::None) => "head (non-member)",
    };
    format!("{role}{}", if node.leader { "*" } else { "" })
}

/// One line for each GPU.
fn gpus(node: &Node) -> Option<String> {
    let lines = node.gpus.iter().map(|gpu| {
        let state = gpu_state(gpu);
        let memory = format::or_empty(
            gpu.memory_bytes
                .map(|bytes| format!(" {}", format::size(bytes))),
        );
        format::sanitize(&format!("{} {}{memory}, {state}", gpu.id, gpu.model))
    });
    (!node.gpus.is_empty()).then(|| lines.collect::<Vec<_>>().join("\n"))
}

/// One line for each GPU that has jobs or a condition.
fn gpu_users(node: &Node) -> Option<String> {
    let details = node
        .gpus
        .iter()
        .map(|gpu| (&gpu.id, gpu_details(gpu)))
        .filter(|(_, text)| !text.is_empty());
    let lines =
        Vec::from_iter(details.map(|(id, text)| format::sanitize(&format!("{id}: {text}"))));
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn scratch(node: &Node) -> Option<String> {
    node.capacity?.scratch_bytes?;
    Some(
        used(node, |amount| {
            format::size(amount.scratch_bytes.unwrap_or(0))
        }) + " allocated",
    )
}

fn page(node: &Node, view: &View) -> String {
    let capacity = node.capacity.as_ref().map(|_| {
        let cpu = used(node, |amount| format::cpus(amount.cpu));
        let memory = used(node, |amount| format::size(amount.memory_bytes));
        format!(
            "{cpu} cpu, {memory} memory allocated, {} jobs, {}",
            node.jobs, node.runtime
        )
    });
    let offered = node.offered.as_ref().map(|offered| {
        let (cpu, memory) = (
            format::cpus(offered.cpu),
            format::size(offered.memory_bytes),
        );
        let name = format::sanitize(&node.name);
        let gpus = (offered.gpus > 0).then(|| format!(", {} gpu", offered.gpus));
        let amount = format!("{cpu} cpu, {memory} memory{}", gpus.unwrap_or_default());
        let scratch = format::or_empty(
            offered
                .scratch_bytes
                .filter(|bytes| Some(*bytes) > node.capacity.and_then(|it| it.scratch_bytes))
                .map(|bytes| format!(", {} scratch", format::size(bytes))),
        );
        format!("{amount}{scratch}; to use all of it, run goctl admin node undrain {name}")
    });
    let some = |text: &str| (!text.is_empty()).then(|| format::sanitize(text));
    let status = format!(
        "{}, {}",
        status(node, view),
        format::format_time(&node.status_since, view)
    );
    fields::format_fields(&[
        (
            "node",
            Some(format!("{}  {}", node.id, format::sanitize(&node.name))),
        ),
        ("status", Some(status)),
        (
            "reason",
            node.status_reason.as_deref().map(format::sanitize),
        ),
        (
            "drained",
            node.drain_reason.as_deref().map(format::sanitize),
        ),
        (
            "deadline",
            node.drain_deadline
                .as_deref()
                .map(|at| format::clock(at, view)),
        ),
        ("labels", some(&labels(node))),
        ("role", Some(role(node))),
        ("jobs", capacity.or(Some("runs no jobs".into()))),
        ("gpus", gpus(node)),
        ("on gpus", gpu_users(node)),
        ("withheld", some(&withheld(node))),
        ("scratch", scratch(node)),
        ("offers", offered),
        ("version", some(&node.version)),
        ("address", some(&node.peer_addr)),
        ("api", some(&node.api_addr)),
        ("joined", Some(format::format_time(&node.joined_at, view))),
    ])
}
