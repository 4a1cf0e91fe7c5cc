//! Files of jobs, on real nodes with the process runtime: read through every head, with malicious
//! names, while the files change, with slow readers, and when the node is killed.

mod access;
mod concurrent_writes;
mod downloader;
mod interrupted;
mod slow_readers;

use anyhow::Context;
use serde_json::Value;
use tests::cluster::{Cluster, Layout};

use crate::fixture::wait_state;

pub(crate) fn three_heads() -> Layout {
    Layout {
        heads: 3,
        workers: 2,
        runtime: "process",
        extra_args: vec!["--cpus".into(), "8".into()],
    }
}

/// One head and one worker.
pub(crate) fn one_node() -> Layout {
    Layout {
        heads: 1,
        workers: 1,
        ..three_heads()
    }
}

/// Runs a script until it has succeeded, and returns the job id.
pub(crate) fn run(cluster: &Cluster, script: &str) -> anyhow::Result<u64> {
    let id = submit(cluster, script)?;
    wait_state(cluster, id, "succeeded")?;
    Ok(id)
}

pub(crate) fn submit(cluster: &Cluster, script: &str) -> anyhow::Result<u64> {
    let args = [
        "submit", "-q", "--cpu", "0.1", "--mem", "64M", "--", "/bin/sh", "-c", script,
    ];
    Ok(cluster.goctl(&args)?.trim().parse()?)
}

pub(crate) fn names(list: &Value) -> anyhow::Result<Vec<String>> {
    let files = list.as_array().context("not a list of files")?;
    let name = |file: &Value| file["name"].as_str().map(str::to_owned);
    files
        .iter()
        .map(|file| name(file).context("a file has no name"))
        .collect()
}
