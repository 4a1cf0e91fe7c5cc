//! A reference model of quotas: usage and reservations, summed from the jobs and accounting records
//! alone, and compared with the limits whenever an attempt is placed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use model::command::Command;
use model::history::accounting::UsageRecord;
use model::jobs::Job;
use model::jobs::spec::JobSpec;
use model::projects::quota::{Quota, QuotaSubject};
use model::users::UserName;
use model::{AttemptId, ChangeSet, Event, Millis, NodeId, State, Timestamp};

/// Milliseconds in a day.
const DAY: u64 = 86_400_000;

/// Usage by subject and day, in core-milliseconds and MiB-milliseconds.
#[derive(Clone, Default)]
pub(crate) struct QuotaOracle {
    usage: BTreeMap<QuotaSubject, BTreeMap<u64, [u128; 2]>>,
    /// Placed jobs with inputs. Their attempts are charged from their placement.
    with_inputs: BTreeSet<model::JobId>,
    /// Last reported disk usage of finished attempts, by node.
    disk_usage: BTreeMap<NodeId, BTreeMap<QuotaSubject, u64>>,
    /// Owners of the attempts that have ended on each node. Only they can use disk space there.
    had_attempts: BTreeMap<NodeId, BTreeSet<QuotaSubject>>,
    /// The longest time limit that each attempt has had.
    time_limits: BTreeMap<AttemptId, Option<Millis>>,
}

/// Resources of a subject's active attempts.
#[derive(Default)]
struct Allocated {
    cpu: u64,
    memory: u64,
    gpus: u64,
    licenses: u64,
    running: u64,
    reserved: [u128; 2],
    disk: u64,
}

impl QuotaOracle {
    /// Records an entry, and checks the quotas of everything it placed or submitted.
    pub(crate) fn observe(
        &mut self,
        state: &State,
        command: &Command,
        changes: &ChangeSet,
    ) -> Result<()> {
        self.reset_usage(command, changes);
        self.record_disk_usage(state, command);
        for usage_record in &changes.usage_records {
            self.charge(state.now(), usage_record)?;
            let subjects = self
                .had_attempts
                .entry(usage_record.result.node)
                .or_default();
            subjects.insert(QuotaSubject::User(usage_record.owner.clone()));
            subjects.insert(QuotaSubject::Project(usage_record.project.clone()));
        }
        // Jobs with the same owner, project and queue have the same limits: check one of each.
        let (mut started, mut submitted) = (BTreeMap::new(), BTreeMap::new());
        for event in &changes.events {
            if let Event::AttemptPlaced { attempt, .. } = event
                && matches!(command, Command::CommitPlan(_))
                && let Some(job) = state.job(attempt.task.job)
            {
                started.insert(limits_key(job), job);
                let staging = job.spec.staging.as_ref();
                let staging = staging.filter(|staging| !staging.inputs.is_empty());
                self.with_inputs.extend(staging.map(|_| job.id));
            }
            if let Event::JobsSubmitted { first, count, .. } = event {
                let ids = first.0..first.0 + u64::from(*count);
                let jobs = ids.filter_map(|id| state.job(model::JobId(id)));
                submitted.extend(jobs.map(|job| (limits_key(job), job)));
            }
        }
        for job in started.values() {
            self.check_running(state, job)?;
        }
        for job in submitted.values() {
            check_pending(state, job)?;
        }
        self.check_longer_time_limits(state)?;
        self.compare(state)
    }

    /// Checks the usage quota of the owner whenever the time limit of an attempt has grown.
    fn check_longer_time_limits(&mut self, state: &State) -> Result<()> {
        for (job, task) in state.tasks() {
            let Some((id, attempt)) = task.attempt_id().zip(task.attempt()) else {
                continue;
            };
            let limit = attempt.time_limit(&job.spec);
            if limit > *self.time_limits.entry(id).or_insert(limit) {
                self.time_limits.insert(id, limit);
                let quota = Quota {
                    cpu_time: state.quota_of(&job.owner).cpu_time,
                    ..Quota::default()
                };
                let user = QuotaSubject::User(job.owner.clone());
                let sum = sum(state, |other| other.owner == job.owner);
                self.check_quota(state, &user, &quota, &job.spec, &sum)?;
            }
        }
        Ok(())
    }

    /// Clears the usage of a subject that was reset or removed.
    fn reset_usage(&mut self, command: &Command, changes: &ChangeSet) {
        let subject = match command {
            Command::Audited(audited) => return self.reset_usage(&audited.command, changes),
            Command::ResetUsage(subject) => subject.clone(),
            Command::RemoveProject(name) => QuotaSubject::Project(name.clone()),
            _ => return,
        };
        if !changes.dirty.is_empty() {
            let record = model::RecordKey::UsageHistory(subject.clone());
            if changes.dirty.contains(&record) {
                self.usage.remove(&subject);
            }
        }
    }

