//! One line of `squeue` or `sacct`, and the values that both print.

use std::rc::Rc;

use api_types::jobs::{Job, JobState, task_number};
use jiff::{SignedDuration, Timestamp};
use notation::life::Life;
use notation::outcome;

use super::context::Context;
use super::state;

/// Prefix of the tag that holds the value of `--comment`.
pub(super) const COMMENT_TAG: &str = "comment=";
/// Prefix of the tag that holds the value of `--wckey`.
pub(super) const WCKEY_TAG: &str = "wckey=";
/// Prefix of the tag that holds the value of `--qos`.
pub(super) const QOS_TAG: &str = "qos=";

/// What Slurm prints for `%a` outside of a task.
pub(super) const NO_INDEX: u32 = u32::MAX - 1;

/// Which tasks of its job a row is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Tasks {
    /// The job is not an array.
    None,
    One(u32),
    /// Several indices in one state.
    Many(String),
}

/// A job, a task, or several tasks.
#[derive(Clone, Debug)]
pub(super) struct Row {
    /// The job or the task; the whole array if the task was not read.
    pub(super) job: Rc<Job>,
    pub(super) tasks: Tasks,
    pub(super) state: JobState,
    pub(super) step: Option<Step>,
    /// The tasks of a gang, if they were read.
    pub(super) ranks: Vec<Rc<Job>>,
    /// The seconds of running and of suspension, if it shows only a part or a sum of attempts.
    pub(super) seconds: Option<(u64, u64)>,
}

/// The script of a job or an `srun`, which `sacct` shows below the job.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) nodes: Vec<String>,
    pub(super) cpus: f64,
}

impl Row {
    /// `12`, `12_3` or `12_[4-9%2]`.
    pub(super) fn id(&self) -> String {
        match (&self.tasks, self.indices()) {
            (Tasks::Many(_), Some(indices)) => format!("{}_[{indices}]", self.job.id),
            (_, Some(index)) => format!("{}_{index}", self.job.id),
            (_, None) => self.job.id.to_string(),
        }
    }

    /// The value of `SLURM_JOB_ID`.
    pub(super) fn number(&self) -> u64 {
        match self.tasks {
            Tasks::One(index) => task_number(self.job.id, index),
            Tasks::None | Tasks::Many(_) => self.job.id,
        }
    }

    pub(super) fn indices(&self) -> Option<String> {
        let limit = self.job.array.as_ref().and_then(|array| array.max_running);
        match (&self.tasks, limit) {
            (Tasks::None, _) => None,
            (Tasks::One(index), _) => Some(index.to_string()),
            (Tasks::Many(indices), None) => Some(indices.clone()),
            (Tasks::Many(indices), Some(limit)) => Some(format!("{indices}%{limit}")),
        }
    }

    /// The job, if it describes the run of this row: not that of an array or an earlier attempt.
    pub(super) fn run(&self) -> Option<&Job> {
        let is_one = self.job.array.is_none() || self.gang().is_some();
        (is_one && !state::is_pending(self.state)).then_some(&*self.job)
    }

    /// A job on several nodes has one row.
    pub(super) fn gang(&self) -> Option<&api_types::jobs::ArrayStatus> {
        self.job.array.as_ref().filter(|array| array.is_gang)
    }

    pub(super) fn node_count(&self) -> u64 {
        let of_step = self.step.as_ref().map_or(1, |step| step.nodes.len() as u64);
        self.gang().map_or(of_step, |gang| gang.count)
    }

    pub(super) fn nodes(&self) -> &[String] {
        if let Some(step) = &self.step {
            return &step.nodes;
        }
        match (self.run(), self.gang()) {
            (None, _) => &[],
            (Some(_), Some(gang)) => &gang.hosts,
            (Some(job), None) => job.node.as_slice(),
        }
    }

    /// Its nodes as a compressed list.
    pub(super) fn node(&self) -> Option<String> {
        let names = Vec::from_iter(self.nodes().iter().map(String::as_str));
        (!names.is_empty()).then(|| super::hostlist::compress(&names))
    }

    /// The file of a stream, if the job has it.
    pub(super) fn file(&self, pattern: Option<&str>) -> String {
        let is_one = !matches!(self.tasks, Tasks::Many(_));
        let index = self
            .indices()
            .filter(|_| is_one)
            .unwrap_or_else(|| NO_INDEX.to_string());
        pattern
            .unwrap_or("/dev/null")
            .replace("{job}", &self.job.id.to_string())
            .replace("{number}", &self.number().to_string())
            .replace("{task}", &index)
            .replace("{node}", self.nodes().first().map_or("%N", String::as_str))
    }

