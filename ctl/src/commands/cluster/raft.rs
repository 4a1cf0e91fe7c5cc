//! `admin raft`: show the status of the Raft log, and transfer leadership.
//!
//! Only the leader knows the progress of the other heads, so the status is requested from it.

use std::time::{Duration, Instant};

use api_types::cluster::ClusterInfo;
use api_types::cluster::raft::{Member, RaftStatus, TransferRequest};
use api_types::nodes::{DesiredRaftRole, Node};
use reqwest::Method;

use crate::args::admin::Raft;
use crate::client::{Client, Request};
use crate::commands::nodes;
use crate::error::{CliError, ErrorKind};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, format};
use crate::session::Session;

/// How long a demoted or removed head may keep its vote, and how often that is checked.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(15);
const DEMOTION_INTERVAL: Duration = Duration::from_millis(200);

/// `goctl admin raft …`.
///
/// # Errors
/// Returns the error of the server, or an error if there is no leader.
pub async fn run(session: &Session, args: Raft) -> Result<(), CliError> {
    match args {
        Raft::Status { local } => {
            let status = status(session.client()?, local).await?;
            print(session, &status)
        }
        Raft::Transfer { to } => transfer(session, to).await,
    }
}

/// Returns the status as seen by the leader, or, if it is unreachable, by the head that responds.
async fn status(client: &Client, local: bool) -> Result<RaftStatus, CliError> {
    let request = Request::get("/raft");
    let first: RaftStatus = client.request_json(&request).await?;
    if local || first.leader.is_none() || first.leader == Some(first.node) {
        return Ok(first);
    }
    let Some(url) = leader_url(client).await? else {
        return Ok(first);
    };
    match client.request_json_at::<RaftStatus>(&url, &request).await {
        Ok(second) => Ok(second),
        Err(error) => {
            crate::output::print_stderr(&format!("the leader does not respond: {}", error.message));
            Ok(first)
        }
    }
}

pub(in crate::commands) async fn leader_url(client: &Client) -> Result<Option<String>, CliError> {
    let info: ClusterInfo = client.request_json(&Request::get("/cluster")).await?;
    Ok(info
        .heads
        .into_iter()
        .find(|head| head.leader)
        .map(|head| head.url))
}

async fn transfer(session: &Session, to: Option<String>) -> Result<(), CliError> {
    let client = session.client()?;
    let url = leader_url(client).await?.ok_or_else(|| {
        CliError::new(ErrorKind::Unreachable, "no leader").hint("goctl admin raft status")
    })?;
    let request = Request::new(Method::POST, "/raft/transfer").body(&TransferRequest { to })?;
    let status: RaftStatus = client.request_json_at(&url, &request).await?;
    let leader = status
        .leader
        .map_or_else(|| "none yet".into(), |id| name_of(&status, id));
    session
        .output
        .print_one(&status, |_| format!("leader: {leader}\n"))
}

/// Waits until a head that was demoted or removed is no voter.
pub(in crate::commands) async fn wait_demoted(
    client: &Client,
    head: &Node,
) -> Result<(), CliError> {
    let deadline = Instant::now() + DEMOTION_TIMEOUT;
    loop {
        // Errors are expected while the leader, or the head that answers, leaves.
        let status = leader_status(client).await;
        let votes = |member: &Member| member.node == head.id && member.voter;
        if status
            .as_ref()
            .is_some_and(|status| !status.members.iter().any(votes))
        {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let is_awaited =
                |member: &&Member| !member.voter && member.desired_role == DesiredRaftRole::Voter;
            let awaited = status
                .iter()
                .flat_map(|status| &status.members)
                .find(is_awaited);
            let cause = match awaited.map(|member| format::sanitize(&member.name)) {
                Some(name) => format!("{name} must catch up first; start it, or remove it too"),
                None => "no quorum has confirmed the change".into(),
            };
            let message = format!("{} still votes: {cause}", format::sanitize(&head.name));
            let hint = "the request stays in effect; see `goctl admin raft status`";
            return Err(CliError::new(ErrorKind::Conflict, message).hint(hint));
        }
        tokio::time::sleep(DEMOTION_INTERVAL).await;
    }
}

/// The status at the leader, or else at any head; `None` if none responds.
async fn leader_status(client: &Client) -> Option<RaftStatus> {
    let request = Request::get("/raft");
    let at_leader = async {
        let url = leader_url(client).await.ok()??;
        client.request_json_at(&url, &request).await.ok()
    };
    match at_leader.await {
        Some(status) => Some(status),
        // Behind a load balancer, the leader's own address may be unreachable.
        None => client.request_json(&request).await.ok(),
    }
}

