//! Limits of this package: capacities, timeouts and intervals.

use std::time::Duration;

/// Upper bound of the adaptive limit of proposals in flight on one head.
pub(crate) const PROPOSALS_MAX: usize = 8_192;
/// Lower bound of the adaptive limit of proposals in flight on one head.
pub(crate) const PROPOSALS_MIN: usize = 256;
/// Latency that the adaptive limit aims for; far below [`OUTCOME_TIMEOUT`].
pub(crate) const PROPOSAL_LATENCY_TARGET: Duration = Duration::from_secs(1);
/// Proposals in one batch.
pub(crate) const BATCH_MAX: usize = 1_024;
/// How long a batch waits for the previous one to commit.
pub(crate) const BATCH_LINGER: Duration = Duration::from_millis(5);
/// Bytes of one encoded command; far below the frame size of the raft protocol.
pub(crate) const COMMAND_BYTES_MAX: usize = 16 << 20;
/// Bytes of encoded commands in flight on one head.
pub(crate) const PROPOSED_BYTES_MAX: usize = 64 << 20;
/// Bytes of entries in one append message. A single larger entry is still sent.
pub(crate) const APPEND_BYTES_MAX: usize = 2 << 20;
/// Entries in one append message.
pub(crate) const APPEND_ENTRIES_MAX: u64 = 1_024;
/// Bytes of entries given to the state machine at once. A single larger entry is still given.
pub(crate) const APPLY_BYTES_MAX: usize = 8 << 20;
/// Entries applied with one write batch.
pub(crate) const APPLY_ENTRIES_MAX: usize = 1_024;

/// Capacity of the log writer's queue.
pub(crate) const LOG_OPS_CAPACITY: usize = 1_024;
/// Group commit: log operations that share one fsync.
pub(crate) const LOG_GROUP_MAX: usize = 512;
/// Attempts to read entries from disk while the log is truncated or purged concurrently.
pub(crate) const LOG_READS_MAX: usize = 8;
/// Bytes of cached entries that are already on disk.
pub(crate) const CACHE_BYTES_MAX: usize = 4 << 20;
/// Number of cached entries that are already on disk.
pub(crate) const CACHE_ENTRIES_MAX: usize = 16_384;
/// How long a watermark may stay unsynced.
pub(crate) const WATERMARK_SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// How long a purge waits until the state machine has flushed the entries.
pub(crate) const PURGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Number of log entries whose events are retained.
pub(crate) const EVENTS_RETAINED: u64 = 200_000;
/// Old events are removed every this many entries.
pub(crate) const EVENTS_COMPACT_INTERVAL: u64 = 1_024;
/// Bytes of the retained events.
pub(crate) const EVENTS_BYTES_MAX: usize = 128 << 20;
/// Bytes of events that are removed together.
pub(crate) const EVENTS_COMPACT_BYTES: usize = 1 << 20;
/// Events in one page.
pub(crate) const EVENTS_PAGE_MAX: usize = 10_000;
/// Finished jobs in one page.
pub(crate) const FINISHED_PAGE_MAX: usize = 1_000;
/// Bytes of the jobs read for one page of finished jobs. A single larger job is still read.
pub(crate) const FINISHED_PAGE_BYTES_MAX: usize = 4 << 20;
/// Index entries scanned for one page of finished jobs; about a microsecond each.
pub(crate) const FINISHED_STEPS_MAX: usize = 10_000;

