//! The resource usage of an attempt over time, from its node.

use api_types::jobs::usage_series::{self as api, SeriesQuery};
use bytes::Bytes;
use futures_util::TryStreamExt;
use model::jobs::usage_series::UsagePoint;
use model::users::{Role, Scope};
use model::{JobRef, Millis};
use tokio::time::timeout;

use super::caller::Caller;
use super::convert::request::cpu;
use super::error::Error;
use super::job_stream::JobStream;
use crate::backend::BackendError;
use crate::backend::samples::AttemptLocation;
use crate::limits::NODE_TIMEOUT;

impl Caller {
    /// Returns the series of a running or finished attempt.
    pub(crate) async fn usage_series(
        &self,
        id: JobRef,
        query: SeriesQuery,
    ) -> Result<api::UsageSeries, Error> {
        self.require(Scope::Read, Role::User)?;
        let _permit = self.stream_permit()?;
        let Some((at, _)) = self.find_started(id, query.attempt).await? else {
            return Ok(api::UsageSeries::default());
        };
        let (_node_permit, attempt) = (self.node_permit(at.node)?, at.attempt);
        let points = from_node(self.service.backend().samples().series(at)).await?;
        Ok(api::UsageSeries {
            attempt: Some(attempt.to_string()),
            items: points.iter().map(point).collect(),
        })
    }

    /// Streams the samples of the running attempt, each encoded by `encode`. `None` if none runs.
    pub(crate) async fn follow_usage(
        &self,
        id: JobRef,
        encode: fn(&api::UsagePoint) -> Bytes,
    ) -> Result<Option<JobStream>, Error> {
        self.require(Scope::Read, Role::User)?;
        let permit = self.stream_permit()?;
        let Some((at, false)) = self.find_started(id, None).await? else {
            return Ok(None);
        };
        let permits = (permit, self.node_permit(at.node)?);
        let samples = self.service.backend().samples();
        let points = from_node(samples.follow(at, self.name().clone())).await?;
        let content = Box::pin(points.map_ok(move |it| encode(&point(&it))));
        Ok(Some(JobStream::new(content, self.clone(), id.job, permits)))
    }

    /// Finds an attempt that has started, and whether it has finished.
    async fn find_started(
        &self,
        id: JobRef,
        number: Option<u32>,
    ) -> Result<Option<(AttemptLocation, bool)>, Error> {
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let attempt = record.attempt(number)?.filter(|it| it.started);
        Ok(attempt.map(|info| {
            let location = AttemptLocation {
                attempt: info.id,
                node: info.node,
                owner: record.owner().clone(),
            };
            (location, info.finished)
        }))
    }
}

/// Waits for the response of a node, for at most [`NODE_TIMEOUT`].
pub(super) async fn from_node<T>(
    response: impl Future<Output = Result<T, BackendError>>,
) -> Result<T, BackendError> {
    let timed_out = |_| Err(BackendError::Unreachable("request timed out".into()));
    (timeout(NODE_TIMEOUT, response).await).unwrap_or_else(timed_out)
}

/// Converts a point to its REST form.
pub(super) fn point(point: &UsagePoint) -> api::UsagePoint {
    let seconds = |time: Millis| time.0 as f64 / 1_000.0;
    let permille = |time: Millis| time.0.saturating_mul(1_000) / point.length.0.max(1);
    api::UsagePoint {
        offset_seconds: seconds(point.end),
        interval_seconds: seconds(point.length),
        cpu: cpu(point.cpu()),
        cpu_peak: cpu(point.cpu_peak),
        memory_bytes: point.memory.0,
        memory_peak_bytes: point.memory_peak.0,
        processes: point.processes,
        io_read_bytes: point.io_read.0,
        io_written_bytes: point.io_written.0,
        network_received_bytes: point.network.map(|it| it.received.0),
        network_sent_bytes: point.network.map(|it| it.sent.0),
        gpu_percent: point.gpu.map(|it| permille(it.busy) as f64 / 10.0),
        gpu_peak_percent: point.gpu.map(|it| it.percent_peak),
        gpu_memory_bytes: point.gpu.map(|it| it.memory_peak.0),
    }
}
