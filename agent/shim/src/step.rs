//! The protocol between `srun` and the nodes of its step (ADR 48).
//!
//! A connection to [`crate::STEPS_SOCKET`] begins with the rank of the node, as four bytes in
//! little endian. Then come a [`Hello`] and [`Frame`]s, as [`crate::message`]s. It passes through
//! two `goagent`s and a head, and is opened again whenever one of them fails.

use std::ffi::OsString;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::request::ProcessExit;

/// The signal with which `goagent` tells a node that `srun` has exited: SIGINT.
pub const ABORT_SIGNAL: u8 = 2;
/// The variable in [`Task::env`] with the bytes that all tasks of the step may use on this node.
pub const MEMORY_VARIABLE: &str = "GO_STEP_MEMORY";
/// The ports of `torchrun`, which are below the ephemeral ones.
const PORTS: std::ops::Range<u64> = 20_000..30_000;

/// Names the step that a connection belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// Unique in the job.
    pub id: u64,
    /// The node has not responded yet, so the step may not exist there.
    pub is_new: bool,
}

/// What a connection carries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Frame {
    /// The node cannot be reached now, for this reason.
    Unavailable(String),
    /// The step cannot go on, for this reason.
    Refused(String),
    /// This many messages were received.
    Ack(u64),
    /// A message with its number, from 0. It is sent on each connection until it is acknowledged.
    Message(u64, Message),
}

/// A message. Tasks are named by their ranks in the step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Message {
    /// The first message to a node.
    Start(Box<NodeStep>),
    /// A signal for all tasks.
    Signal(i32),
    /// The next part of [`Input::Forwarded`]; empty at its end.
    Input(Vec<u8>),
    /// The node has room for another such part.
    WantsInput,
    /// Data of a task, or for its [`Channel::Pmi`].
    Data(usize, Channel, Vec<u8>),
    /// A task has exited.
    Exited(usize, ProcessExit),
    /// The last message of a node.
    Done,
}

/// A stream of a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Channel {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
    /// The socket of the process management interface of MPI.
    Pmi,
}

/// What a step runs on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeStep {
    /// Program and arguments.
    pub argv: Vec<OsString>,
    /// The environment, except for what describes the node.
    pub env: Vec<(OsString, OsString)>,
    /// The working directory.
    pub dir: PathBuf,
    /// The tasks get a [`Channel::Pmi`].
    pub has_pmi: bool,
    /// The tasks.
    pub tasks: Vec<Task>,
}

/// One process of a step.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Task {
    /// Its number in the step.
    pub rank: usize,
    /// Its own variables.
    pub env: Vec<(String, String)>,
    /// Its standard input.
    pub input: Input,
    /// It writes to the streams of `srun` itself, which runs on the same node.
    pub inherits_output: bool,
    /// Its positions among the job's GPUs on the node; empty: all.
    pub gpus: Vec<usize>,
}

/// The standard input of a task.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Input {
    /// A copy of that of `srun`.
    #[default]
    Forwarded,
    /// That of `srun` itself, which runs on the same node.
    Inherited,
    /// This file.
    File(PathBuf),
}

/// Writes a count for each node as Slurm does: `2(x3),1`.
pub fn compress_counts(counts: impl Iterator<Item = u64>) -> String {
    let counts = Vec::from_iter(counts);
    let runs = counts.chunk_by(PartialEq::eq).map(|run| match run.len() {
        1 => run[0].to_string(),
        length => format!("{}(x{length})", run[0]),
    });
    Vec::from_iter(runs).join(",")
}

/// The defaults of the options of `torchrun` on one of several nodes.
pub fn torchrun_variables(
    nodes: usize,
    rank: usize,
    first_address: &str,
    (job, step): (u64, u64),
) -> [(&'static str, String); 4] {
    let port = PORTS.start + job.wrapping_mul(7).wrapping_add(step) % (PORTS.end - PORTS.start);
    [
        ("PET_NNODES", nodes.to_string()),
        ("PET_NODE_RANK", rank.to_string()),
        ("PET_MASTER_ADDR", first_address.into()),
        ("PET_MASTER_PORT", port.to_string()),
    ]
}