fn name_of(status: &RaftStatus, id: u64) -> String {
    let member = status.members.iter().find(|member| member.node == id);
    let name = member
        .map(|member| member.name.as_str())
        .filter(|name| !name.is_empty());
    name.map_or_else(|| format!("node {id}"), format::sanitize)
}

fn print(session: &Session, status: &RaftStatus) -> Result<(), CliError> {
    let rows: Vec<Row> = status
        .members
        .iter()
        .map(|member| Row::of(member, status))
        .collect();
    let alarms = (status.alarms.iter()).map(|it| nodes::alarm(it, &session.output.view) + "\n");
    let backup = status.last_backup_at.iter();
    let backup = backup.map(|at| format::format_time(at, &session.output.view));
    let backup = backup.map(|at| format!("last backup {at}\n"));
    let summary = summary(status) + &uploads(status) + &backup.chain(alarms).collect::<String>();
    session
        .output
        .print_with_table(status, &summary, &rows, &columns())
}

/// Formats the status of the whole log.
fn summary(status: &RaftStatus) -> String {
    let leader = status
        .leader
        .map_or_else(|| "none".into(), |id| name_of(status, id));
    let snapshot = status
        .snapshot
        .map_or_else(|| "none".into(), |index| index.to_string());
    let quorum = status.quorum_ack_age_ms.map_or_else(String::new, |age| {
        format!(", last quorum contact {age} ms ago")
    });
    let missing = match status.missing_segments {
        0 => String::new(),
        count => format!(", {count} segments still to fetch"),
    };
    format!(
        "term {}, leader {leader}{quorum}\n\
         log {}, committed {}, applied {}, snapshot {snapshot}   (reported by {})\n\
         history {}{missing}\n",
        status.term,
        status.last_log,
        status.committed,
        status.applied,
        format::sanitize(&status.name),
        format::size(status.history_bytes),
    )
}

/// Says which heads lack blobs. Empty if the cluster has no uploads.
fn uploads(status: &RaftStatus) -> String {
    if status.uploads == 0 && status.lost_uploads == 0 {
        return String::new();
    }
    let gaps = status.members.iter().filter_map(|member| {
        let name = name_of(status, member.node);
        Some(match member.missing_blobs {
            Some(0) => return None,
            Some(count) if member.no_room_for_blobs => {
                format!("  {name} lacks {count} of their blobs, and has no room for them\n")
            }
            Some(count) => format!("  {name} lacks {count} of their blobs\n"),
            None => format!("  {name} does not say which it has\n"),
        })
    });
    let gaps = String::from_iter(gaps);
    let place = if gaps.is_empty() && status.uploads > 0 {
        " on every head"
    } else {
        ""
    };
    let lost = match status.lost_uploads {
        0 => String::new(),
        count => format!(", {count} lost"),
    };
    format!("uploads {}{place}{lost}\n{gaps}", status.uploads)
}

/// A head in the list of members.
struct Row {
    name: String,
    id: u64,
    role: &'static str,
    desired: &'static str,
    matched: Option<u64>,
    lag: Option<u64>,
    addr: String,
}

impl Row {
    fn of(member: &Member, status: &RaftStatus) -> Row {
        Row {
            name: format::sanitize(&member.name),
            id: member.node,
            role: match (status.leader == Some(member.node), member.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            },
            desired: member.desired_role.into(),
            matched: member.matched,
            lag: member.lag,
            addr: format::sanitize(&member.addr),
        }
    }
}

fn columns() -> [Column<Row>; 7] {
    fn number(value: Option<u64>) -> String {
        value.map_or_else(|| "-".into(), |value| value.to_string())
    }
    let lag: fn(&Row, &View) -> String = |row, _| number(row.lag);
    [
        Column::left("head", ColumnPriority::Always, |row, _| row.name.clone()),
        Column::right("id", ColumnPriority::Normal, |row, _| row.id.to_string()),
        Column::left("role", ColumnPriority::Always, |row, _| row.role.into()),
        Column::left("desired", ColumnPriority::Low, |row, _| row.desired.into()),
        Column::right("match", ColumnPriority::Normal, |row: &Row, _| {
            number(row.matched)
        })
        .csv("match", |row, _| format::or_empty(row.matched)),
        Column::right("lag", ColumnPriority::Always, lag)
            .csv("lag", |row, _| format::or_empty(row.lag)),
        Column::left("address", ColumnPriority::Low, |row, _| row.addr.clone()),
    ]
}
