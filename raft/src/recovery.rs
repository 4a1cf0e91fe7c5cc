//! Turns a copy of a head's databases into those of a cluster with one head, offline.
//!
//! The log continues at an index and a term that are derived from the time. They are therefore
//! above those of the lost log, and above those of an earlier recovery from the same copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use futures_util::{StreamExt, stream};
use model::cluster::recovery::Recover;
use model::{Command, EntryMeta, LogIndex, NodeId, Reply, State, Timestamp};
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::vote::RaftLeaderId;
use openraft::{BasicNode, Membership, RaftLogReader};
use tokio::sync::watch;

use crate::config::Config;
use crate::database::storage;
use crate::error::RaftError;
use crate::log_store::LogStore;
use crate::state_machine::{StateMachine, load};
use crate::types::{Entry, LogId, Proposal, Vote};
use crate::{disk, node};

/// What this package keeps in the data directory of a head.
pub const DATA_FILES: [&str; 5] = ["log", "acknowledged", "state", "history", "snapshots"];

/// A copy of a head's databases that is being recovered.
pub struct Recovery {
    dir: PathBuf,
    state_machine: StateMachine,
    /// The highest term that the copy knows.
    term: u64,
    time: Timestamp,
}

impl Recovery {
    /// Opens the result of an [`crate::Import`].
    ///
    /// # Errors
    /// [`RaftError::Unreadable`], [`RaftError::Unsupported`], [`RaftError::Storage`].
    pub fn open(dir: &Path) -> Result<Recovery, RaftError> {
        let config = Config::default();
        let (time, version) = (config.env.now(), config.cluster_version);
        let state_machine = StateMachine::open(dir, config.failpoints, config.env, version, true)?;
        let last = state_machine.view().applied.last;
        Ok(Recovery {
            dir: dir.to_owned(),
            term: last.map_or(0, |last| last.leader_id.term),
            state_machine,
            time,
        })
    }

    /// Copies the databases of the stopped head `node` to the empty directory `dir`, and applies
    /// its whole log there: the lost heads may have committed any entry.
    ///
    /// # Errors
    /// Those of [`crate::RaftNode::start`].
    pub async fn of_head(node: NodeId, from: &Path, dir: &Path) -> Result<Recovery, RaftError> {
        let failed = |error| storage(dir, error);
        copy(from, dir)?;
        let (mut log, mut state_machine) = open_stores(node, dir)?;
        let next = state_machine
            .view()
            .applied
            .last
            .map_or(0, |it| it.index + 1);
        let vote = log.read_vote().await.map_err(failed)?;
        let mut reader = log.clone();
        let entries = reader.entries_stream(next..).await;
        let entries = Box::pin(entries.map(|entry| entry.map(|entry| (entry, None))));
        state_machine.apply(entries).await.map_err(failed)?;
        let unsupported = state_machine.unsupported();
        close(Some(log), state_machine).await.map_err(failed)?;
        if let Some(found) = unsupported {
            return Err(RaftError::Unsupported {
                path: from.to_owned(),
                found,
                supported: model::format::CLUSTER_VERSION,
            });
        }
        disk::remove_dir(&dir.join("log")).map_err(failed)?;
        fs::remove_file(dir.join("acknowledged")).map_err(failed)?;
        let mut recovery = Recovery::open(dir)?;
        recovery.term = recovery.term.max(vote.map_or(0, |it| it.leader_id.term));
        Ok(recovery)
    }

    /// The state before the recovery.
    pub fn state(&self) -> Arc<State> {
        self.state_machine.view().state.clone()
    }

    /// The last entry before the recovery.
    pub fn applied(&self) -> LogIndex {
        self.state_machine.view().index
    }

    /// The index and the time of the entry that [`Recovery::commit`] writes.
    pub fn entry(&self) -> EntryMeta {
        EntryMeta {
            index: node::fence::index_at(self.time).max(LogIndex(self.applied().0 + 1)),
            time: self.time,
        }
    }

    /// Applies the command, makes its head the only member, and creates an empty log. If the
    /// command is rejected, nothing is written.
    ///
    /// # Errors
    /// [`RaftError::Storage`].
    pub async fn commit(mut self, recover: Recover) -> Result<Reply, RaftError> {
        let (at, head, dir) = (self.entry(), recover.head, self.dir.clone());
        let failed = |error| storage(&dir, error);
        let addr = recover.info.peer_addr.clone();
        let command = Command::Recover(Box::new(recover));
        let mut state = State::clone(&self.state());
        let encoded = match model::command::encode_command(state.meta().version, &command) {
            Ok(encoded) => encoded,
            Err(rejection) => return Ok(Reply::Rejected(rejection)),
        };
        let (reply, _) = state.apply(at, command);
        if let Reply::Rejected(_) = reply {
            return Ok(reply);
        }
        let vote = Vote::new(at.time.0.max(self.term + 1), head.0);
        let log_id = |index| LogId::new(vote.leader_id.to_committed(), index);
        let nodes = BTreeMap::from([(head.0, BasicNode { addr })]);
        let members = Membership::new(vec![BTreeSet::from([head.0])], nodes);
        let proposal = Proposal::new(at.time, state.meta().version, encoded.into());
        let last = log_id(at.index.0 + 1);
        let entries = [
            Entry::new_normal(log_id(at.index.0), proposal),
            Entry::new_membership(last, members.map_err(node::fatal)?),
        ];
        let entries = stream::iter(entries.map(|entry| Ok((entry, None))));
        self.state_machine.apply(entries).await.map_err(failed)?;
        close(None, self.state_machine).await.map_err(failed)?;
        let (mut log, state_machine) = open_stores(head, &dir)?;
        log.save_vote(&vote).await.map_err(failed)?;
        log.purge(last).await.map_err(failed)?;
        close(Some(log), state_machine).await.map_err(failed)?;
        Ok(reply)
    }
}

/// Copies the databases of a stopped head. They share their immutable files.
fn copy(from: &Path, to: &Path) -> Result<(), RaftError> {
    let generation = load::current(&from.join("state"))?;
    let generation = generation.ok_or_else(|| RaftError::DataLoss {
        path: from.to_owned(),
        what: "the state".into(),
    })?;
    let copy = || {
        fs::create_dir(to.join("state"))?;
        let state = load::current_dir(Path::new("state"), generation);
        for name in [&state, Path::new("log"), Path::new("history")] {
            disk::hardlink_copy(&from.join(name), &to.join(name))?;
        }
        fs::copy(from.join("acknowledged"), to.join("acknowledged"))?;
        load::set_current(&to.join("state"), generation)
    };
    copy().map_err(|error| storage(from, error))
}

fn open_stores(node: NodeId, dir: &Path) -> Result<(LogStore, StateMachine), RaftError> {
    let config = Config {
        node,
        dir: dir.to_owned(),
        ..Config::default()
    };
    node::open(&config, watch::Sender::new(None))
}

async fn close(log: Option<LogStore>, state_machine: StateMachine) -> io::Result<()> {
    let closed = tokio::task::spawn_blocking(move || {
        let flushed = state_machine.view().db.flush();
        state_machine.close();
        if let Some(log) = log {
            log.close();
        }
        flushed
    });
    closed.await?
}