/// Jobs in one segment of the history; each has about seven keys. Changing it needs a new cluster
/// version, because all heads must close segments at the same records.
pub(crate) const SEGMENT_JOBS_MAX: u32 = 1_024;
/// A segment is closed when it spans the maximum age of the history divided by this. Changing it
/// needs a new cluster version.
pub(crate) const SEGMENTS_PER_AGE_MIN: u64 = 256;
/// Segments that one log entry purges.
pub(crate) const PURGE_SEGMENTS_MAX: usize = 4_096;
/// Segments purged in a row after which their space is freed without waiting for further writes.
pub(crate) const PURGE_FLUSH_SEGMENTS: usize = 8;
/// How often a head looks for segments to fetch or purge.
pub(crate) const HISTORY_INTERVAL: Duration = Duration::from_millis(250);
/// How long fetching one segment may take.
pub(crate) const SEGMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay after a segment that no other head has.
pub(crate) const SEGMENT_SKIP_INTERVAL: Duration = Duration::from_millis(20);
/// How long a head may take to report how many segments it lacks.
pub(crate) const HISTORY_STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// How often one membership reconciliation checks whether a leaving member is still needed.
pub(crate) const RELEASE_CHECKS_MAX: usize = 8;

/// Bytes of one snapshot chunk.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// Files in one snapshot.
pub(crate) const SNAPSHOT_FILES_MAX: usize = 65_536;
/// How long sending and installing a snapshot may take.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long after the first postponed snapshot the next ones are still postponed for a head that
/// catches up. At 100 Mbit/s, that is enough to send several gigabytes.
pub(crate) const SNAPSHOT_POSTPONEMENT_MAX: Duration = Duration::from_secs(600);
/// How long a snapshot stream may be idle, including the time to install it.
pub(crate) const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Concurrent streams served per peer.
pub(crate) const STREAMS_SERVED_MAX: usize = 512;
/// How long connecting to a peer may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How often the heads that a recovery has excluded are notified.
pub(crate) const FENCE_INTERVAL: Duration = Duration::from_secs(1);
/// How long such a head may take to respond, and so may one that a recovery looks for.
pub(crate) const FENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often missing peer connections are reopened.
pub(crate) const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);
/// How often the leader compares the cluster version with what the members support.
pub(crate) const VERSION_INTERVAL: Duration = Duration::from_secs(1);
/// How long an append stream may wait for a response, besides the time to send the entries.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The slowest link on which an append message does not time out. A dead peer is noticed earlier,
/// by the idle timeout of its connection.
pub(crate) const APPEND_BYTES_PER_SECOND_MIN: usize = 2 << 10;

/// CheckQuorum: election timeouts without a quorum after which a leader disconnects its peers.
pub(crate) const CHECK_QUORUM_TIMEOUTS: u32 = 2;
/// How long a command waits for a leader before it fails with `NoLeader`.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a command may take before its outcome is reported as unknown.
pub(crate) const OUTCOME_TIMEOUT: Duration = Duration::from_secs(10);
/// How long opening a stream to a peer may take.
pub(crate) const STREAM_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before a command is retried.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// How long a linearizable read may wait.
pub(crate) const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one read index request may take.
pub(crate) const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a learner may take to catch up before the membership change fails.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// Entries that a learner may lag and still count as caught up.
pub(crate) const CATCH_UP_LAG: u64 = 64;
/// How long the requested successor of a leader may take to respond and to catch up.
pub(crate) const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a leadership transfer may take.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Steps of one membership reconciliation.
pub(crate) const MEMBER_STEPS_MAX: usize = 64;

/// How often a head compares its clock with the clocks of the other heads.
pub(crate) const CLOCK_INTERVAL: Duration = Duration::from_secs(10);
/// The same while the median is not known.
pub(crate) const CLOCK_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a clock request may take.
pub(crate) const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// Smallest clock error that is corrected.
pub(crate) const CLOCK_CORRECTION_MIN: Duration = Duration::from_secs(60);

/// Audit events in one page.
pub(crate) const AUDIT_PAGE_MAX: usize = 1_000;
/// Usage records in one page.
pub(crate) const ACCOUNTING_PAGE_MAX: usize = 10_000;
/// Audit events scanned for one page.
pub(crate) const AUDIT_SCAN_MAX: usize = 20_000;

/// More entries than any log gains in a millisecond, on average. Indexes stay below 2^53, which
/// JSON represents exactly.
pub(crate) const ENTRIES_PER_MILLISECOND_MAX: u64 = 100;