    pub(super) fn reason(&self) -> String {
        state::reason(self.state, self.job.reason_code).into()
    }

    /// Requested CPUs on all nodes, rounded up. Whole nodes can differ.
    pub(super) fn cpus(&self) -> f64 {
        if let Some(step) = &self.step {
            return step.cpus;
        }
        if self.ranks.is_empty() {
            return self.job.cpu.ceil() * self.node_count() as f64;
        }
        self.ranks.iter().map(|rank| rank.cpu.ceil()).sum()
    }

    /// The rest of the tag with this prefix.
    pub(super) fn tag(&self, prefix: &str) -> Option<String> {
        let mut tags = self.job.tags.iter();
        tags.find_map(|tag| tag.strip_prefix(prefix).map(String::from))
    }

    pub(super) fn submitted(&self) -> Option<Timestamp> {
        self.job.submitted_at.parse().ok()
    }

    /// Until its node reports the start, a job counts as started when it was assigned.
    pub(super) fn started(&self) -> Option<Timestamp> {
        let job = self.run()?;
        let assigned = job.attempts.last().map(|last| last.assigned_at.as_str());
        outcome::started_at(job).or(assigned)?.parse().ok()
    }

    pub(super) fn finished(&self) -> Option<Timestamp> {
        self.job.finished_at.as_ref()?.parse().ok()
    }

    /// The end, or the time at which the job reaches its limit.
    pub(super) fn expected_end(&self) -> Option<Timestamp> {
        self.finished().or_else(|| {
            let limit = i64::try_from(
                self.job.time_limit_seconds? + self.job.suspended_seconds.unwrap_or(0),
            )
            .ok()?;
            let limit = SignedDuration::from_secs(limit);
            self.started()?.checked_add(limit).ok()
        })
    }

    pub(super) fn life(&self, context: &Context<'_>) -> Option<Life> {
        Life::of_job(self.run()?, context.now.timestamp())
    }

    /// Seconds for which the job has run.
    pub(super) fn elapsed(&self, context: &Context<'_>) -> u64 {
        let whole = || self.life(context).map_or(0, |life| life.ran().as_secs());
        self.seconds.map_or_else(whole, |(ran, _)| ran)
    }

    pub(super) fn suspended(&self, context: &Context<'_>) -> u64 {
        let whole = || {
            self.life(context)
                .map_or(0, |life| life.suspended().as_secs())
        };
        self.seconds.map_or_else(whole, |(_, suspended)| suspended)
    }

    /// Since when its attempt had waited only for resources.
    pub(super) fn eligible(&self) -> Option<Timestamp> {
        self.run()?
            .attempts
            .last()?
            .eligible_at
            .as_ref()?
            .parse()
            .ok()
    }

    /// The requested memory on all nodes.
    pub(super) fn memory(&self) -> u64 {
        if self.ranks.is_empty() {
            return self.job.memory_bytes.saturating_mul(self.node_count());
        }
        self.ranks.iter().map(|rank| rank.memory_bytes).sum()
    }

    /// The time limit in a format for durations.
    pub(super) fn limit(&self, format: fn(u64) -> String) -> String {
        let limit = self.job.time_limit_seconds;
        limit.map_or_else(|| "UNLIMITED".into(), format)
    }

    /// `CODE:SIGNAL`. A job that has failed never has `0:0`, which tools take for success.
    pub(super) fn exit_code(&self) -> String {
        let job = self.run().filter(|_| self.state.is_finished());
        let signal = job.and_then(|job| job.signal);
        match (job.and_then(|job| job.exit_code).unwrap_or(0), signal) {
            (_, Some(signal)) => format!("0:{signal}"),
            (0, None) if state::names(self.state).0 == "FAILED" => "1:0".into(),
            (code, None) => format!("{code}:0"),
        }
    }

    /// The requested resources: `cpu=2,mem=1G,node=1`.
    pub(super) fn resources(&self, context: &Context<'_>) -> String {
        let nodes = self.node_count();
        let memory = context.size(self.memory());
        let gpus = self
            .job
            .gpus
            .map(|count| format!(",gres/gpu={}", u64::from(count) * nodes));
        let (cpus, gpus) = (self.cpus(), gpus.unwrap_or_default());
        format!("cpu={cpus},mem={memory},node={nodes}{gpus}")
    }
}
