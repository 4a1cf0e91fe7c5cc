//! Simulated users: they submit with idempotency keys, retry until they get a response (and
//! sometimes after that), and cancel, suspend, requeue and change some of their jobs.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use model::command::{
    CancelJobs, ControlAction, ControlJobs, IdempotencyKey, SubmitJobs, UpdateJobs,
};
use model::files::checkpoint::{CheckpointSpec, DEFAULT_COPY_TIME};
use model::files::staging::{Input, Output, Staging};
use model::files::upload::Attachments;
use model::format::CLUSTER_VERSION;
use model::jobs::array::ArraySpec;
use model::jobs::dependency::Parent;
use model::jobs::spec::{JobSpec, Program};
use model::users::UserName;
use model::{Bytes, Command, JobId, MilliCpus, Millis, Rejection, Reply, Resources};

use super::heads::Waiter;
use super::{Event, World};
use crate::placement_oracle::add_random_placement;
use crate::random_tasks;
use crate::retry_oracle::with_random_retry;

/// Users submit no more jobs while so many are active.
const ACTIVE_JOBS_MAX: usize = 12;
/// The queue whose jobs those of the default queue preempt.
pub(super) const PREEMPTIBLE_QUEUE: &str = "spare";

/// All requests of all users.
#[derive(Default)]
pub(super) struct Workload {
    requests: Vec<Request>,
    /// Every request before this index is complete.
    first_open: usize,
    /// Whether there are arrays, dependencies, `--retry` and changes of running jobs. Only odd
    /// seeds have them, because some races of retries are too rare with them.
    has_workflows: bool,
    /// Whether there are also gangs, exclusive jobs, preemption and drains with a deadline. Half of
    /// the odd seeds have them.
    pub(super) has_preemption: bool,
    /// Whether most jobs are large arrays of short tasks, as for a quarter of the even seeds.
    pub(super) has_chains: bool,
    /// Whether there are uploads and a schedule, as for another quarter.
    pub(super) has_saved: bool,
    /// Whether the nodes have different builds of the image, as for an eighth of the seeds.
    pub(super) has_builds: bool,
    /// Whether the nodes have GPUs, which others use too.
    pub(super) has_gpus: bool,
    /// What each agent knows of that.
    pub(super) withheld: std::collections::BTreeMap<usize, model::nodes::availability::Withheld>,
    /// The first pin that a node has got for each array.
    pub(super) builds: std::collections::BTreeMap<model::JobId, model::files::image_pin::ImagePin>,
    /// Whether the nodes have a prolog and an epilog.
    pub(super) has_hooks: bool,
    /// Two of five clusters begin with an earlier version, and are upgraded on the way.
    pub(super) first_version: u8,
    /// How many jobs the schedule has submitted.
    pub(super) scheduled_jobs: usize,
}

impl Workload {
    pub(super) fn new(seed: u64) -> Workload {
        Workload {
            has_workflows: seed % 2 == 1,
            has_preemption: seed % 4 == 3,
            has_chains: seed % 8 == 2,
            has_saved: seed % 8 == 6,
            has_builds: seed % 8 == 1,
            has_gpus: seed % 8 == 4 && seed % 5 > 1,
            has_hooks: !seed.is_multiple_of(4) && !seed.is_multiple_of(3),
            first_version: match seed % 5 {
                0 => 1,
                1 => 2,
                _ => CLUSTER_VERSION,
            },
            ..Workload::default()
        }
    }
}

struct Request {
    submit: SubmitJobs,
    job: Option<JobId>,
    /// The job is to be cancelled, until that is acknowledged.
    cancel: bool,
}

impl World {
    pub(super) fn user(&mut self) -> Result<()> {
        self.schedule_in(10, 120, Event::User);
        let active = self.log.state().active_jobs();
        let has_room = if self.users.has_chains {
            // Another job ends the chains.
            active == 0 && self.users.first_open == self.users.requests.len()
                || self.rng.below(200) == 0
        } else {
            active < ACTIVE_JOBS_MAX
        };
        if !self.healed && has_room && self.rng.chance(40) {
            self.new_request();
        }
        if !self.is_upgraded() && self.rng.chance(1) {
            self.cover("a cluster was upgraded");
            self.call(&Command::SetClusterVersion(CLUSTER_VERSION), Waiter::None);
        }
        self.cancel_kept_task();
        self.use_gpus_outside();
        if self.users.has_workflows && self.rng.chance(25) {
            self.change_job();
            self.resume_idle_array();
            self.request_anything();
        }
        let open = self.users.first_open..self.users.requests.len();
        for number in open.clone() {
            if self.rng.chance(15) {
                self.retry(number);
            }
        }
        let request = |number: &usize| &self.users.requests[*number];
        let is_open = |number: &usize| request(number).job.is_none() || request(number).cancel;
        self.users.first_open = open.clone().find(is_open).unwrap_or(open.end);
        let old = self.rng.index(self.users.requests.len());
        if old < self.users.requests.len() && self.rng.chance(5) {
            self.cover("a user repeated an old request");
            self.submit(old);
        }
        Ok(())
    }

