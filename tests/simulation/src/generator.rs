//! Random command streams: mostly valid, so that jobs run, and invalid often enough to reach every
//! rejection. Names and tokens come from small sets, so that commands conflict.

mod cluster;
mod control;
mod follow_up;
mod operations;
mod progress;
mod projects;
mod saved;
mod scheduling;

use std::collections::BTreeSet;

use model::command::{
    CancelJobs, CommitPlan, IdempotencyKey, MarkJobLost, Placement, SubmitJobs, UpdateAttempts,
    encode_command,
};
use model::format::CLUSTER_VERSION;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{Attempt, ExitStatus, Outcome, StartInfo, Usage};
use model::jobs::dependency::Parent;
use model::jobs::prefetch::Prefetch;
use model::jobs::spec::{JobSpec, Program, VolumeMount};
use model::sessions::PortBinding;
use model::users::secret::SecretRef;
use model::{
    AttemptId, Bytes, Command, EntryMeta, FencingToken, JobId, LogIndex, MilliCpus, Millis, NodeId,
    Resources, State, TaskId, Timestamp,
};

use crate::gpu_and_license_oracle::add_random_requests;
use crate::random_tasks;
use crate::retry_oracle::with_random_retry;
use crate::rng::Rng;

/// How an attempt may end. Node errors are more frequent than in production.
const OUTCOMES: [Outcome; 13] = [
    Outcome::Succeeded,
    Outcome::Failed,
    Outcome::Cancelled,
    Outcome::TimedOut,
    Outcome::OutOfMemory,
    Outcome::ImagePullFailed,
    Outcome::StartFailed,
    Outcome::SystemError,
    Outcome::SystemError,
    Outcome::NodeFailed,
    Outcome::NotStarted,
    Outcome::DiskLimitExceeded,
    Outcome::Preempted,
];

/// Generates commands from a seed and the current state.
#[derive(Clone, Debug)]
pub struct CommandGenerator {
    pub(crate) rng: Rng,
    /// Whether it helps the stream to get attempts running; true for one seed in five.
    makes_progress: bool,
    /// Whether the cluster is upgraded only on the way; true for one seed in four.
    starts_old: bool,
    /// What may come next, because it needs the last command.
    follow_up: Option<Command>,
    index: u64,
    now: Timestamp,
    /// Updates already sent, some of which are sent again.
    sent_updates: Vec<(NodeId, StatusUpdate)>,
}

impl CommandGenerator {
    /// Creates the generator of one test case.
    pub fn new(seed: u64) -> CommandGenerator {
        CommandGenerator {
            rng: Rng::new(seed),
            makes_progress: seed.is_multiple_of(5),
            starts_old: seed.is_multiple_of(4),
            follow_up: None,
            index: 1,
            now: Timestamp(1_000),
            sent_updates: Vec::new(),
        }
    }

    /// Returns the next log entry for this state.
    pub fn next(&mut self, state: &State) -> (EntryMeta, Command) {
        self.index += 1 + self.rng.below(3);
        let step = self
            .rng
            .choose([0, 0, 0, 1, 1_000, 20_000, 100_000, 3_600_000, 90_000_000]);
        self.now = self.now.plus(Millis(step));
        let lag = if self.rng.chance(5) {
            self.rng.below(200_000)
        } else {
            0
        };
        let time = Timestamp(self.now.0.saturating_sub(lag));
        let follow_up = self.follow_up.take().filter(|_| self.rng.chance(30));
        let mut command = follow_up.unwrap_or_else(|| self.command(state, time));
        self.follow_up = follow_up::of(&command, state);
        let version = state.meta().version;
        if state.is_initialized() && version < CLUSTER_VERSION {
            if !self.starts_old {
                command = Command::SetClusterVersion(CLUSTER_VERSION);
            } else if encode_command(version, &command).is_err() {
                command = Command::SetClusterVersion(version + 1);
            }
        }
        (
            EntryMeta {
                index: LogIndex(self.index),
                time,
            },
            command,
        )
    }