    /// Records reported disk usage. It counts as long as the node exists.
    fn record_disk_usage(&mut self, state: &State, command: &Command) {
        match command {
            Command::Audited(audited) => return self.record_disk_usage(state, &audited.command),
            Command::ReportDiskUsage(report) => {
                let subjects = self.had_attempts.get(&report.node);
                let counts = |subject| subjects.is_some_and(|subjects| subjects.contains(subject));
                let reported = report
                    .usage
                    .by_subject
                    .iter()
                    .filter(|(subject, _)| counts(*subject));
                let reported = reported.map(|(subject, bytes)| (subject.clone(), bytes.0));
                self.disk_usage.insert(report.node, reported.collect());
            }
            _ => {}
        }
        self.disk_usage
            .retain(|node, _| state.node(*node).is_some());
    }

    /// Returns the disk usage of a subject on nodes that are not drained.
    fn disk_usage_of(&self, state: &State, subject: &QuotaSubject) -> u64 {
        let counts = |node: NodeId| {
            let node = state.node(node);
            node.is_none_or(|node| node.drain_reason.is_none())
        };
        let reports = self.disk_usage.iter();
        let reports = reports.filter(|(node, _)| counts(**node));
        reports
            .filter_map(|(_, of_node)| of_node.get(subject))
            .sum()
    }

    fn charge(&mut self, now: Timestamp, usage_record: &UsageRecord) -> Result<()> {
        let since = usage_record
            .result
            .started
            .as_ref()
            .map_or(u64::MAX, |started| started.at.0);
        let since = match self.with_inputs.contains(&usage_record.attempt.task.job) {
            true => usage_record.result.placed_at.0,
            false => since,
        };
        let ran = u128::from(usage_record.result.finished_at.0.saturating_sub(since));
        let ran = ran - u128::from(usage_record.result.suspended_for.0);
        let limit = u128::from(usage_record.requested.cpu.0) * ran / 1000;
        ensure!(
            u128::from(usage_record.charged.cpu) <= limit,
            "{} is charged more than it requested",
            usage_record.attempt
        );
        let charged = [usage_record.charged.cpu, usage_record.charged.memory].map(u128::from);
        if charged == [0, 0] {
            return Ok(());
        }
        let user = QuotaSubject::User(usage_record.owner.clone());
        for subject in [user, QuotaSubject::Project(usage_record.project.clone())] {
            let days = self.usage.entry(subject).or_default();
            let sum = days.entry(now.0 / DAY).or_default();
            for (sum, part) in sum.iter_mut().zip(charged) {
                *sum += part;
            }
        }
        Ok(())
    }

    /// Returns the usage of a subject within the accounting window.
    fn usage_in_window(&self, state: &State, subject: &QuotaSubject) -> [u128; 2] {
        let days = u64::from(state.policy().jobs.usage_window_days);
        let first = (state.now().0 / DAY + 1).saturating_sub(days);
        let mut sum = [0; 2];
        for (_, used) in self
            .usage
            .get(subject)
            .into_iter()
            .flat_map(|of| of.range(first..))
        {
            sum = [sum[0] + used[0], sum[1] + used[1]];
        }
        sum
    }

    /// Checks the quotas of a job that has just been placed.
    fn check_running(&self, state: &State, job: &Job) -> Result<()> {
        let spec = &job.spec;
        let same_owner = |other: &Job| other.owner == job.owner;
        let same_project = |other: &Job| other.spec.project == spec.project;
        let user = QuotaSubject::User(job.owner.clone());
        let project = QuotaSubject::Project(spec.project.clone());
        self.check_quota(
            state,
            &user,
            &state.quota_of(&job.owner),
            spec,
            &sum(state, same_owner),
        )?;
        let quota = state.project(&spec.project).map(|project| project.quota);
        let quota = quota.unwrap_or_default();
        self.check_quota(state, &project, &quota, spec, &sum(state, same_project))?;
        let Some(queue) = state.queue(&spec.queue) else {
            anyhow::bail!("job {} was placed, but its queue does not exist", job.id);
        };
        ensure!(
            queue.started,
            "job {} was placed from a stopped queue",
            job.id
        );
        let in_queue = sum(state, |other| {
            same_owner(other) && other.spec.queue == spec.queue
        });
        let limit = queue.max_running_per_user.map_or(u64::MAX, u64::from);
        ensure!(
            in_queue.running <= limit,
            "{} runs {} jobs in queue {}, at most {limit}",
            job.owner,
            in_queue.running,
            queue.name
        );
        Ok(())
    }

