//! Background work on the history: fetches missing segments from other heads, purges segments, and
//! keeps the log short.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use model::history::{JobHistory, PurgePoints};
use model::store::StoreError;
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
use crate::state_machine::segment::{MissingSegment, Record, Segment};
use crate::types::Blob;
use crate::{Member, RaftStatus};

impl RaftNode {
    /// The points up to which the history exceeds the retention policy; `None` if nothing does. Age
    /// is ignored without `now`. The leader proposes it as [`model::Command::PurgeHistory`].
    pub fn excess_history(&self, now: Option<Timestamp>) -> Option<PurgePoints> {
        let view = self.state_machine().view();
        view.catalog.excess(&view.state.policy().retention, now)
    }

    /// The numbers of the segments whose jobs and tasks a purge up to these points removes.
    pub fn segments_before(&self, points: PurgePoints) -> Vec<u64> {
        let end = points.jobs.index.max(points.accounting.index);
        let view = self.state_machine().view();
        let purged = view
            .catalog
            .retained()
            .take_while(|info| info.last_index < end);
        purged.map(|info| info.number).collect()
    }

    /// The jobs and tasks in a segment.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`] if this head lacks it.
    pub async fn jobs_in_segment(&self, number: u64) -> Result<Vec<JobHistory>, StoreError> {
        self.query_history(move |view| {
            let records = if number == view.catalog.open().number {
                view.catalog.open_records().cloned().collect()
            } else {
                match view.segments.get(number)?.ok_or(MissingSegment(number))? {
                    (_, Segment::Complete(records)) => records,
                    (_, Segment::JobsPurged(..) | Segment::AllPurged(_)) => Vec::new(),
                }
            };
            Ok(Vec::from_iter(records.into_iter().filter_map(
                |record| match record {
                    Record::Job(job) => Some(JobHistory::Job(job)),
                    Record::Task(task) => Some(JobHistory::Task(task)),
                    Record::Usage(..)
                    | Record::Audit(..)
                    | Record::UsageSum(_)
                    | Record::Lost(_) => None,
                },
            )))
        })
        .await
    }

    /// True if a member responds and has a segment that no majority of the other voters has.
    /// Disconnecting it could lose history.
    pub async fn is_history_source(&self, node: NodeId) -> bool {
        let end = self.state_machine().view().catalog.open().number;
        let Some(missing) = self.missing_on(node.0, end).await else {
            return false;
        };
        let members = self.metrics().membership_config;
        let voters = members.voter_ids().filter(|voter| *voter != node.0);
        let of_voters = self.missing_on_each(&voters.collect(), end).await;
        !is_replicated(end, &missing, &of_voters)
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
        let release = release_log(self.raft().clone(), self.0.peers.clone());
        let all = futures_util::future::join4(fetcher.run(), purging, compaction, release);
        let cancel = self.cancel().clone();
        self.0.tasks.spawn(cancel.run_until_cancelled_owned(all));
    }

    /// Reads a segment for another head; `None` if this head does not have it, or if it needs a
    /// newer version than `reader`.
    pub(super) async fn encoded_segment(&self, number: u64, reader: u8) -> Option<Blob> {
        let store = self.state_machine().view().segments.clone();
        let read = self.env().run(move || {
            let segment = store.get(number)?;
            let encoded = segment.map(|segment| model::format::encode(&segment));
            let readable = encoded.filter(|record| record[0] <= reader);
            Ok(readable.map(|record| Blob(Bytes::from(record))))
        });
        read.await.unwrap_or_else(|error| {
            tracing::error!(%error, number, "cannot read a segment of the history");
            None
        })
    }

    /// True if a member may leave without loss of history: a majority of `voters` has each of its
    /// closed segments. An unreachable member may have all of them, but cannot help once its node
    /// is removed from the cluster.
    pub(super) async fn can_release(&self, leaving: u64, voters: &BTreeSet<u64>) -> bool {
        let view = self.state_machine().view();
        let end = view.catalog.open().number;
        if end == 0 {
            return true;
        }
        let of_voters = self.missing_on_each(voters, end).await;
        is_replicated(end, &[], &of_voters)
            || match self.missing_on(leaving, end).await {
                Some(missing) => is_replicated(end, &missing, &of_voters),
                None => view.state.node(NodeId(leaving)).is_none(),
            }
    }

