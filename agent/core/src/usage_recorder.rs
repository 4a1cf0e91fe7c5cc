//! Turns the readings of an attempt's counters into a series, and measures how long it is idle.
//!
//! No I/O and no clock. The counters are totals since the start, so a gap in the readings, such as
//! a restart of `goagent`, loses detail but no usage.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use model::jobs::attempt::Usage;
use model::jobs::idle::IdlePolicy;
use model::jobs::usage_series::{GpuUsage, Traffic, UsagePoint, UsageSeries};
use model::unit::{Bytes, MilliCpus, Millis};
use serde::{Deserialize, Serialize};

/// The kernel counts CPU time in ticks, so shorter intervals would show false peaks.
const CPU_PEAK_INTERVAL_MIN: Millis = Millis(500);
/// Idleness is judged by the means over this time, so that a short burst does not end it.
const IDLE_WINDOW: Millis = Millis::seconds(60);
/// CPUs are idle below this percentage of one CPU, or of the request if that is smaller.
const IDLE_CPU_PERCENT: u64 = 2;
/// An attempt without GPUs is not idle if it reads, writes, sends and receives this much a second.
const IDLE_TRANSFER_MAX: Bytes = Bytes(100 << 10);
/// [`IDLE_CPU_PERCENT`] for apps, whose editors watch files and answer polls.
const APP_IDLE_CPU_PERCENT: u64 = 5;
/// An app is in use if its owner sends it more than this in a second.
const STEADY_INPUT_MAX: Bytes = Bytes(2 << 10);
/// So it is if that rate rises by half and by this much. The timers of a tab send at a steady rate.
const INPUT_RISE_MIN: Bytes = Bytes(10);
/// Input that equals one of this many earlier ones does not count.
const RECENT_INPUTS_MAX: usize = 16;
/// The header with which a browser loads a page.
const NAVIGATION: &[u8] = b"sec-fetch-mode: navigate";
/// GPUs are idle below this utilisation.
const IDLE_GPU_PERCENT: u64 = 1;

/// The counters of an attempt at one time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// Time since the start of the attempt, including suspensions.
    pub at: Millis,
    /// Totals and peaks since the start.
    pub usage: Usage,
    /// The totals of its network namespace, if it has one with an interface.
    pub traffic: Option<Traffic>,
    /// Mean utilisation of its GPUs in percent, and their memory in use.
    pub gpus: Option<(u8, Bytes)>,
}

/// What decides whether an attempt is idle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdleRule {
    /// The CPUs of the attempt.
    pub cpu: MilliCpus,
    /// True if it has GPUs. Then only they count.
    pub has_gpus: bool,
    /// True if it has a web port. Then the input of its owner counts too.
    pub is_app: bool,
    /// The policy of the cluster.
    pub policy: IdlePolicy,
    /// The most that one point adds to the idle time: the attempt may have been suspended in a gap.
    pub point_max: Millis,
}

/// The recorded usage of one attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsageRecorder {
    /// The series.
    pub series: UsageSeries,
    /// How long the attempt has been idle, without suspensions.
    pub idle_for: Millis,
    /// The totals and peaks of the last reading.
    totals: Usage,
    /// The last totals of the network namespace; `None` if they are unknown.
    traffic: Option<Traffic>,
    /// The points that are not yet judged for idleness, and the time that they count for.
    #[serde(skip)]
    window: Option<(UsagePoint, Millis)>,
    /// What the owner has sent during these points.
    #[serde(skip)]
    input_bytes: u64,
    /// The hashes of the last inputs, newest first.
    #[serde(skip)]
    recent_inputs: Vec<u64>,
    /// The bytes of input per second in the last window.
    #[serde(skip)]
    input_rate: u64,
}

impl UsageRecorder {
    /// Creates the recorder of an attempt. `shares_network`: earlier tasks have used its network
    /// namespace, so that its traffic counts from the first reading.
    pub fn new(shares_network: bool) -> UsageRecorder {
        UsageRecorder {
            series: UsageSeries::default(),
            idle_for: Millis(0),
            totals: Usage::default(),
            traffic: (!shares_network).then(Traffic::default),
            window: None,
            input_bytes: 0,
            input_rate: 0,
            recent_inputs: Vec::new(),
        }
    }

    /// The totals and peaks of the last reading.
    pub fn totals(&self) -> Usage {
        self.totals
    }

