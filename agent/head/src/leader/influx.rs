//! InfluxDB export: the leader writes accounting and cluster metrics to an InfluxDB.
//!
//! Usage records are read from disk, one page at a time: an unavailable server costs one page of
//! memory and loses no record. A point's time is the end of its attempt, so writing it again
//! changes nothing, and a new leader starts some time in the past to close gaps. Current metrics
//! are written once or not at all. The leader loops never wait for the export.

mod client;
pub(crate) mod config;
mod line;
mod points;

use std::sync::Arc;
use std::time::Duration;

use agent_core::backoff::Backoff;
use agent_core::clock;
use model::Timestamp;
use model::store::ReplicatedStore;
use model::unit::Millis;
use raft::UsageCursor;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::context::LeaderContext;
use super::scheduler_metrics::MetricsSnapshot;
use client::{Client, PushError};
use config::InfluxConfig;

/// Usage records per write.
const RECORDS_MAX: usize = 1_000;
/// How far in the past a new leader starts, to cover what its predecessor has not written.
const LOOK_BACK: Millis = Millis(3_600_000);
/// Backoff after a failed write.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(1),
    max: Duration::from_secs(60),
};

/// Writes once per interval, until dropped.
pub(super) async fn run(ctx: LeaderContext, config: Arc<InfluxConfig>) {
    let mut ticker = interval(Duration::from_secs(config.interval_seconds));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let last_metrics = ctx.scheduler_metrics.read();
    let mut exporter = Exporter {
        ctx,
        config,
        client: None,
        position: UsageCursor::from(Timestamp(clock::now().0.saturating_sub(LOOK_BACK.0))),
        last_metrics,
        failures: 0,
    };
    loop {
        ticker.tick().await;
        exporter.export().await;
    }
}

struct Exporter {
    ctx: LeaderContext,
    config: Arc<InfluxConfig>,
    client: Option<Client>,
    /// Usage records before this position have been written.
    position: UsageCursor,
    /// Scheduler metrics at the last write.
    last_metrics: MetricsSnapshot,
    /// Consecutive failed writes.
    failures: u32,
}

impl Exporter {
    /// Writes all new usage records, then the current metrics.
    async fn export(&mut self) {
        let cluster = self.ctx.raft.read().meta().name.clone();
        loop {
            let page = self
                .ctx
                .raft
                .usage_records(self.position.clone(), RECORDS_MAX)
                .await;
            let (records, next) = match page {
                Ok(page) => page,
                Err(error) => break tracing::warn!(%error, "cannot read usage records"),
            };
            let count = records.len();
            let points = records
                .iter()
                .map(|record| points::usage_point(&cluster, record));
            let points: String = points.collect();
            if count > 0 && !self.write_batch(points).await {
                return;
            }
            self.position = next;
            if count < RECORDS_MAX {
                break;
            }
        }
        let (state, now) = (self.ctx.raft.read(), self.ctx.scheduler_metrics.read());
        let before = std::mem::replace(&mut self.last_metrics, now);
        let at = clock::now();
        // With many jobs and nodes this takes too long for an async thread.
        let snapshot =
            tokio::task::spawn_blocking(move || points::snapshot(&state, &before, &now, at));
        match snapshot.await {
            Ok(points) => {
                self.write_batch(points).await;
            }
            Err(error) => tracing::warn!(%error, "collecting cluster metrics failed"),
        }
    }

    /// Writes points. Returns false, after a backoff, if the write must be retried.
    async fn write_batch(&mut self, points: String) -> bool {
        let result = match self.client() {
            Ok(client) => client.write(points).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => {
                if std::mem::take(&mut self.failures) > 0 {
                    tracing::info!("InfluxDB available again");
                }
                true
            }
            Err(PushError::Rejected(reason)) => {
                tracing::warn!(reason, "InfluxDB rejected some points, dropping them");
                true
            }
            Err(PushError::Retryable(reason)) => {
                if self.failures == 0 {
                    tracing::warn!(reason, "cannot write to InfluxDB, retrying");
                }
                self.failures = self.failures.saturating_add(1);
                sleep(BACKOFF.delay(self.failures)).await;
                false
            }
        }
    }

    fn client(&mut self) -> Result<&Client, PushError> {
        let client = match self.client.take() {
            Some(client) => client,
            None => Client::new(&self.config)?,
        };
        Ok(self.client.insert(client))
    }
}