    fn check_quota(
        &self,
        state: &State,
        subject: &QuotaSubject,
        quota: &Quota,
        spec: &JobSpec,
        sum: &Allocated,
    ) -> Result<()> {
        let exceeds = |limit: Option<u64>, has: u64| limit.is_some_and(|limit| has > limit);
        let cpu = exceeds(quota.cpu.map(|limit| limit.0), sum.cpu);
        let memory = exceeds(quota.memory.map(|limit| limit.0), sum.memory);
        let running = exceeds(quota.running.map(u64::from), sum.running);
        // A limit that was lowered does not block jobs that request none.
        let gpus = spec.resources.gpus > 0 && exceeds(quota.gpus.map(u64::from), sum.gpus);
        let licenses =
            !spec.licenses.is_empty() && exceeds(quota.licenses.map(u64::from), sum.licenses);
        ensure!(
            !cpu && !memory && !running && !gpus && !licenses,
            "{subject} exceeds {quota:?} by a placement"
        );
        let disk = self.disk_usage_of(state, subject) + sum.disk;
        ensure!(
            !exceeds(quota.disk.map(|limit| limit.0), disk),
            "{subject} uses and reserves {disk} of {quota:?}"
        );
        let used = self.usage_in_window(state, subject);
        let hours = [quota.cpu_time, quota.memory_time];
        for ((limit, used), reserved) in hours.into_iter().zip(used).zip(sum.reserved) {
            let Some(limit) = limit else { continue };
            ensure!(
                spec.time_limit.is_some(),
                "{subject} exceeds a resource-time quota by a placement without a time limit"
            );
            ensure!(
                used + reserved <= u128::from(limit),
                "{subject} has used {used} and reserved {reserved} of {limit}"
            );
        }
        Ok(())
    }

    /// Compares these sums with those of the state.
    fn compare(&self, state: &State) -> Result<()> {
        for subject in self.usage.keys() {
            let (expected, actual) = (
                self.usage_in_window(state, subject),
                state.usage_history(subject, state.now()),
            );
            let actual = [actual.cpu, actual.memory].map(u128::from);
            ensure!(
                expected == actual,
                "{subject} has used {expected:?}, but the state has {actual:?}"
            );
        }
        for subject in self.disk_usage.values().flat_map(BTreeMap::keys) {
            let expected = self.disk_usage_of(state, subject);
            let actual = state.disk_usage_by(subject).0;
            ensure!(
                expected == actual,
                "{subject} uses {expected} of disk, but the state has {actual}"
            );
        }
        Ok(())
    }
}

/// Returns owner, project and queue of a job.
fn limits_key(job: &Job) -> (&UserName, &str, &str) {
    (&job.owner, &job.spec.project, &job.spec.queue)
}

/// Checks the pending limits and project access of a job that has just been submitted.
fn check_pending(state: &State, job: &Job) -> Result<()> {
    let (owner, spec) = (&job.owner, &job.spec);
    let count_pending = |matches: &dyn Fn(&Job) -> bool| {
        let count_pending = state.pending().filter(|other| matches(other));
        u32::try_from(count_pending.map(Job::pending_count).sum::<u64>()).unwrap_or(u32::MAX)
    };
    let by_owner = count_pending(&|other| other.owner == *owner);
    let of_project = count_pending(&|other| other.spec.project == spec.project);
    let in_queue = count_pending(&|other| other.owner == *owner && other.spec.queue == spec.queue);
    let project = state.project(&spec.project);
    let queue = state.queue(&spec.queue);
    for (pending, limit) in [
        (by_owner, state.quota_of(owner).pending),
        (
            of_project,
            project.and_then(|project| project.quota.pending),
        ),
        (in_queue, queue.and_then(|queue| queue.max_pending_per_user)),
    ] {
        ensure!(
            pending <= limit.unwrap_or(u32::MAX),
            "{pending} jobs are pending, at most {limit:?} are allowed"
        );
    }
    let open = project.is_some_and(|project| !project.closed && project.can_submit(owner));
    ensure!(
        open,
        "{owner} has a job in project {} without access",
        spec.project
    );
    Ok(())
}

/// Sums the active attempts of some jobs.
fn sum(state: &State, matches: impl Fn(&Job) -> bool) -> Allocated {
    let mut sum = Allocated::default();
    for (job, task) in state
        .tasks()
        .filter(|(job, task)| task.attempt().is_some() && matches(job))
    {
        let spec = &job.spec;
        // `crate::oracle` checks these against the requests and the nodes.
        let model::Resources {
            cpu, memory, gpus, ..
        } = job.resources_of(Some(task));
        sum.gpus += u64::from(gpus);
        sum.licenses += u64::from(spec.licenses.values().sum::<u32>());
        sum.cpu += cpu.0;
        sum.memory += memory.0;
        sum.running += 1;
        sum.disk += spec.disk_limit.map_or(0, |limit| limit.0);
        let Some(time_limit) = task.attempt().and_then(|attempt| attempt.time_limit(spec)) else {
            continue;
        };
        let max_runtime = u128::from(time_limit.0 + spec.grace_period.0);
        sum.reserved[0] += u128::from(cpu.0) * max_runtime / 1000;
        sum.reserved[1] += u128::from(memory.0) * max_runtime / (1 << 20);
    }
    sum
}
