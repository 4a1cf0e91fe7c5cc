//! `admin debug bundle`: collect what a bug report needs in one archive.
//!
//! Jobs, secrets, tokens and keys are never requested. Whatever fails is listed in the manifest.

mod archive;
mod redact;

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use api_types::cluster::health::NodeDiagnostics;
use api_types::cluster::raft::RaftStatus;
use api_types::nodes::{Node, NodeList, NodeRole, NodeStatus};
use api_types::problem::code;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::archive::Archive;
use super::health::{HeadReport, ask_heads, best_report, merge};
use crate::args::admin::DebugCommand;
use crate::client::events::SseDecoder;
use crate::client::{Client, Request, response_interrupted};
use crate::error::{CliError, ErrorKind};
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Nodes whose logs are collected if none are named.
const NODES_MAX: usize = 100;
/// Nodes that are asked at the same time.
const CONCURRENT_NODES_MAX: usize = 8;
/// Events in the bundle, and the log entries in which they are looked for.
const EVENTS_MAX: usize = 1_000;
/// Time for one file.
const FILE_TIMEOUT: Duration = Duration::from_secs(30);
/// Files about the whole cluster, and their requests.
const CLUSTER_FILES: [(&str, &str); 8] = [
    ("cluster.json", "/cluster"),
    ("versions.json", "/upgrade"),
    ("nodes.json", "/nodes"),
    ("policy.json", "/policy"),
    ("queues.json", "/queues"),
    ("reservations.json", "/reservations"),
    ("certificates.json", "/ca"),
    ("audit.json", "/audit?limit=1000"),
];

/// `goctl admin debug …`.
pub(in crate::commands) async fn run(
    session: &Session,
    args: DebugCommand,
) -> Result<(), CliError> {
    let DebugCommand::Bundle { file, node: names } = args;
    let (client, now) = (session.client()?, session.output.view.now);
    let heads = ask_heads(client).await;
    let health = merge(&heads)?;
    let default = || format!("godocker-debug-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ"));
    let path = file.unwrap_or_else(|| PathBuf::from(default()));
    let written = async {
        let mut archive = Archive::create(&path, now)?;
        archive.add("health.json", pretty(&health))?;
        collect(client, &heads, &names, &mut archive).await?;
        archive.finish()
    };
    let failed = |error: io::Error| CliError::failed(format!("{}: {error}", path.display()));
    let manifest = written.await.map_err(failed)?;
    for missing in &manifest.missing {
        let line = format!("missing {}: {}", missing.path, missing.reason);
        print_stderr(&format::sanitize(&line));
    }
    let (files, missing) = (manifest.files.len(), manifest.missing.len());
    session.output.print_one(&manifest, |_| {
        format!("{}: {files} files, {missing} missing\n", path.display())
    })
}

async fn collect(
    client: &Client,
    heads: &[HeadReport],
    names: &[String],
    archive: &mut Archive,
) -> io::Result<()> {
    let mut urls = Vec::new();
    for head in heads {
        let dir = format!("heads/{}", file_name(&head.name));
        if let Err(error) = &head.health {
            archive.note_missing(&dir, &error.message);
            continue;
        }
        urls.push(head.url.as_str());
        let raft = document(client, &head.url, "/raft").await;
        archive.add(&format!("{dir}/raft.json"), raft)?;
        let metrics = text(client, &head.url, "/metrics").await;
        archive.add(&format!("{dir}/metrics.txt"), metrics)?;
    }
    let Some(best) = best_report(heads).map(|head| head.url.as_str()) else {
        let reason = "no head responds; use `journalctl -u goagent` on the machines";
        archive.note_missing("nodes", reason);
        return Ok(());
    };
    for (file, path) in CLUSTER_FILES {
        archive.add(file, document(client, best, path).await)?;
    }
    archive.add("events.jsonl", events(client, best).await)?;
    match json::<NodeList>(client, best, "/nodes").await {
        Ok(list) => {
            archive.add("alarms.json", pretty(&list.alarms))?;
            let nodes = select(list.items, names, archive);
            urls.sort_by_key(|url| *url != best);
            collect_nodes(client, &urls, &nodes, archive).await
        }
        Err(error) => archive.add("nodes", Err(error)),
    }
}

