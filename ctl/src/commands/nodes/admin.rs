//! `admin head` and `admin node`: manage Raft members, and label, drain or remove nodes.

use std::collections::BTreeMap;

use api_types::cluster::raft::RemovalQuery;
use api_types::nodes::{
    DesiredRaftRole, DrainRequest, GpuDrainRequest, LabelRequest, Node, NodeList, NodeRole,
    NodeStatus, RaftMemberRequest,
};
use api_types::scheduling::preview::PreviewKind;
use jiff::Timestamp;
use reqwest::Method;
use serde_json::json;

use crate::args::admin::{Head, Node as NodeArgs};
use crate::client::{Request, percent_encode};
use crate::commands::nodes;
use crate::commands::scheduling::preview;
use crate::error::CliError;
use crate::output::format;
use crate::session::Session;

/// `goctl admin head …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn head(session: &Session, args: Head) -> Result<(), CliError> {
    let query = removal_query(matches!(
        args,
        Head::Demote {
            lose_uploads: true,
            ..
        } | Head::Remove {
            lose_uploads: true,
            ..
        }
    ));
    let (name, raft_role, result) = match args {
        Head::List => {
            let list: NodeList = session
                .client()?
                .request_json(&Request::get("/nodes"))
                .await?;
            let heads = list
                .items
                .into_iter()
                .filter(|node| node.role == NodeRole::Head);
            return nodes::print(session, &heads.collect::<Vec<_>>());
        }
        Head::Promote { head } => (
            head,
            DesiredRaftRole::Voter,
            "becomes a voter once it is up to date",
        ),
        Head::Demote { head, .. } => (head, DesiredRaftRole::Learner, "becomes a learner"),
        Head::Remove { head, yes, .. } => {
            let name = format::sanitize(&head);
            session.confirm(&format!("Remove {name} from the Raft cluster?"), yes)?;
            (head, DesiredRaftRole::None, "leaves the Raft cluster")
        }
    };
    let request = Request::new(
        Method::PUT,
        format!("/raft/members/{}", percent_encode(&name)),
    );
    let request = request
        .query(&query)?
        .body(&RaftMemberRequest { raft_role })?;
    let node: Node = session.client()?.request_json(&request).await?;
    if raft_role != DesiredRaftRole::Voter {
        crate::commands::cluster::raft::wait_demoted(session.client()?, &node).await?;
    } else if !matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady) {
        let name = format::sanitize(&node.name);
        crate::output::print_stderr(&format!(
            "warning: {name} does not respond; until it does, no other head can leave"
        ));
    }
    session.output.print_one(&node, |_| {
        format!("{} {result}\n", format::sanitize(&node.name))
    })?;
    if !session.output.is_document() {
        session
            .output
            .status("  to see the progress: goctl admin raft status");
    }
    Ok(())
}

/// `goctl admin node …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn node(session: &Session, args: NodeArgs) -> Result<(), CliError> {
    let client = session.client()?;
    let path = |name: &str| format!("/nodes/{}", percent_encode(name));
    let drain = |name: &str| format!("{}/drain", path(name));
    let of_gpu =
        |name: &str, gpu: &str| format!("{}/gpus/{}/drain", path(name), percent_encode(gpu));
    let (request, result) = match args {
        NodeArgs::Label { node, labels } => return label(session, &path(&node), labels).await,
        NodeArgs::Drain {
            node,
            gpu: Some(gpu),
            reason,
            ..
        } => (
            Request::new(Method::POST, of_gpu(&node, &gpu))
                .body(&GpuDrainRequest { reason })?
                .idempotent(),
            "gives that GPU to no new jobs",
        ),
        NodeArgs::Undrain {
            node,
            gpu: Some(gpu),
            ..
        } => (
            Request::new(Method::DELETE, of_gpu(&node, &gpu)),
            "has that GPU undrained",
        ),
        NodeArgs::Drain {
            node,
            gpu: None,
            reason,
            deadline,
            preview,
        } => {
            let deadline = drain_deadline(session, deadline.as_deref())?;
            if preview {
                return preview::print(
                    session,
                    PreviewKind::Drain,
                    node,
                    Some(json!(DrainRequest { reason, deadline })),
                )
                .await;
            }

            crate::losses::print_of_node(session, &node, false).await?;
            // Repeating the request has no effect.
            let request = Request::new(Method::POST, drain(&node))
                .body(&DrainRequest { reason, deadline })?;
            (request.idempotent(), "drained")
        }
        NodeArgs::Undrain {
            node,
            preview,
            gpu: None,
        } => {
            if preview {
                return preview::print(session, PreviewKind::Drain, node, None).await;
            }
            (Request::new(Method::DELETE, drain(&node)), "undrained")
        }
        NodeArgs::Remove {
            node,
            yes,
            lose_uploads,
            lose_results,
        } => {
            let name = format::sanitize(&node);
            if lose_results {
                crate::losses::print_of_node(session, &node, true).await?;
            }
            session.confirm(&format!("Remove node {name} permanently?"), yes)?;
            let request = Request::new(Method::DELETE, path(&node));
            let options = [
                ("lose_uploads", lose_uploads),
                ("lose_results", lose_results),
            ];
            let query = BTreeMap::from_iter(options.into_iter().filter(|(_, is_set)| *is_set));
            client.execute(&request.query(&query)?.slow()).await?;
            return session.output.stdout(&format!("node {name} removed\n"));
        }
    };
    let node: Node = client.request_json(&request).await?;
    session.output.print_one(&node, |view| {
        let mut line = format!("{} {result}", format::sanitize(&node.name));
        if node.drain_reason.is_some() && node.jobs > 0 {
            line.push_str(&format!("; jobs still running: {}", node.jobs));
        }
        if let Some(deadline) = &node.drain_deadline {
            line.push_str(&format!("; deadline: {}", format::clock(deadline, view)));
        }
        line + "\n"
    })
}

fn removal_query(lose_uploads: bool) -> RemovalQuery {
    RemovalQuery {
        lose_uploads: lose_uploads.then_some(true),
    }
}

/// Refuses a deadline in the past: it is probably mistyped, and would preempt the jobs at once.
fn drain_deadline(session: &Session, text: Option<&str>) -> Result<Option<String>, CliError> {
    let deadline = session.future_timestamp("--deadline", text)?;
    let at = deadline
        .as_ref()
        .and_then(|at| at.parse::<Timestamp>().ok());
    if let Some(at) = at.filter(|at| *at < session.output.view.now) {
        return Err(CliError::usage(format!("the deadline {at} is in the past"))
            .field("--deadline")
            .hint("to preempt the jobs at once, use --deadline now"));
    }
    Ok(deadline)
}

async fn label(
    session: &Session,
    path: &str,
    changes: Vec<(String, Option<String>)>,
) -> Result<(), CliError> {
    let mut body = LabelRequest::default();
    // The last change of a key counts.
    for (key, value) in BTreeMap::from_iter(changes) {
        match value {
            Some(value) => body.set.extend([(key, value)]),
            None => body.remove.push(key),
        }
    }
    let request = Request::new(Method::POST, format!("{path}/labels")).body(&body)?;
    let node: Node = session
        .client()?
        .request_json(&request.idempotent())
        .await?;
    let name = format::sanitize(&node.name);
    session
        .output
        .print_one(&node, |_| match node.labels.len() {
            0 => format!("{name} has no labels\n"),
            1.. => format!("{name} has the labels {}\n", nodes::labels(&node)),
        })
}
