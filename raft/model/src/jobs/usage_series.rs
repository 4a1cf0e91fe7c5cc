//! The resource usage of an attempt over time. Its node records it; it is never replicated.
//!
//! A series has a bounded number of points. When it is full, its step doubles and neighbouring
//! points are merged: totals are added and the higher peaks are kept.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::limits::USAGE_POINTS_MAX;
use crate::unit::{Bytes, MilliCpus, Millis};

/// The step of a new series.
const FIRST_STEP: Millis = Millis::seconds(1);

/// What an attempt used in one interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsagePoint {
    /// The end of the interval, since the start of the attempt. Includes suspensions.
    pub end: Millis,
    /// The length of the interval.
    pub length: Millis,
    /// CPU time, user and system, in microseconds.
    pub cpu_micros: u64,
    /// The highest CPU usage between two samples.
    pub cpu_peak: MilliCpus,
    /// Memory at the end of the interval, without page cache.
    pub memory: Bytes,
    /// Peak memory, without page cache.
    pub memory_peak: Bytes,
    /// Peak number of processes.
    pub processes: u64,
    /// Bytes read from block devices.
    pub io_read: Bytes,
    /// Bytes written to block devices.
    pub io_written: Bytes,
    /// `None` if the attempt has no network interface of its own.
    pub network: Option<Traffic>,
    /// `None` if the attempt has no GPUs, or their usage is unknown.
    pub gpu: Option<GpuUsage>,
}

/// Bytes that passed through network interfaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    /// Bytes received.
    pub received: Bytes,
    /// Bytes sent.
    pub sent: Bytes,
}

/// The usage of an attempt's GPUs in one interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GpuUsage {
    /// How long they were busy, averaged over the GPUs.
    pub busy: Millis,
    /// The highest utilisation in a sample, averaged over the GPUs, in percent.
    pub percent_peak: u8,
    /// Peak memory of all GPUs together.
    pub memory_peak: Bytes,
}

impl UsagePoint {
    /// Mean CPU usage.
    pub fn cpu(&self) -> MilliCpus {
        // A millicpu uses one microsecond per millisecond.
        MilliCpus(self.cpu_micros / self.length.0.max(1))
    }

    /// Extends the interval by the one that follows it.
    pub fn merge(&mut self, next: &UsagePoint) {
        let sum = |a: Bytes, b: Bytes| Bytes(a.0.saturating_add(b.0));
        *self = UsagePoint {
            end: next.end,
            length: self.length.plus(next.length),
            cpu_micros: self.cpu_micros.saturating_add(next.cpu_micros),
            cpu_peak: self.cpu_peak.max(next.cpu_peak),
            memory: next.memory,
            memory_peak: self.memory_peak.max(next.memory_peak),
            processes: self.processes.max(next.processes),
            io_read: sum(self.io_read, next.io_read),
            io_written: sum(self.io_written, next.io_written),
            network: (self.network.into_iter().chain(next.network)).reduce(|a, b| Traffic {
                received: sum(a.received, b.received),
                sent: sum(a.sent, b.sent),
            }),
            gpu: (self.gpu.into_iter().chain(next.gpu)).reduce(|a, b| GpuUsage {
                busy: a.busy.plus(b.busy),
                percent_peak: a.percent_peak.max(b.percent_peak),
                memory_peak: a.memory_peak.max(b.memory_peak),
            }),
        };
    }

    /// The number of the step that contains the middle of the interval. Unlike its ends, the middle
    /// stays in its step if a sample is a little early or late.
    fn step_number(&self, step: Millis) -> u64 {
        self.end.0.saturating_sub(self.length.0 / 2) / step.0.max(1)
    }
}

/// Consecutive intervals from the start of an attempt, at most [`USAGE_POINTS_MAX`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsageSeries {
    step: Millis,
    points: Vec<UsagePoint>,
}

impl Default for UsageSeries {
    fn default() -> Self {
        UsageSeries {
            step: FIRST_STEP,
            points: Vec::new(),
        }
    }
}

impl UsageSeries {
    /// The usual length of an interval. The last may be shorter, and one without samples longer.
    pub fn step(&self) -> Millis {
        self.step
    }

    /// The mean utilisation of the GPUs while it was known, rounded up.
    pub fn gpu_percent(&self) -> Option<u8> {
        let known = self
            .points
            .iter()
            .filter_map(|point| Some((point.gpu?.busy, point.length)));
        let (busy, length) = known.reduce(|sum, next| (sum.0.plus(next.0), sum.1.plus(next.1)))?;
        busy.0
            .saturating_mul(100)
            .div_ceil(length.0.max(1))
            .min(100)
            .try_into()
            .ok()
    }

    /// The points, oldest first.
    pub fn points(&self) -> &[UsagePoint] {
        &self.points
    }

    /// False if a decoded series cannot have been built with [`UsageSeries::push`].
    pub fn is_valid(&self) -> bool {
        self.step >= FIRST_STEP && self.points.len() <= USAGE_POINTS_MAX
    }

    /// Appends the next interval.
    pub fn push(&mut self, point: UsagePoint) {
        self.append(point);
        while self.points.len() > USAGE_POINTS_MAX {
            self.step = self.step.plus(self.step);
            for point in core::mem::take(&mut self.points) {
                self.append(point);
            }
        }
    }

    fn append(&mut self, point: UsagePoint) {
        let step = self.step;
        match self.points.last_mut() {
            Some(last) if last.step_number(step) >= point.step_number(step) => last.merge(&point),
            Some(_) | None => self.points.push(point),
        }
    }
}