    /// Adds the interval since the previous reading, and returns it. `None` if no time has passed.
    pub fn add(&mut self, reading: &Reading) -> Option<UsagePoint> {
        let start = self.series.points().last().map(|point| point.end);
        let length = reading.at.minus(start.unwrap_or_default());
        if length == Millis(0) {
            return None;
        }
        let (before, now) = (self.totals, reading.usage);
        let increase = |before: Bytes, now: Bytes| Bytes(now.0.saturating_sub(before.0));
        // A peak that has grown was reached in this interval, perhaps between the readings.
        let peak = |before: u64, now: u64, current: u64| match now > before {
            true => now.max(current),
            false => current,
        };
        let mut point = UsagePoint {
            end: reading.at,
            length,
            cpu_micros: now.cpu_micros.saturating_sub(before.cpu_micros),
            cpu_peak: MilliCpus(0),
            memory: now.memory,
            memory_peak: Bytes(peak(before.memory_peak.0, now.memory_peak.0, now.memory.0)),
            processes: peak(before.processes_peak, now.processes_peak, now.processes),
            io_read: increase(before.io_read, now.io_read),
            io_written: increase(before.io_written, now.io_written),
            network: reading.traffic.map(|now| {
                let before = self.traffic.replace(now).unwrap_or(now);
                Traffic {
                    received: increase(before.received, now.received),
                    sent: increase(before.sent, now.sent),
                }
            }),
            gpu: reading.gpus.map(|(percent, memory)| GpuUsage {
                busy: Millis(length.0.saturating_mul(percent.into()) / 100),
                percent_peak: percent,
                memory_peak: memory,
            }),
        };
        point.cpu_peak = MilliCpus(point.cpu_micros / length.max(CPU_PEAK_INTERVAL_MIN).0);
        self.totals = now;
        self.series.push(point);
        Some(point)
    }

    /// Counts data that the owner has sent to the attempt. A forgotten tab goes on polling, and
    /// saving the same layout. So headers count only if they load a page, and repetitions never.
    pub fn count_input(&mut self, data: &[u8]) {
        let loads_page = || {
            data.windows(NAVIGATION.len())
                .any(|part| part.eq_ignore_ascii_case(NAVIGATION))
        };
        let is_request = ["GET /", "POST /", "PUT /"]
            .iter()
            .any(|start| data.starts_with(start.as_bytes()));
        let content = if is_request {
            data.windows(4)
                .position(|part| part == b"\r\n\r\n")
                .map_or(&[][..], |end| &data[end + 4..])
        } else {
            data
        };
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(content);
        if is_request && loads_page() {
            self.input_bytes = u64::MAX;
        } else if !self.recent_inputs.contains(&hash) {
            self.input_bytes = self.input_bytes.saturating_add(content.len() as u64);
        }
        self.recent_inputs.retain(|earlier| *earlier != hash);
        self.recent_inputs.insert(0, hash);
        self.recent_inputs.truncate(RECENT_INPUTS_MAX);
    }

    /// Counts a point in which the attempt was not suspended towards [`UsageRecorder::idle_for`].
    pub fn track_idle(&mut self, point: &UsagePoint, rule: &IdleRule) {
        let counted = point.length.min(rule.point_max);
        let (window, time) = match self.window.take() {
            Some((mut window, time)) => {
                window.merge(point);
                (window, time.plus(counted))
            }
            None => (*point, counted),
        };
        // Short times of the policy need a shorter window.
        let times = [rule.policy.warning, rule.policy.timeout].into_iter();
        let halves = times.filter(|it| it.0 > 0).map(|it| Millis(it.0 / 2));
        if window.length < halves.fold(IDLE_WINDOW, Millis::min) {
            self.window = Some((window, time));
            return;
        }
        let input_bytes = std::mem::take(&mut self.input_bytes);
        let rate = input_bytes.saturating_mul(1000) / window.length.0.max(1);
        let previous = std::mem::replace(&mut self.input_rate, rate.min(STEADY_INPUT_MAX.0));
        let is_used = rule.is_app
            && rate
                > STEADY_INPUT_MAX
                    .0
                    .min(previous + previous / 2 + INPUT_RISE_MIN.0);
        // Every process has used some CPU time: without any, the runtime cannot read the usage.
        self.idle_for = match self.totals.cpu_micros > 0 && !is_used && rule.is_idle(&window) {
            true => self.idle_for.plus(time),
            false => Millis(0),
        };
    }
}

impl IdleRule {
    fn is_idle(&self, window: &UsagePoint) -> bool {
        let millis = window.length.0;
        if self.has_gpus {
            let busy_max = millis.saturating_mul(IDLE_GPU_PERCENT) / 100;
            return window.gpu.is_some_and(|gpu| gpu.busy.0 < busy_max);
        }
        let percent = if self.is_app {
            APP_IDLE_CPU_PERCENT
        } else {
            IDLE_CPU_PERCENT
        };
        let micros_max = millis.saturating_mul(self.cpu.0.min(1_000) * percent) / 100;
        let Traffic { received, sent } = window.network.unwrap_or_default();
        let transfers = [window.io_read, window.io_written, received, sent];
        let bytes = transfers.map(|it| it.0).into_iter();
        window.cpu_micros < micros_max
            && bytes.fold(0, u64::saturating_add)
                < millis.saturating_mul(IDLE_TRANSFER_MAX.0) / 1000
    }
}

#[cfg(test)]
mod tests;
