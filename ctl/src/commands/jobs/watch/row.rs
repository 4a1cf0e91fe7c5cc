//! One row of `watch`: the tasks of some jobs by state, their rate, and the estimated end.

use std::collections::VecDeque;
use std::time::Duration;

use api_types::files::results::Progress;
use api_types::jobs::{Job, JobState};
use jiff::Timestamp;

use crate::commands::files::results;
use crate::commands::jobs::outcome;
use crate::output::format;

/// Without a terminal, a line is printed whenever this many percent more have finished.
const STEP_PERCENT: u64 = 5;
/// The rate is the mean over this many changes of the number of finished tasks.
const SAMPLES_MAX: usize = 60;
/// Characters of a label in front of a bar.
const LABEL_WIDTH_MAX: usize = 24;
/// Characters of a bar on a narrow terminal.
const BAR_WIDTH_MIN: usize = 10;
/// Characters of a bar on a wide terminal.
const BAR_WIDTH_MAX: usize = 40;
/// Characters that are left for the text behind a bar, if possible.
const TEXT_WIDTH: usize = 80;

/// Numbers of tasks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Counts {
    done: u64,
    failed: u64,
    cancelled: u64,
    running: u64,
    suspended: u64,
    pending: u64,
}

/// The progress of one job, or the sum of several.
#[derive(Default)]
pub(super) struct Row {
    label: String,
    counts: Counts,
    /// The state of a plain job, which is shown in place of the counts.
    status: Option<String>,
    /// What a running plain job has written to `$GO_PROGRESS`.
    pub(super) progress: Option<Progress>,
    /// When the number of done and failed tasks changed, and to what; oldest first.
    samples: VecDeque<(Timestamp, u64)>,
    /// Tasks per second.
    rate: Option<f64>,
    /// The last step: percent, whether a task has started, has failed or is suspended, and the
    /// state of a plain job.
    step: Option<(u64, [bool; 3], Option<JobState>)>,
}

impl Counts {
    fn of(jobs: &[Job]) -> Counts {
        let mut counts = Counts::default();
        for job in jobs {
            match &job.array {
                Some(array) => (array.states.iter()).for_each(|it| counts.add(it.state, it.count)),
                None => counts.add(job.state, 1),
            }
        }
        counts
    }

    fn add(&mut self, state: JobState, count: u64) {
        *match state {
            JobState::Succeeded => &mut self.done,
            JobState::Cancelled => &mut self.cancelled,
            JobState::Pending | JobState::Held => &mut self.pending,
            JobState::Suspended => &mut self.suspended,
            _ if state.is_finished() => &mut self.failed,
            _ => &mut self.running,
        } += count;
    }

    fn unfinished(self) -> u64 {
        self.running + self.suspended + self.pending
    }

    fn total(self) -> u64 {
        self.done + self.failed + self.cancelled + self.unfinished()
    }

    /// Each count with its name and its character in a bar.
    fn parts(self) -> [(u64, &'static str, &'static str); 6] {
        [
            (self.done, "done", "#"),
            (self.failed, "failed", "!"),
            (self.cancelled, "cancelled", "x"),
            (self.running, "running", "="),
            (self.suspended, "suspended", "~"),
            (self.pending, "pending", "-"),
        ]
    }

    /// Divides the cells of a bar. Every state that has a task gets at least one.
    fn bar(self, width: usize) -> String {
        let parts = self.parts().into_iter().filter(|(count, ..)| *count > 0);
        let spare = width.saturating_sub(parts.clone().count()) as u64;
        let (mut bar, mut sum, mut end) = (String::new(), 0, 0);
        for (count, _, symbol) in parts {
            sum += count;
            let start = std::mem::replace(&mut end, sum * spare / self.total());
            bar.push_str(&symbol.repeat(1 + usize::try_from(end - start).unwrap_or(0)));
        }
        bar
    }
}

impl Row {
    pub(super) fn new(label: &str) -> Row {
        Row {
            label: format::sanitize(label),
            ..Row::default()
        }
    }

    /// Takes the current state of the jobs. Returns true if they have reached another step.
    pub(super) fn update(&mut self, jobs: &[Job], now: Timestamp) -> bool {
        self.counts = Counts::of(jobs);
        let plain = match jobs {
            [job] if job.array.is_none() => Some(job),
            _ => None,
        };
        self.status = plain.map(|job| status(job, now));
        if self.samples.is_empty() {
            let starts = jobs.iter().filter_map(|job| job.started_at.as_deref());
            let start = starts.filter_map(|at| at.parse::<Timestamp>().ok()).min();
            self.samples.extend(start.map(|at| (at.min(now), 0)));
        }
        self.measure_rate(now);
        let counts = self.counts;
        let step = Some((
            self.percent() / STEP_PERCENT,
            [
                counts.pending < counts.total(),
                counts.failed > 0,
                counts.suspended > 0,
            ],
            plain.map(|job| job.state),
        ));
        std::mem::replace(&mut self.step, step) != step
    }