    pub(super) fn is_upgraded(&self) -> bool {
        self.log.state().meta().version == CLUSTER_VERSION
    }

    /// Nothing else ends a task that is kept for debugging here.
    fn cancel_kept_task(&mut self) {
        let kept = self.log.state().tasks().find_map(|(job, task)| {
            task.attempt()?.control.as_ref()?.kept?;
            job.cancel.is_none().then_some(job.id)
        });
        if let Some(job) = kept
            && let Some(request) = self
                .users
                .requests
                .iter_mut()
                .find(|request| request.job == Some(job))
        {
            request.cancel = true;
            self.users.first_open = 0;
            self.cover("a failed attempt was kept for debugging");
        }
    }

    /// Changes a job that is on a node. Once faults have stopped, jobs are only resumed.
    fn change_job(&mut self) {
        let placed = self
            .log
            .state()
            .tasks()
            .filter(|(_, task)| task.attempt().is_some());
        let placed =
            placed.map(|(job, task)| (task.id, job.owner.clone(), job.control_totals().frozen));
        let placed: Vec<_> = placed.collect();
        let Some((task, by, frozen)) = self.rng.pick(&placed) else {
            return;
        };
        let jobs = vec![task.job];
        let action = match self.rng.below(10) {
            _ if self.healed => ControlAction::Resume,
            0 => {
                let time_limit = Some(Millis(self.rng.choose([500, 4_000])));
                let update = UpdateJobs {
                    jobs,
                    by,
                    time_limit,
                    ..UpdateJobs::default()
                };
                return self.call(&Command::UpdateJobs(update), Waiter::None);
            }
            1 => ControlAction::Requeue,
            2..5 if frozen == 0 => ControlAction::Suspend,
            _ => ControlAction::Resume,
        };
        let tasks = self.rng.chance(50).then(|| task.index.into());
        let control = ControlJobs {
            jobs,
            tasks,
            by,
            action,
            caller: (self.is_upgraded() && self.rng.chance(40)).then_some(task),
        };
        self.call(&Command::ControlJobs(control), Waiter::None);
    }

    /// Resumes a suspended array that has no task on a node.
    fn resume_idle_array(&mut self) {
        let mut jobs = self.log.state().jobs();
        let idle = jobs.find(|job| job.suspended_by().is_some() && job.placed_count == 0);
        let command = idle.map(|job| ControlJobs {
            jobs: vec![job.id],
            tasks: None,
            by: job.owner.clone(),
            action: ControlAction::Resume,
            caller: None,
        });
        drop(jobs);
        if let Some(command) = command {
            self.call(&Command::ControlJobs(command), Waiter::None);
        }
    }

    fn new_request(&mut self) {
        let number = self.users.requests.len();
        let user = self.rng.choose(["ada", "bob"]);
        let never_exits = self.rng.chance(10);
        let limited = self.rng.chance(30);
        let requeue = self.rng.choose([false, true, true]);
        let has_workflows = self.users.has_workflows;
        let mut spec = JobSpec {
            array: (has_workflows && self.rng.chance(20))
                .then(|| random_tasks::array(&mut self.rng)),
            name: if never_exits { "endless" } else { "job" }.into(),
            image: "debian".into(),
            program: Program::Exec(vec!["true".into()]),
            resources: Resources {
                cpu: MilliCpus(self.rng.choose([500, 1_000, 2_000, 4_000])),
                memory: Bytes::mebi(self.rng.choose([64, 512, 1_024])),
                gpus: 0,
                ..Resources::default()
            },
            time_limit: limited.then_some(Millis(2_000)),
            grace_period: Millis(self.rng.choose([0, 300, 1_500])),
            requeue,
            ..JobSpec::default()
        };
        if has_workflows && !never_exits {
            spec = with_random_retry(&mut self.rng, spec);
        }
        self.add_placement(&mut spec);
        self.request_gpus(&mut spec);
        if has_workflows {
            self.add_stages(&mut spec);
        }
        self.add_checkpoint(&mut spec, number);
        if self.users.has_chains && self.log.state().active_jobs() == 0 {
            let array = ArraySpec {
                indices: "1-300".parse().unwrap_or_default(),
                ..ArraySpec::default()
            };
            let mut uploads = self.log.state().uploads().all();
            let upload = uploads.find(|(owner, _, upload)| {
                owner.0 == user
                    && upload.is_complete
                    && upload.content == model::files::upload::Content::Files
            });
            let attachments = upload.map(|(_, id, _)| Attachments {
                files: vec![id],
                ..Attachments::default()
            });
            spec = JobSpec {
                attachments: attachments.map(Arc::new),
                array: Some(array.into()),
                requeue,
                ..small_job("short")
            };
        }
        if has_workflows && self.rng.chance(20) {
            let recent = self.users.requests.iter().rev().take(5);
            let parents = recent.filter_map(|request| {
                Some((
                    Parent::Job(request.job?),
                    random_tasks::is_whole_array(&request.submit.specs[0]),
                ))
            });
            let parents: Vec<_> = parents.collect();
            spec.dependency = Some(random_tasks::dependency(&mut self.rng, &spec, &parents));
        }
        if (has_workflows || self.users.has_saved && number % 8 == 5)
            && self.log.state().meta().version >= 3
            && spec.dependency.is_none()
            && spec.attachments.is_none()
        {
            self.add_lineage(&mut spec, number);
        }
        let key = IdempotencyKey {
            key: format!("key{number}"),
            digest: [1; 32],
        };
        let submit = SubmitJobs {
            by: UserName::from(user),
            key: Some(key),
            specs: vec![spec],
            finished_parents: Default::default(),
            study: None,
        };
        let cancel = (never_exits && !limited) || self.rng.chance(10);
        self.users.requests.push(Request {
            submit,
            job: None,
            cancel,
        });
        self.submit(number);
    }

