//! Background work on the history: fetches missing segments from other heads, purges segments, and
//! keeps the log short.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use model::history::PurgePoint;
use model::{NodeId, Timestamp};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Raft, RaftNode};
use crate::env::Env;
use crate::error::io_error;
use crate::limits;
use crate::network::message::Request;
use crate::network::peers::{Peers, Priority};
use crate::state_machine::StateMachine;
use crate::status::{Member, RaftStatus};
use crate::types::Blob;

impl RaftNode {
    /// The point up to which the history exceeds the retention policy; `None` if nothing does. Age
    /// is ignored without `now`. The leader proposes it as [`model::Command::PurgeHistory`].
    pub fn excess_history(&self, now: Option<Timestamp>) -> Option<PurgePoint> {
        let view = self.state_machine().view();
        view.catalog.excess(&view.state.policy().retention, now)
    }

    /// True if a member responds and has more of the history than a majority of the other voters.
    /// Disconnecting it could lose history.
    pub async fn is_history_source(&self, node: NodeId) -> bool {
        let end = self.state_machine().view().catalog.open().number;
        let Some(missing) = self.missing_on(node.0, end).await else {
            return false;
        };
        let members = self.metrics().membership_config;
        let voters = members.voter_ids().filter(|voter| *voter != node.0);
        missing < end
            && !self
                .most_lack_at_most(missing, &voters.collect(), end)
                .await
    }

    /// Starts the tasks of this file, which run until shutdown.
    pub(super) fn spawn_history_tasks(&self) {
        let (state_machine, env) = (self.state_machine(), self.env());
        let fetcher = Fetcher {
            me: self.me(),
            state_machine: state_machine.clone(),
            peers: self.0.peers.clone(),
            status: self.status_changes(),
            source: 0,
        };
        let trailing = self.0.config.trailing_history_bytes;
        let compaction = compact_log(self.raft().clone(), state_machine.clone(), trailing);
        let purging = purge(state_machine.clone(), env.clone());
        let all = futures_util::future::join3(fetcher.run(), purging, compaction);
        let cancel = self.cancel().clone();
        self.0.tasks.spawn(cancel.run_until_cancelled_owned(all));
    }

    /// Reads a segment for another head; `None` if this head does not have it.
    pub(super) async fn encoded_segment(&self, number: u64) -> Option<Blob> {
        let store = self.state_machine().view().segments.clone();
        let read = self.env().run(move || {
            let segment = store.get(number)?;
            Ok(segment.map(|segment| Blob(Bytes::from(model::format::encode(&segment)))))
        });
        read.await.unwrap_or_else(|error| {
            tracing::error!(%error, number, "cannot read a segment of the history");
            None
        })
    }

    /// True if a member may leave without loss of history: a majority of `voters` has all closed
    /// segments. An unreachable member cannot help once its node is removed from the cluster.
    pub(super) async fn can_release(&self, leaving: u64, voters: &BTreeSet<u64>) -> bool {
        let view = self.state_machine().view();
        let end = view.catalog.open().number;
        end == 0
            || self.most_lack_at_most(0, voters, end).await
            || view.state.node(NodeId(leaving)).is_none()
                && self.missing_on(leaving, end).await.is_none()
    }

    /// True if a majority of `voters` lacks at most `max` segments before `end`.
    async fn most_lack_at_most(&self, max: u64, voters: &BTreeSet<u64>, end: u64) -> bool {
        let counts = voters.iter().map(|node| self.missing_on(*node, end));
        let counts = futures_util::future::join_all(counts).await;
        let counts = counts.into_iter().flatten();
        counts.filter(|count| *count <= max).count() > voters.len() / 2
    }

    /// How many segments before `end` a member lacks; `None` if it does not respond.
    async fn missing_on(&self, node: u64, end: u64) -> Option<u64> {
        if node == self.me().0 {
            return Some(self.state_machine().view().segments.missing_count(end));
        }
        let members = self.metrics().membership_config;
        let addr = &members.membership().get_node(&node)?.addr;
        let (request, timeout) = (
            Request::MissingSegments(end),
            limits::HISTORY_STATUS_TIMEOUT,
        );
        let peers = &self.0.peers;
        let response = peers.call(node, addr, Priority::Request, &request, timeout);
        response.await.ok()
    }
}