    fn command(&mut self, state: &State, time: Timestamp) -> Command {
        if self.makes_progress
            && let Some(command) = self.progress_command(state, time)
        {
            return command;
        }
        if !state.is_initialized() && self.rng.chance(95) {
            return self.init();
        }
        if state.nodes().count() < 3 && self.rng.chance(80) {
            return self.populate(state, time);
        }
        // Streams are short: without this, hardly any would reach a quota.
        if state.jobs().next().is_none() && self.rng.chance(5) {
            return Command::SetJobPolicy(self.job_policy());
        }
        if let Some(command) = self.control_command(state) {
            return command;
        }
        match self.rng.below(116) {
            0..18 => Command::SubmitJobs(self.submit(state)),
            18..30 => Command::CommitPlan(scheduler::plan(state, &BTreeSet::new(), time)),
            30..34 => Command::CommitPlan(self.unchecked_plan(state)),
            34..39 => Command::CommitPlan(self.random_plan(state)),
            39..64 => Command::UpdateAttempts(self.update_attempts(state)),
            64..68 => Command::CancelJobs(self.cancel(state)),
            68..70 => Command::UpdateJobs(self.update(state)),
            70..73 => {
                let (job, by) = (self.job(state).into(), self.user());
                Command::MarkJobLost(MarkJobLost { job, by })
            }
            // A repair follows many steps of one job.
            73.. if let Some((_, kept)) = state.kept_jobs_from(JobId(0)).next()
                && self.rng.chance(90) =>
            {
                self.results_command(state, kept.owner.clone())
            }
            73..85 => self.node_command(state),
            85..88 => self.scheduling_command(state),
            88..93 => self.project_command(time),
            93..104 => self.saved_command(state),
            104..109 => self.operations_command(state),
            _ => self.account_command(state, time),
        }
    }

    fn submit(&mut self, state: &State) -> SubmitJobs {
        let count = self.rng.choose([0, 1, 1, 1, 2, 3]);
        let key = self.rng.chance(30).then(|| IdempotencyKey {
            key: self.rng.choose(["a", "b", "c", "", "nul\0"]).into(),
            digest: [self.rng.choose([1, 1, 1, 2]); 32],
        });
        let mut parents = vec![(Parent::Job(self.job(state)), false)];
        let arrays = state.jobs().filter(|job| job.array.is_some());
        parents.extend(arrays.map(|job| (Parent::Job(job.id), true)));
        let mut specs = Vec::new();
        for position in 0..count {
            let spec = self.spec();
            let mut spec = with_random_retry(&mut self.rng, spec);
            add_random_requests(&mut self.rng, state, &mut spec);
            self.add_placement(&mut spec);
            if state.meta().version >= 3 && self.rng.chance(15) {
                random_tasks::add_sizing(&mut self.rng, &mut spec);
            }
            if self.rng.chance(25) {
                spec.dependency = Some(random_tasks::dependency(&mut self.rng, &spec, &parents));
            }
            parents.push((Parent::BatchIndex(position), spec.array.is_some()));
            specs.push(spec);
        }
        let by = self.user();
        SubmitJobs {
            study: self.study_change(state, &by, count),
            by,
            key,
            specs,
            finished_parents: Default::default(),
        }
    }