    /// Cancelled tasks do not count: a million of them can finish in one instant.
    fn measure_rate(&mut self, now: Timestamp) {
        let count = self.counts.done + self.counts.failed;
        let has_changed = self.samples.back().is_some_and(|(_, last)| *last != count);
        if has_changed {
            self.samples.push_back((now, count));
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.rate = self.samples.front().and_then(|(since, before)| {
            let seconds = now.duration_since(*since).as_secs_f64();
            (count > *before && seconds > 0.0).then(|| (count - before) as f64 / seconds)
        });
    }

    fn percent(&self) -> u64 {
        if let Some(progress) = &self.progress {
            return results::percent(progress);
        }
        let total = self.counts.total();
        (total - self.counts.unfinished()) * 100 / total.max(1)
    }

    pub(super) fn label_width(&self) -> usize {
        self.label.chars().count().min(LABEL_WIDTH_MAX)
    }

    /// The row for a terminal with `width` columns.
    pub(super) fn bar(&self, label_width: usize, width: usize) -> String {
        let cells = width.saturating_sub(label_width + TEXT_WIDTH);
        let counts = match self.progress {
            Some(_) => Counts {
                done: self.percent(),
                running: 100 - self.percent(),
                ..Counts::default()
            },
            None => self.counts,
        };
        let bar = counts.bar(cells.clamp(BAR_WIDTH_MIN, BAR_WIDTH_MAX));
        let (label, percent, text) = (&self.label, self.percent(), self.text());
        format!("{label:label_width$.label_width$} [{bar}] {percent:3}% {text}")
    }

    /// The row for a file or a pipe.
    pub(super) fn line(&self) -> String {
        format!("{}: {}% {}", self.label, self.percent(), self.text())
    }

    fn text(&self) -> String {
        if let Some(status) = &self.status {
            return match self.progress.as_ref().filter(|it| !it.text.is_empty()) {
                Some(progress) => format!("{status}: {}", format::sanitize(&progress.text)),
                None => status.clone(),
            };
        }
        let counts = self.counts.parts().into_iter();
        let counts = counts.filter(|(count, ..)| *count > 0);
        let mut parts: Vec<_> = counts.map(|(n, name, _)| format!("{n} {name}")).collect();
        let is_paused = self.counts.running == 0 && self.counts.suspended > 0;
        if let Some(rate) = self
            .rate
            .filter(|_| self.counts.unfinished() > 0 && !is_paused)
        {
            parts.push(format_rate(rate));
            parts.extend(time_left(self.counts.unfinished() as f64 / rate));
        }
        parts.join(", ")
    }
}

/// The state of a plain job, with its run time or the reason why it waits.
fn status(job: &Job, now: Timestamp) -> String {
    let mut text = job.state.as_str().to_owned();
    if let Some(seconds) = outcome::run_seconds(job, now) {
        text.push_str(&format!(" {}", format::duration(seconds)));
    }
    if let Some(reason) = &job.reason {
        text.push_str(&format!(": {}", format::sanitize(reason)));
    }
    text
}

fn format_rate(per_second: f64) -> String {
    match per_second {
        1.0.. => format!("{per_second:.1}/s"),
        _ if per_second * 60.0 >= 1.0 => format!("{:.1}/min", per_second * 60.0),
        _ => format!("{:.1}/h", per_second * 3_600.0),
    }
}

fn time_left(seconds: f64) -> Option<String> {
    let left = Duration::try_from_secs_f64(seconds.ceil()).ok()?;
    Some(format!("ends in {}", format::duration(left.as_secs())))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use serde_json::json;

    use super::*;

    fn array(states: &[(&str, u64)]) -> [Job; 1] {
        let states = states
            .iter()
            .map(|(state, n)| json!({"state": state, "count": n}));
        let job = json!({
            "id": 7, "name": "a", "owner": "ada", "state": "running", "cpu": 1, "memory_bytes": 1,
            "submitted_at": "", "started_at": "1970-01-01T00:00:00Z",
            "array": {"count": 0, "states": states.collect::<Vec<_>>()},
        });
        [serde_json::from_value(job).unwrap()]
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(seconds).unwrap()
    }

    #[test]
    fn one_failure_among_many_tasks_is_visible() {
        let mut row = Row::new("7 a\u{1b}");
        let half = 50_000_000;
        let states = [("succeeded", half), ("timed_out", 1), ("pending", half - 1)];
        row.update(&array(&states), at(1_000));
        let text = "50000000 done, 1 failed, 49999999 pending, 50000.0/s, ends in 16:40";
        assert_eq!(row.bar(4, 80), format!("7 a  [####!-----]  50% {text}"));
    }

    #[test]
    fn rate_follows_recent_tasks_and_ignores_cancelled_ones() {
        let mut row = Row::new("7 a");
        for done in 1..=100_u32 {
            let states = [
                ("succeeded", done.into()),
                ("cancelled", 890),
                ("running", 10),
            ];
            row.update(&array(&states), at(10_000 + 2 * i64::from(done)));
        }
        let expected = "7 a: 99% 100 done, 890 cancelled, 10 running, 30.0/min, ends in 00:20";
        assert_eq!(row.line(), expected);
    }

    #[test]
    fn suspension_is_a_step_and_has_no_estimated_end() {
        let mut row = Row::new("7 a");
        row.update(&array(&[("succeeded", 5), ("running", 5)]), at(1));
        assert!(row.update(&array(&[("succeeded", 5), ("suspended", 5)]), at(2)));
        assert_eq!(row.bar(3, 80), "7 a [#####~~~~~]  50% 5 done, 5 suspended");
    }

    #[test]
    fn run_time_stands_still_while_a_job_is_suspended() {
        let [mut job] = array(&[]);
        (job.array, job.state, job.suspended_seconds) = (None, JobState::Suspended, Some(50));
        assert_eq!(status(&job, at(60)), "suspended 00:10");
    }

    #[test]
    fn step_is_five_percent() {
        let mut row = Row::new("7 a");
        let is_step = |done: &u64| {
            let states = [("succeeded", *done), ("running", 1_000 - done)];
            row.update(&array(&states), at(1))
        };
        assert_eq!((0..=1_000).filter(is_step).count(), 21);
    }
}
