//! `admin head` and `admin node`: manage Raft members, and drain or remove nodes.

use api_types::node::{DesiredRaftRole, DrainRequest, Node, NodeList, NodeRole, RaftMemberRequest};
use reqwest::Method;

use crate::args::admin::{Head, Node as NodeArgs};
use crate::client::{Request, percent_encode};
use crate::commands::nodes;
use crate::error::CliError;
use crate::output::format;
use crate::session::Session;

/// `goctl admin head …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn head(session: &Session, args: Head) -> Result<(), CliError> {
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
        Head::Demote { head } => (head, DesiredRaftRole::Learner, "becomes a learner"),
        Head::Remove { head, yes } => {
            let name = format::sanitize(&head);
            session.confirm(&format!("Remove {name} from the Raft cluster?"), yes)?;
            (head, DesiredRaftRole::None, "leaves the Raft cluster")
        }
    };
    let request = Request::new(
        Method::PUT,
        format!("/raft/members/{}", percent_encode(&name)),
    );
    let request = request.body(&RaftMemberRequest { raft_role })?;
    let node: Node = session.client()?.request_json(&request).await?;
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
    let (request, result) = match args {
        NodeArgs::Drain { node, reason } => {
            // Draining a drained node has no effect.
            let request =
                Request::new(Method::POST, drain(&node)).body(&DrainRequest { reason })?;
            (request.idempotent(), "drained")
        }
        NodeArgs::Undrain { node } => (Request::new(Method::DELETE, drain(&node)), "undrained"),
        NodeArgs::Remove { node, yes } => {
            let name = format::sanitize(&node);
            session.confirm(&format!("Remove node {name} permanently?"), yes)?;
            client
                .execute(&Request::new(Method::DELETE, path(&node)))
                .await?;
            return session.output.stdout(&format!("node {name} removed\n"));
        }
    };
    let node: Node = client.request_json(&request).await?;
    session
        .output
        .print_one(&node, |_| match (node.drain_reason.is_some(), node.jobs) {
            (true, jobs) if jobs > 0 => {
                format!(
                    "{} {result}; jobs still running: {jobs}\n",
                    format::sanitize(&node.name)
                )
            }
            (true | false, _) => format!("{} {result}\n", format::sanitize(&node.name)),
        })
}
