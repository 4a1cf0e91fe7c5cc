//! Finds out whether this head can use its bucket. Providers charge for each request, so it is
//! probed rarely while nothing fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use model::store::ReplicatedStore;
use results::ReadError;
use results::store::{Bucket, Object, Objects};
use tokio::time::{Instant, sleep};

use super::{Uploads, bucket};

/// The time between probes while all requests succeed, and after one has failed.
const PROBE_INTERVAL: Duration = Duration::from_secs(3_600);
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// A key is used for this long. Some servers limit the versions of one key.
const KEY_SECONDS: u64 = 3_600;

/// A bucket that remembers whether a request has failed.
pub(super) struct WatchedBucket {
    server: Arc<dyn Objects>,
    has_failed: AtomicBool,
}

impl WatchedBucket {
    pub(super) fn new(bucket: Bucket) -> Arc<WatchedBucket> {
        Arc::new(WatchedBucket {
            server: bucket.0,
            has_failed: AtomicBool::new(false),
        })
    }

    pub(super) fn bucket(self: &Arc<Self>) -> Bucket {
        Bucket(self.clone())
    }

    /// Forgets the failures that it has considered.
    fn is_probe_due(&self, since_last_probe: Duration) -> bool {
        self.has_failed.swap(false, Ordering::Relaxed) || since_last_probe >= PROBE_INTERVAL
    }

    fn record<T>(&self, result: Result<T, ReadError>) -> Result<T, ReadError> {
        result.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
    }
}

#[async_trait::async_trait]
impl Objects for WatchedBucket {
    async fn put(&self, key: &str, content: Bytes) -> Result<(), ReadError> {
        self.record(self.server.put(key, content).await)
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError> {
        self.record(self.server.get(key).await)
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, ReadError> {
        self.record(self.server.list(prefix).await)
    }

    async fn delete(&self, key: &str) -> Result<(), ReadError> {
        self.record(self.server.delete(key).await)
    }
}

impl Uploads {
    /// Why this head could not use the bucket at its last try.
    pub(crate) fn bucket_problem(&self) -> Option<String> {
        self.bucket_problem.borrow().clone()
    }

    pub(super) async fn watch_bucket(&self) {
        let Some(watched) = &self.bucket else {
            return;
        };
        loop {
            let now = SystemTime::now().duration_since(UNIX_EPOCH);
            let key = format!(
                "{}/probe-{}-{}",
                self.raft.read().meta().cluster,
                self.raft.status().node,
                now.unwrap_or_default().as_secs() / KEY_SECONDS
            );
            let problem = bucket::probe(&watched.bucket(), &key).await.err();
            if self.bucket_problem.send_replace(problem.clone()).is_none()
                && let Some(problem) = &problem
            {
                tracing::warn!(problem, "cannot use the bucket");
            }
            let probed_at = Instant::now();
            sleep(RETRY_INTERVAL).await;
            while !watched.is_probe_due(probed_at.elapsed()) && problem.is_none() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uploads::BucketConfig;

    #[tokio::test]
    async fn bucket_is_probed_hourly_or_after_a_failure() {
        // Without credentials, a request fails before it is sent.
        let empty = tempfile::tempdir().unwrap();
        let config = BucketConfig {
            url: "http://127.0.0.1/bucket".into(),
            credentials_file: empty.path().join("credentials"),
            ..BucketConfig::default()
        };
        let watched = WatchedBucket::new(config.connect().unwrap());
        assert!(!watched.is_probe_due(RETRY_INTERVAL));
        assert!(watched.is_probe_due(PROBE_INTERVAL));
        assert!(watched.get("key").await.is_err());
        assert!(watched.is_probe_due(RETRY_INTERVAL));
        assert!(!watched.is_probe_due(RETRY_INTERVAL));
    }
}