    /// Of every eight jobs, one repairs a recent job, and the next takes the results of one.
    fn add_lineage(&self, spec: &mut JobSpec, number: usize) {
        let recent = self
            .users
            .requests
            .iter()
            .rev()
            .find_map(|request| request.job);
        let mut lineage = model::files::lineage::Lineage::default();
        match (recent, number % 8) {
            (_, 5) if self.users.has_saved => lineage.keep.push("out".into()),
            (Some(job), 6) => lineage.repairs = Some(job),
            (Some(job), 7) => lineage.inputs.extend(format!("{job}:out").parse().ok()),
            _ => return,
        }
        Arc::make_mut(spec.attachments.get_or_insert_default()).lineage = Some(lineage.into());
    }

    fn add_checkpoint(&self, spec: &mut JobSpec, number: usize) {
        let is_possible = self.is_upgraded() && spec.placement().nodes.is_none();
        if is_possible && (self.users.has_saved || number % 3 == 1) {
            Arc::make_mut(spec.staging.get_or_insert_default()).checkpoint = Some(CheckpointSpec {
                resumed_tasks: Default::default(),
                path: "state".into(),
                copy_time: DEFAULT_COPY_TIME,
                resumes: None,
            });
        }
    }

    fn add_stages(&mut self, spec: &mut JobSpec) {
        if self.rng.chance(40) {
            let input = Input {
                source: "data/in".into(),
                path: "in".into(),
                ..Input::default()
            };
            let output = Output {
                path: "out".into(),
                destination: "data/out-{task}".into(),
                ..Output::default()
            };
            // Some arrays have no output, so that their tasks pass their turn on at their exit.
            let only_reads = spec.array.is_some() && spec.requeue;
            let outputs = Vec::from_iter((!only_reads).then_some(output));
            spec.staging = Some(Staging::new(vec![input], outputs, Vec::new()).into());
        }
        if self.is_upgraded() && self.rng.chance(25) {
            random_tasks::add_sizing(&mut self.rng, spec);
        }
        if self.is_upgraded() && self.rng.chance(10) {
            Arc::make_mut(spec.execution.get_or_insert_default()).debug = true;
        }
    }

    fn add_placement(&mut self, spec: &mut JobSpec) {
        if self.users.has_preemption {
            let width = self.agents.len().min(self.rng.choose([2, 2, 3]));
            let percent = if self.is_upgraded() { 60 } else { 30 };
            add_random_placement(
                &mut self.rng,
                spec,
                u32::try_from(width).unwrap_or(1),
                percent,
            );
            let gang = spec
                .placement
                .as_mut()
                .filter(|placement| placement.nodes > Some(1));
            if let Some(gang) = gang.filter(|_| self.is_upgraded() && self.rng.chance(70)) {
                Arc::make_mut(gang).first_node_only = true;
                // Most have no lease.
                if self.rng.chance(70) {
                    (spec.requeue, spec.retry, spec.time_limit) = (
                        false,
                        None,
                        spec.time_limit.filter(|_| spec.name == "endless"),
                    );
                }
            }
            spec.queue = self.rng.choose(["", PREEMPTIBLE_QUEUE]).into();
        }
    }