    fn spec(&mut self) -> JobSpec {
        let cpu = MilliCpus(self.rng.choose([500, 1_000, 2_000, 4_000, 9_000]));
        let memory = Bytes::mebi(self.rng.choose([64, 512, 1_024, 4_096, 4_096, 3]));
        let volumes = if self.rng.chance(10) {
            vec![self.volume()]
        } else {
            Vec::new()
        };
        let volumes = volumes.into_iter().map(|name| VolumeMount {
            name,
            read_only: false,
            sub_path: String::new(),
        });
        let secrets = if self.rng.chance(10) {
            vec![SecretRef {
                name: self.secret(),
                ..SecretRef::default()
            }]
        } else {
            Vec::new()
        };
        let ports: &[u16] = self.rng.choose([&[], &[], &[80], &[80, 0]]);
        JobSpec {
            array: self
                .rng
                .chance(30)
                .then(|| random_tasks::array(&mut self.rng)),
            hold: self.rng.chance(3),
            begin_at: self.rng.chance(5).then_some(self.now.plus(Millis(20_000))),
            secrets,
            ports: ports.to_vec(),
            disk_limit: self
                .rng
                .choose([None, None, Some(Bytes::mebi(512)), Some(Bytes(1 << 30))]),
            name: self.rng.choose(["job", "other", "job"]).into(),
            image: self.rng.choose(["debian", "debian", ""]).into(),
            program: Program::Exec(vec!["true".into()]),
            resources: Resources {
                cpu,
                memory,
                gpus: 0,
                ..Resources::default()
            },
            time_limit: self.rng.choose([None, None, Some(Millis(1_000))]),
            requeue: self.rng.choose([false, true]),
            volumes: volumes.collect(),
            project: self.rng.choose(["", "", "lab", "closed"]).into(),
            queue: self.rng.choose(["", "", "", "night"]).into(),
            ..JobSpec::default()
        }
    }

    /// Returns a plan that places pending tasks without regard to resources and quotas.
    fn unchecked_plan(&mut self, state: &State) -> CommitPlan {
        let mut plan = CommitPlan::default();
        let nodes = state.nodes().filter(|node| node.is_schedulable());
        let mut nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
        for job in state.jobs() {
            for task in state.placeable_tasks(job).take(3) {
                self.rng.shuffle(&mut nodes);
                // The tasks of a gang get one node each, perhaps the same.
                let count = if job.is_gang() { 1 } else { nodes.len() };
                let placements = nodes.iter().take(count).map(|node| Placement {
                    task,
                    node: *node,
                    deadline: None,
                });
                plan.placements.extend(placements);
            }
        }
        plan
    }

    /// Returns a plan that ignores most of the state.
    fn random_plan(&mut self, state: &State) -> CommitPlan {
        let placements = (0..1 + self.rng.below(4)).map(|_| {
            let index = self.rng.choose([0, 0, 0, 0, 1, 2, 3]);
            let task = TaskId {
                job: self.job(state),
                index,
            };
            Placement {
                task,
                node: self.node(state),
                deadline: self.rng.chance(30).then_some(self.now.plus(Millis(60_000))),
            }
        });
        let placements = placements.collect();
        CommitPlan {
            placements,
            over_quota: (0..self.rng.below(2)).map(|_| self.job(state)).collect(),
            evaluate: vec![self.job(state)],
            resume: vec![self.job(state).task()],
            preemptions: Vec::new(),
            promoted: vec![self.job(state)],
            prefetches: Vec::from_iter(state.tasks().filter_map(|(_, task)| {
                Some(Prefetch {
                    node: task.attempt()?.node,
                    chain: task.chain()?,
                    count: self.rng.choose([1, 2, 200]),
                })
            })),
            new_promotions: Vec::new(),
        }
    }

    fn update_attempts(&mut self, state: &State) -> UpdateAttempts {
        let mut reports = Vec::new();
        for _ in 0..1 + self.rng.below(3) {
            let repeated = if self.rng.chance(25) {
                self.rng.pick(&self.sent_updates)
            } else {
                None
            };
            let report = repeated.unwrap_or_else(|| self.report(state));
            self.sent_updates.push(report.clone());
            reports.push(report);
        }
        UpdateAttempts { updates: reports }
    }