    /// The segments before `end` that each member lacks; all if it does not respond.
    async fn missing_on_each(&self, nodes: &BTreeSet<u64>, end: u64) -> Vec<Vec<Range<u64>>> {
        let missing = nodes.iter().map(|node| self.missing_on(*node, end));
        let missing = futures_util::future::join_all(missing).await.into_iter();
        let all = || std::iter::once(0..end).collect();
        missing.map(|ranges| ranges.unwrap_or_else(all)).collect()
    }

    /// The segments before `end` that a member lacks; `None` if it does not respond.
    async fn missing_on(&self, node: u64, end: u64) -> Option<Vec<Range<u64>>> {
        if node == self.me().0 {
            return Some(self.state_machine().view().segments.missing_ranges(end));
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

/// True if a majority of the voters has each segment before `end` that a member has. Both are given
/// by the ascending ranges that they lack.
fn is_replicated(end: u64, of_member: &[Range<u64>], of_voters: &[Vec<Range<u64>>]) -> bool {
    let has = |missing: &[Range<u64>], number: u64| {
        let next = missing.get(missing.partition_point(|range| range.end <= number));
        next.is_none_or(|range| number < range.start)
    };
    // Who has a segment changes only at the bounds of ranges.
    let ranges = of_voters.iter().flatten().chain(of_member);
    let bounds = ranges.flat_map(|range| [range.start, range.end]).chain([0]);
    let mut segments = bounds.filter(|number| *number < end && has(of_member, *number));
    segments.all(|number| {
        let copies = of_voters.iter().filter(|missing| has(missing, number));
        copies.count() > of_voters.len() / 2
    })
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
        let catalog = view.catalog.clone();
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
            let (store, catalog) = (store.clone(), catalog.clone());
            let put = self.peers.env().run(move || {
                let segment = model::format::decode(&encoded.0).map_err(io_error)?;
                store.put(&catalog, number, &segment)
            });
            if let Err(error) = put.await {
                tracing::warn!(%error, number, "cannot store a segment of the history");
                // Another member may have a correct copy.
                self.source += 1;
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
        let (catalog, mut count) = (state_machine.view().catalog.clone(), 0);
        while store.needs_purge(&catalog) {
            let (store, catalog) = (store.clone(), catalog.clone());
            if let Err(error) = env.run(move || store.purge_next(&catalog)).await {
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
        // The trigger has no effect while a snapshot is being built, or they are postponed.
        let built = raft.metrics().borrow_watched().snapshot.map(|at| at.index);
        if built < wanted && trigger.snapshot().await.is_err() {
            return;
        }
    }
}

/// Stops postponing snapshots for a head once it has caught up, or is no longer a connected
/// follower. Then builds the postponed snapshot: openraft would wait until the next one is due.
async fn release_log(raft: Raft, peers: Arc<Peers>) {
    let (sending, metrics) = (&peers.snapshots().sending, raft.metrics());
    loop {
        let written = metrics.borrow_watched().last_log_index;
        sleep(limits::HISTORY_INTERVAL).await;
        let progress = metrics.borrow_watched().replication.clone();
        sending.retain(|node| {
            let matched = progress.as_ref().and_then(|all| all.get(node));
            let is_behind = matched.is_some_and(|matched| matched.map(|at| at.index) < written);
            is_behind && peers.is_connected(*node)
        });
        if sending.is_snapshot_overdue() && raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_compared_by_number_and_not_by_count() {
        let lacks = |numbers: &[u64]| numbers.iter().map(|at| *at..at + 1).collect::<Vec<_>>();
        let check = |member: &[u64], voters: &[&[u64]]| {
            let voters: Vec<_> = voters.iter().copied().map(lacks).collect();
            is_replicated(9, &lacks(member), &voters)
        };
        assert!(!check(&[1, 2], &[&[5], &[5], &[]]), "it has segment 5");
        assert!(!check(&[4], &[&[4, 5]]));
        assert!(check(&[5], &[&[5], &[5], &[5]]), "segment 5 is lost anyway");
        assert!(check(&[], &[&[1], &[2], &[3]]), "each has two copies");
        assert!(!check(&[], &[]));
    }
}