    /// Retries a submission or a cancellation that has no response yet.
    fn retry(&mut self, number: usize) {
        match self.users.requests[number].job {
            None => self.submit(number),
            Some(job) if self.users.requests[number].cancel => {
                let by = self.users.requests[number].submit.by.clone();
                let command = Command::CancelJobs(CancelJobs {
                    jobs: vec![job],
                    by,
                    reason: String::new(),
                    grace: None,
                    signal: Default::default(),
                    tasks: None,
                });
                self.call(&command, Waiter::Cancel(number));
            }
            Some(_) => {}
        }
    }

    fn submit(&mut self, number: usize) {
        let mut submit = self.users.requests[number].submit.clone();
        self.log.replica.add_finished_parents(&mut submit);
        self.call(&Command::SubmitJobs(submit), Waiter::Submit(number));
    }

    /// Sends a command to a random head, which forwards it to the leader if it can reach one.
    pub(super) fn call(&mut self, command: &Command, waiter: Waiter) {
        let receiver = self.rng.index(self.heads.len());
        if !self.heads[receiver].up {
            return;
        }
        let is_leading =
            |head: &usize| self.heads[*head].up && self.heads[*head].leading_term.is_some();
        let reached = (0..self.heads.len())
            .filter(is_leading)
            .find(|head| self.connected(receiver, *head));
        let leader = reached.and_then(|head| Some((head, self.heads[head].leading_term?)));
        if let Some((head, term)) = leader {
            self.propose(head, term, command, waiter);
        }
    }

    pub(super) fn on_submit_reply(&mut self, number: usize, reply: Option<Reply>) -> Result<()> {
        let Some(reply) = reply else {
            self.cover("a user got no response");
            return Ok(());
        };
        if let Reply::Rejected(Rejection::Changed { .. }) = reply {
            // A parent has finished meanwhile. The request is repeated.
            return Ok(());
        }
        let Reply::Submitted { first, .. } = reply else {
            bail!("durability: request {number} got the reply {reply:?}");
        };
        let job = *self.users.requests[number].job.get_or_insert(first);
        ensure!(
            job == first,
            "idempotency: request {number} is both job {job} and job {first}"
        );
        let exists = self.log.state().was_issued(first);
        ensure!(
            exists,
            "durability: job {first} was acknowledged, but is not in the log"
        );
        Ok(())
    }

    pub(super) fn on_cancel_reply(&mut self, number: usize, reply: Option<&Reply>) {
        if let Some(Reply::Cancelled(_)) = reply {
            self.cover("a job was cancelled");
            self.users.requests[number].cancel = false;
        }
    }

    /// True if every request has a response, every job has finished, and no node has work left.
    pub(super) fn is_finished(&self) -> bool {
        let is_acknowledged = |request: &Request| request.job.is_some() && !request.cancel;
        self.users.requests.iter().all(is_acknowledged)
            && self.log.state().active_jobs() == 0
            && (!self.users.has_saved || self.unsettled_uploads() == 0)
            && self.agents.iter().all(super::Agent::is_idle)
    }

    /// Describes what is unfinished, for error messages.
    pub(super) fn rest(&self) -> String {
        let jobs: Vec<_> = self
            .log
            .state()
            .jobs()
            .map(|job| (job.id, &job.wait, job.tasks.values().collect::<Vec<_>>()))
            .collect();
        let open = |request: &&Request| request.job.is_none() || request.cancel;
        let open = self.users.requests.iter().filter(open).count();
        let agents: Vec<String> = self.agents.iter().map(super::Agent::rest).collect();
        let nodes: Vec<_> = self
            .log
            .state()
            .nodes()
            .map(|n| (n.id, n.status, &n.drain_reason))
            .collect();
        let uploads = self.unsettled_uploads();
        format!(
            "jobs {jobs:?}, {uploads} uploads\n{open} requests\nagents {agents:#?}\nnodes {nodes:?}"
        )
    }

    /// Checks that every acknowledged job has finished exactly once.
    pub(super) fn check_finished_jobs(&self) -> Result<()> {
        for (number, request) in self.users.requests.iter().enumerate() {
            let finished = &self.log.replica.finished_jobs;
            let count = finished
                .iter()
                .filter(|job| Some(job.id) == request.job)
                .count();
            ensure!(
                count == 1,
                "durability: request {number}, job {:?}, finished {count} times",
                request.job
            );
        }
        let (requested, finished) = (
            self.users.requests.len() + self.users.scheduled_jobs,
            self.log.replica.finished_jobs.len(),
        );
        ensure!(
            requested == finished,
            "idempotency: {requested} requests became {finished} jobs"
        );
        Ok(())
    }
}

/// A job without options. Its name says how its program behaves.
pub(super) fn small_job(name: &str) -> JobSpec {
    JobSpec {
        name: name.into(),
        image: "debian".into(),
        program: Program::Exec(vec!["true".into()]),
        resources: Resources {
            cpu: MilliCpus(500),
            memory: Bytes::mebi(64),
            ..Resources::default()
        },
        ..JobSpec::default()
    }
}