    /// Returns a status update for a running attempt. One in ten is about another attempt or node.
    fn report(&mut self, state: &State) -> (NodeId, StatusUpdate) {
        let active = state
            .tasks()
            .filter_map(|(_, task)| task.attempt_id().zip(task.attempt()));
        let mut active: Vec<_> = active
            .map(|(id, attempt)| (id, attempt.fencing_token, attempt.node))
            .collect();
        for (job, task) in state.tasks() {
            let waiting = task
                .prefetched()
                .iter()
                .map(|next| next.attempt_ref(job.id));
            active.extend(
                waiting.filter_map(|next| {
                    Some((next.attempt, next.fencing_token, task.attempt()?.node))
                }),
            );
        }
        let unknown = (
            self.job(state).task().attempt(1),
            FencingToken(self.index),
            self.node(state),
        );
        let (mut attempt, mut fencing_token, mut node) = self.rng.pick(&active).unwrap_or(unknown);
        match self.rng.below(40) {
            0 => attempt.number += 1,
            1 => fencing_token.0 -= 1,
            2 => node = self.node(state),
            3 => attempt.task.index += 1,
            _ => {}
        }
        let at = Timestamp(self.now.0 + self.rng.below(1000));
        let started = StartInfo {
            at,
            container: "c".into(),
            image_digest: String::new(),
            reuse: None,
            pin: None,
        };
        let event = if self.rng.chance(40) {
            match self.rng.below(3) {
                0 => AttemptEvent::PortsBound(started, vec![self.port(), self.port()]),
                _ => AttemptEvent::Running(started),
            }
        } else if self.rng.chance(10) {
            AttemptEvent::Exited(ExitReport::given_back(at))
        } else {
            AttemptEvent::Exited(ExitReport {
                start_info: self.rng.chance(50).then_some(started),
                exited_at: at,
                outcome: self.rng.choose(OUTCOMES),
                status: ExitStatus {
                    code: Some(1),
                    ..ExitStatus::default()
                },
                usage: Usage {
                    cpu_micros: self.rng.below(1_000_000),
                    ..Usage::default()
                },
                message: String::new(),
                results: None,
                not_started: None,
            })
        };
        (
            node,
            StatusUpdate {
                attempt,
                fencing_token,
                event,
            },
        )
    }

    fn port(&mut self) -> PortBinding {
        PortBinding {
            container: self.rng.choose([80, 81]),
            host: self.rng.choose([20_000, 20_001]),
        }
    }

    /// Returns the status updates that the node of an active attempt may send, without
    /// contradictions: perhaps that it started, and if `ends` is set, how it exited.
    pub fn consistent_updates(
        &mut self,
        id: AttemptId,
        attempt: &Attempt,
        ends: bool,
    ) -> Vec<StatusUpdate> {
        let report = |event| StatusUpdate {
            attempt: id,
            fencing_token: attempt.fencing_token,
            event,
        };
        let start = StartInfo {
            at: self.now,
            container: "c".into(),
            image_digest: String::new(),
            reuse: None,
            pin: None,
        };
        let ran = self.rng.chance(60).then_some(start);
        let ran = attempt.started().cloned().or(ran);
        let mut reports: Vec<StatusUpdate> = ran
            .iter()
            .cloned()
            .map(AttemptEvent::Running)
            .map(report)
            .collect();
        if ends {
            reports.push(report(AttemptEvent::Exited(ExitReport {
                start_info: ran,
                exited_at: self.now,
                outcome: self.rng.choose(OUTCOMES),
                status: ExitStatus {
                    code: Some(1),
                    ..ExitStatus::default()
                },
                usage: Usage {
                    cpu_micros: self.rng.below(1_000_000),
                    ..Usage::default()
                },
                message: String::new(),
                results: None,
                not_started: None,
            })));
        }
        reports
    }

    fn cancel(&mut self, state: &State) -> CancelJobs {
        let jobs = (0..1 + self.rng.below(3))
            .map(|_| self.job(state))
            .collect();
        let grace = self.rng.chance(30).then_some(Millis(500));
        CancelJobs {
            jobs,
            by: self.user(),
            reason: String::new(),
            grace,
            signal: self.rng.choose(model::jobs::signal::Signal::ALL),
            tasks: self.rng.choose(["", "", "", "0-1", "3-9"]).parse().ok(),
        }
    }

    /// Returns an active job, or in 10 % of cases an arbitrary id.
    fn job(&mut self, state: &State) -> JobId {
        let active: Vec<JobId> = state.jobs().map(|job| job.id).collect();
        let any = JobId(self.rng.below(state.meta().next_job + 2));
        if self.rng.chance(10) {
            any
        } else {
            self.rng.pick(&active).unwrap_or(any)
        }
    }
}