/// Fetches the segments that this head lacks, newest first and one at a time. The store says what
/// is missing, so nothing else has to survive a restart, and any member can be the source.
struct Fetcher {
    me: NodeId,
    state_machine: StateMachine,
    peers: Arc<Peers>,
    status: watch::Receiver<RaftStatus>,
    /// Position among the other members of the one that is asked first.
    source: usize,
}

impl Fetcher {
    async fn run(mut self) {
        let mut was_incomplete = false;
        loop {
            let missing = self.state_machine.view().missing_segments();
            if missing > 0 && !was_incomplete {
                tracing::info!(segments = missing, "fetching history from other heads");
            } else if missing == 0 && was_incomplete {
                tracing::info!("the history is complete");
            }
            was_incomplete = missing > 0;
            self.fetch_missing().await;
            sleep(limits::HISTORY_INTERVAL).await;
        }
    }

    /// Tries each missing segment once. Stops early if no member responds.
    async fn fetch_missing(&mut self) {
        let view = self.state_machine.view();
        let (store, mut end) = (view.segments.clone(), view.catalog.open().number);
        // A view keeps its database on disk.
        drop(view);
        while let Some(number) = store.newest_missing(end) {
            end = number;
            let encoded = match self.fetch(number).await {
                Ok(Some(encoded)) => encoded,
                Ok(None) => {
                    sleep(limits::SEGMENT_SKIP_INTERVAL).await;
                    continue;
                }
                Err(error) => return tracing::debug!(%error, "cannot fetch history"),
            };
            let store = store.clone();
            let put = self.peers.env().run(move || {
                let segment = model::format::decode(&encoded.0).map_err(io_error)?;
                store.put(number, &segment)
            });
            if let Err(error) = put.await {
                tracing::warn!(%error, number, "cannot store a segment of the history");
                sleep(limits::HISTORY_INTERVAL).await;
            }
        }
    }

    /// Requests a segment from one member after the other; `None` if none that responds has it.
    async fn fetch(&mut self, number: u64) -> io::Result<Option<Blob>> {
        let mut members: Vec<Member> = self.status.borrow().members.clone();
        members.retain(|member| member.node != self.me);
        let mut result = Err(io_error("no other head responds"));
        let (request, timeout) = (Request::Segment(number), limits::SEGMENT_TIMEOUT);
        for _ in 0..members.len() {
            let Member { node, addr, .. } = &members[self.source % members.len()];
            let peers = &self.peers;
            let response = peers.call(node.0, addr, Priority::Snapshot, &request, timeout);
            match response.await {
                Ok(Some(encoded)) => return Ok(Some(encoded)),
                Ok(None) => result = Ok(None),
                Err(error) => tracing::debug!(error = %error.into_inner(), "no segment received"),
            }
            self.source += 1;
        }
        result
    }
}

/// Removes the records of the segments that the state machine has purged, one segment at a time.
async fn purge(state_machine: StateMachine, env: Env) {
    let store = state_machine.view().segments.clone();
    loop {
        sleep(limits::HISTORY_INTERVAL).await;
        let (end, mut count) = (state_machine.view().catalog.first().number, 0);
        while store.has_retained(end) {
            let store = store.clone();
            if let Err(error) = env.run(move || store.purge_oldest(end)).await {
                tracing::error!(%error, "cannot purge a segment of the history");
            }
            count += 1;
        }
        let store = store.clone();
        if count >= limits::PURGE_FLUSH_SEGMENTS
            && let Err(error) = env.run(move || store.flush()).await
        {
            tracing::warn!(%error, "cannot flush the history");
        }
    }
}

/// Builds a snapshot whenever the history has grown by `trailing` bytes, and purges the log up to
/// the previous one. openraft counts only entries, and one entry can finish thousands of tasks: a
/// new head would otherwise apply millions of them before it votes.
async fn compact_log(raft: Raft, state_machine: StateMachine, trailing: u64) {
    let position = || {
        let view = state_machine.view();
        (view.index.0, view.catalog.open().end())
    };
    let (mut previous, mut wanted) = (position(), None);
    loop {
        sleep(limits::HISTORY_INTERVAL).await;
        let (current, trigger) = (position(), raft.trigger());
        if current.1.saturating_sub(previous.1) >= trailing {
            if trigger.purge_log(previous.0).await.is_err() {
                return;
            }
            (previous, wanted) = (current, Some(current.0));
        }
        // openraft ignores the trigger while it builds an earlier snapshot.
        let built = raft.metrics().borrow_watched().snapshot.map(|at| at.index);
        if built < wanted && trigger.snapshot().await.is_err() {
            return;
        }
    }
}
