//! Configuration of one head's replicated log.

use std::path::PathBuf;
use std::time::Duration;

use model::NodeId;

use crate::env::Env;
use crate::error::RaftError;
use crate::failpoints::Failpoints;
use crate::limits;

/// Configuration of one head's replicated log.
///
/// A follower without heartbeats starts an election after `election_timeout_max` plus a random time
/// between `election_timeout_min` and `election_timeout_max`. With the defaults, three heads have a
/// new leader about 0.5 s after the old one fails, and a pause of 400 ms has no effect.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's id.
    pub node: NodeId,
    /// Data directory, used by this package only.
    pub dir: PathBuf,
    /// How often the leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// Lower bound of the random part of the election timeout.
    pub election_timeout_min: Duration,
    /// Fixed part of the election timeout, and upper bound of its random part.
    pub election_timeout_max: Duration,
    /// Entries between two snapshots.
    pub snapshot_threshold: u64,
    /// Entries kept in the log after a snapshot, for followers that lag a little.
    pub trailing_logs: u64,
    /// Bytes of history between two snapshots. The log keeps the entries of up to twice as many,
    /// and more while a head catches up from a snapshot.
    pub trailing_history_bytes: u64,
    /// Newest cluster version that this head supports.
    pub cluster_version: u8,
    /// Fault injection for tests.
    pub failpoints: Failpoints,
    /// Clock and threads.
    pub env: Env,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            node: model::id::FIRST_HEAD_ID,
            dir: PathBuf::from("raft"),
            heartbeat_interval: Duration::from_millis(50),
            election_timeout_min: Duration::from_millis(150),
            election_timeout_max: Duration::from_millis(300),
            snapshot_threshold: 20_000,
            trailing_logs: 20_000,
            trailing_history_bytes: 64 << 20,
            cluster_version: model::format::CLUSTER_VERSION,
            failpoints: Failpoints::default(),
            env: Env::default(),
        }
    }
}

impl Config {
    /// Checks that the values are consistent with each other.
    ///
    /// # Errors
    /// [`RaftError::Config`] with the first violation.
    pub fn validate(&self) -> Result<(), RaftError> {
        let invalid = |what| Err(RaftError::Config(what));
        if self.node.0 == 0 {
            return invalid("node must be at least 1");
        }
        if self.heartbeat_interval < Duration::from_millis(10) {
            return invalid("heartbeat_interval must be at least 10 ms");
        }
        if self.election_timeout_min < self.heartbeat_interval * 2 {
            return invalid("election_timeout_min must be at least two heartbeat intervals");
        }
        if self.election_timeout_max <= self.election_timeout_min {
            return invalid("election_timeout_max must be greater than election_timeout_min");
        }
        if self.election_timeout_max > Duration::from_secs(60) {
            return invalid("election_timeout_max must be at most 60 s");
        }
        if self.snapshot_threshold == 0 {
            return invalid("snapshot_threshold must be at least 1");
        }
        Ok(())
    }

    /// How long the leader waits for the response to a heartbeat before it sends the next. That is
    /// as long as possible, so that heads on slow links have time to respond.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        self.election_timeout_min * 9 / 10
    }

    /// Converts to openraft's configuration.
    pub(crate) fn openraft(&self) -> Result<openraft::Config, RaftError> {
        self.validate()?;
        let config = openraft::Config {
            cluster_name: "godocker".into(),
            heartbeat_interval: millis(self.heartbeat_interval),
            heartbeat_min_interval: Some(0),
            election_timeout_min: millis(self.election_timeout_min),
            election_timeout_max: millis(self.election_timeout_max),
            enable_pre_vote: Some(true),
            install_snapshot_timeout: millis(limits::SNAPSHOT_TIMEOUT),
            max_payload_entries: limits::APPEND_ENTRIES_MAX,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_threshold),
            max_in_snapshot_log_to_keep: self.trailing_logs,
            purge_batch_size: (self.trailing_logs / 8).max(1),
            backoff: Some("50ms 100ms 200ms ..500ms".into()),
            // A restarted leader would campaign without a pre-vote, and disturb the election of
            // its successor.
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        };
        config
            .validate()
            .map_err(|_| RaftError::Config("rejected by openraft"))
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_config_is_valid() {
        Config::default().openraft().unwrap();
    }

    #[test]
    fn election_timeout_below_heartbeat_interval_is_rejected() {
        let config = Config {
            heartbeat_interval: Duration::from_millis(500),
            ..Config::default()
        };
        assert!(matches!(config.validate(), Err(RaftError::Config(_))));
    }
}