/// The nodes to ask: the heads, and the named ones or first those with problems.
fn select(mut nodes: Vec<Node>, names: &[String], archive: &mut Archive) -> Vec<Node> {
    if !names.is_empty() {
        let is_unknown = |name: &&String| nodes.iter().all(|node| node.name != **name);
        for name in names.iter().filter(is_unknown) {
            archive.note_missing(&format!("nodes/{name}"), "there is no such node");
        }
        nodes.retain(|node| node.role == NodeRole::Head || names.contains(&node.name));
        return nodes;
    }
    nodes.sort_by_key(|node| {
        let is_well = node.status == NodeStatus::Ready && node.drain_reason.is_none();
        // A node that is down cannot respond.
        let is_down = node.status == NodeStatus::Down;
        (node.role != NodeRole::Head, is_down, is_well)
    });
    if nodes.len() > NODES_MAX {
        let others = nodes.len() - NODES_MAX;
        let reason = format!("{others} more nodes were not asked; name them with --node");
        archive.note_missing("nodes", &reason);
        nodes.truncate(NODES_MAX);
    }
    nodes
}

async fn collect_nodes(
    client: &Client,
    urls: &[&str],
    nodes: &[Node],
    archive: &mut Archive,
) -> io::Result<()> {
    let requests = nodes.iter().map(|node| diagnostics(client, urls, node));
    let mut responses = stream::iter(requests).buffered(CONCURRENT_NODES_MAX);
    while let Some((node, response)) = responses.next().await {
        let dir = format!("nodes/{}", file_name(&node.name));
        match response {
            Ok(NodeDiagnostics { config, log }) => {
                archive.add(&format!("{dir}/goagent.toml"), Ok(config))?;
                archive.add(&format!("{dir}/goagent.log"), Ok(log))?;
            }
            Err(error) => archive.note_missing(&dir, &error.message),
        }
    }
    Ok(())
}

/// Tries each head: in a partition, only some have a connection to the node.
async fn diagnostics<'a>(
    client: &Client,
    urls: &[&str],
    node: &'a Node,
) -> (&'a Node, Result<NodeDiagnostics, CliError>) {
    let path = format!("/nodes/{}/diagnostics", node.id);
    let mut result = Err(CliError::failed("no head responds"));
    for url in urls {
        result = json(client, url, &path).await;
        if !(result.as_ref()).is_err_and(|error| error.kind == ErrorKind::Unreachable) {
            break;
        }
    }
    (node, result)
}

/// The latest events, one JSON object per line.
async fn events(client: &Client, url: &str) -> Result<String, CliError> {
    let applied = json::<RaftStatus>(client, url, "/raft").await?.applied;
    let mut entries = EVENTS_MAX as u64;
    loop {
        let after = applied.saturating_sub(entries);
        let path = format!("/events?follow=false&after={after}");
        match in_time(last_events(client, url, &path)).await {
            Err(error) if error.has_code(code::EVENTS_EXPIRED) && entries > 0 => entries /= 10,
            result => return result,
        }
    }
}

async fn last_events(client: &Client, url: &str, path: &str) -> Result<String, CliError> {
    let mut response = client.send_to(url, &Request::get(path)).await?;
    let (mut decoder, mut lines) = (SseDecoder::default(), VecDeque::new());
    let interrupted = |error| response_interrupted(&error);
    while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
        let messages = decoder.push(&chunk);
        let messages = messages.map_err(|_| CliError::failed("an event is too long"))?;
        let data = messages.into_iter().map(|message| message.data);
        lines.extend(data.filter(|it| !it.is_empty()).map(|it| it + "\n"));
        lines.drain(..lines.len().saturating_sub(EVENTS_MAX));
    }
    Ok(lines.into_iter().collect())
}

async fn in_time<T>(request: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let response = tokio::time::timeout(FILE_TIMEOUT, request).await;
    response.unwrap_or_else(|_elapsed| {
        let message = format!("no response within {} s", FILE_TIMEOUT.as_secs());
        Err(CliError::new(ErrorKind::Unreachable, message))
    })
}

async fn json<T: DeserializeOwned>(client: &Client, url: &str, path: &str) -> Result<T, CliError> {
    in_time(client.request_json_at(url, &Request::get(path))).await
}

/// A JSON response with all its fields, also those that this `goctl` does not know.
async fn document(client: &Client, url: &str, path: &str) -> Result<String, CliError> {
    pretty(&json::<serde_json::Value>(client, url, path).await?)
}

async fn text(client: &Client, url: &str, path: &str) -> Result<String, CliError> {
    in_time(async {
        let response = client.send_to(url, &Request::get(path)).await?;
        let text = response.text().await;
        text.map_err(|error| response_interrupted(&error))
    })
    .await
}

fn pretty(value: &impl Serialize) -> Result<String, CliError> {
    let text = serde_json::to_string_pretty(value);
    Ok(text.map_err(|error| CliError::failed(error.to_string()))? + "\n")
}

/// A name from the server as one component of a path.
fn file_name(name: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let name = name.replace(|c| !is_safe(c), "_");
    match name.starts_with('.') {
        true => format!("_{name}"),
        false => name,
    }
}
