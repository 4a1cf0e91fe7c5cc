//! The resource usage of an attempt over time.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Query parameters of `GET /jobs/{id}/usage/series`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SeriesQuery {
    /// Attempt number. Default: the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
}

/// Response of `GET /jobs/{id}/usage/series`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UsageSeries {
    /// Attempt ID, for example `12_0#1`. Absent if no attempt has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<String>,
    /// Consecutive intervals from the start of the attempt, at most 240.
    pub items: Vec<UsagePoint>,
}

/// What an attempt used in one interval.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UsagePoint {
    /// End of the interval, in seconds since the start of the attempt. Includes suspensions.
    pub offset_seconds: f64,
    /// Length of the interval in seconds.
    pub interval_seconds: f64,
    /// CPU cores in use, on average.
    pub cpu: f64,
    /// CPU cores in use in the busiest second.
    pub cpu_peak: f64,
    /// Memory in use at the end of the interval, without page cache.
    pub memory_bytes: u64,
    /// Peak memory in the interval, without page cache.
    pub memory_peak_bytes: u64,
    /// Peak number of processes and threads in the interval.
    pub processes: u64,
    /// Bytes read from block devices in the interval.
    pub io_read_bytes: u64,
    /// Bytes written to block devices in the interval.
    pub io_written_bytes: u64,
    /// Bytes received in the interval. Only set for the network `bridge`.
    pub network_received_bytes: Option<u64>,
    /// Bytes sent in the interval. Only set for the network `bridge`.
    pub network_sent_bytes: Option<u64>,
    /// Utilisation of the attempt's GPUs in percent, on average. Absent if it is unknown.
    pub gpu_percent: Option<f64>,
    /// Utilisation of the attempt's GPUs in the busiest second, in percent.
    pub gpu_peak_percent: Option<u8>,
    /// Peak memory of the attempt's GPUs together.
    pub gpu_memory_bytes: Option<u64>,
}
