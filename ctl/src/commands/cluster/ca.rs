//! `admin ca`: show and replace the certificate authority (CA), and set the lifetime of
//! certificates.

use std::time::Duration;

use api_types::cluster::ca::{CaRequest, CaStatus, NodeCertificate};
use api_types::nodes::NodeStatus;
use reqwest::Method;

use crate::args::admin::Ca;
use crate::client::Request;
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, format};
use crate::session::Session;

/// Interval at which the progress of a rotation is read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Nodes that are named in one line.
const NAMES_MAX: usize = 5;

/// `goctl admin ca …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Ca) -> Result<(), CliError> {
    let client = session.client()?;
    let status: CaStatus = match args {
        Ca::Status => client.request_json(&Request::get("/ca")).await?,
        Ca::Set { lifetime } => {
            let body = CaRequest {
                certificate_lifetime_seconds: lifetime,
            };
            let request = Request::new(Method::PUT, "/ca").body(&body)?.idempotent();
            client.request_json(&request).await?
        }
        Ca::Rotate { detach, yes } => {
            let prompt = "Replace the CA? Jobs continue, but open sessions in them end.";
            session.confirm(prompt, yes)?;
            let request = Request::new(Method::POST, "/ca/rotate");
            let started = client.request_json(&request).await?;
            match detach {
                true => started,
                false => client.with_timeout(wait(session, started)).await?,
            }
        }
        Ca::Finish => {
            let request = Request::new(Method::POST, "/ca/finish").idempotent();
            client.request_json(&request).await?
        }
    };
    let summary = summary(&status, &session.output.view);
    session
        .output
        .print_with_table(&status, &summary, &status.nodes, &columns())
}

/// Waits until the head and all connected nodes trust only the new CA.
async fn wait(session: &Session, mut status: CaStatus) -> Result<CaStatus, CliError> {
    let generation = status.rotation.as_ref().map_or(0, |new| new.generation);
    let mut last_count = 0;
    loop {
        let is_awaited = |node: &NodeCertificate| {
            matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady)
                && node.trusts < Some(generation)
        };
        if status.generation >= generation && !status.nodes.iter().any(is_awaited) {
            return Ok(status);
        }
        let waiting = (status.rotation.as_ref()).map_or(&[][..], |new| &new.waiting_for);
        if std::mem::replace(&mut last_count, waiting.len()) != waiting.len() && last_count > 0 {
            (session.output).status(&format!("waiting for {}", names(waiting)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let request = Request::get("/ca");
        status = session.client()?.request_json_retrying(&request).await?;
    }
}

fn names(nodes: &[String]) -> String {
    let named = format::sanitize(&nodes[..nodes.len().min(NAMES_MAX)].join(", "));
    match nodes.len().saturating_sub(NAMES_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn summary(status: &CaStatus, view: &View) -> String {
    let mut text = format!(
        "CA {}, expires {}\nSHA-256 {}\nnode certificates are valid for {}\n",
        status.generation,
        format::format_time(&status.expires_at, view),
        format::sanitize(&status.sha256),
        format::days(status.certificate_lifetime_seconds),
    );
    if let Some(rotation) = &status.rotation {
        let progress = match &rotation.finished_at {
            Some(at) => format!("finished {}", format::format_time(at, view)),
            None if rotation.waiting_for.is_empty() => "is finishing".into(),
            None => format!("waits for {}", names(&rotation.waiting_for)),
        };
        text += &format!("the rotation to CA {} {progress}\n", rotation.generation);
    }
    text
}

fn columns() -> [Column<NodeCertificate>; 5] {
    fn ca(generation: Option<u32>) -> String {
        generation.map_or_else(|| "-".into(), |generation| generation.to_string())
    }
    [
        Column::left("node", ColumnPriority::Always, |node, _| {
            format::sanitize(&node.name)
        }),
        Column::left("status", ColumnPriority::Normal, |node, _| {
            node.status.as_str().into()
        }),
        Column::right("issuer", ColumnPriority::Always, |node, _| {
            ca(node.signed_by)
        }),
        Column::right("trusts", ColumnPriority::Always, |node, _| ca(node.trusts)),
        Column::left(
            "expires",
            ColumnPriority::Always,
            |node: &NodeCertificate, view| match &node.expires_at {
                Some(at) => format::format_time(at, view),
                None => "-".into(),
            },
        )
        .csv_name("expires_at"),
    ]
}
