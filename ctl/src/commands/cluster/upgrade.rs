//! `admin upgrade status`: show the version of each node, and which node to upgrade next.

use api_types::cluster::upgrade::{NodeVersion, UpgradeStatus};
use api_types::nodes::NodeRole;

use super::raft::leader_url;
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl admin upgrade status`. Only the leader knows which heads are catching up, so it is asked
/// first.
///
/// # Errors
/// Returns the error of the server.
pub async fn status(session: &Session) -> Result<(), CliError> {
    let (client, request) = (session.client()?, Request::get("/upgrade"));
    let of_leader = match leader_url(client).await? {
        Some(url) => client.request_json_at(&url, &request).await.ok(),
        None => None,
    };
    let status: UpgradeStatus = match of_leader {
        Some(status) => status,
        None => client.request_json(&request).await?,
    };
    let summary = format!(
        "cluster version {}, newest release {}\nnext: {}\n",
        status.cluster_version,
        format::sanitize(&status.newest_version),
        format::sanitize(&status.next),
    );
    session
        .output
        .print_with_table(&status, &summary, &status.nodes, &columns())
}

fn columns() -> [Column<NodeVersion>; 6] {
    [
        Column::left("node", ColumnPriority::Always, |node, _| {
            format::sanitize(&node.name)
        }),
        Column::left("role", ColumnPriority::Normal, |node, _| {
            match (node.leader, node.role) {
                (true, _) => "leader".into(),
                (false, NodeRole::Head) => "head".into(),
                (false, NodeRole::Worker) => "worker".into(),
            }
        }),
        Column::left("status", ColumnPriority::Normal, |node, _| {
            node.status.as_str().into()
        }),
        Column::left("version", ColumnPriority::Always, |node, _| {
            format::sanitize(&node.version)
        }),
        Column::left("supports", ColumnPriority::Low, |node, _| {
            let (oldest, newest) = (node.oldest_cluster_version, node.newest_cluster_version);
            match oldest == newest {
                true => newest.to_string(),
                false => format!("{oldest}-{newest}"),
            }
        }),
        Column::left("restart", ColumnPriority::Always, |node, _| {
            let reason = node.reason.as_deref();
            reason.map_or_else(|| "safe".into(), format::sanitize)
        }),
    ]
}
