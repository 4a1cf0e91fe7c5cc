//! Prefetched tasks, with the leader's view of a worker and the worker's table of attempts.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::attempt_table::{AttemptHandle, AttemptTable};
use agent_core::chain::Turn;
use agent_core::progress::{AttemptProgress, PersistedAttempt, Running};
use agent_core::status_updates::acks_by_node;
use agent_core::worker_view::WorkerView;
use model::command::{CancelJobs, MarkJobLost, UpdateAttempts, UpdateJobs, UpdateNodeStatus};
use model::jobs::assignment::{AttemptEvent, ExitReport};
use model::jobs::attempt::{Outcome, StartInfo};
use model::jobs::spec::JobSpec;
use model::nodes::NodeStatus;
use model::{AttemptId, Command, JobId, Millis, NodeId, TaskId};
use simulation::rng::Rng;
use transport::message::WorkerCommand;

use crate::cluster::{Cluster, array, minutes, spec};
use crate::for_each_case;

const CPUS: usize = 3;
const TASKS: u32 = 300;
const ARRAY: JobId = JobId(1);

/// A cluster with one worker, which runs an array.
struct Site {
    cluster: Cluster,
    node: NodeId,
    view: WorkerView,
    table: AttemptTable,
    attempts: BTreeMap<AttemptId, AttemptHandle>,
    sent: u64,
    started: BTreeSet<TaskId>,
}

impl Site {
    /// Runs until the worker has full chains.
    fn new(requeue: bool) -> Site {
        let mut cluster = Cluster::new();
        cluster.apply(Command::SetClusterVersion(2));
        let node = cluster.add_node(CPUS as u64, 64, &[]);
        let job = JobSpec {
            array: array(TASKS.into()),
            time_limit: Some(minutes(1)),
            requeue,
            ..spec(1, 1)
        };
        cluster.submit("ada", job, Millis(0));
        let mut site = Site {
            cluster,
            node,
            view: WorkerView::default(),
            table: AttemptTable::default(),
            attempts: BTreeMap::new(),
            sent: 0,
            started: BTreeSet::new(),
        };
        site.restart();
        while site.cluster.job(ARRAY).prefetched_count() == 0 {
            site.round();
        }
        site
    }

    fn round(&mut self) {
        self.work(|| true);
        self.report(false);
        self.plan();
        self.dispatch();
    }

    fn plan(&mut self) {
        let mut plan = self.cluster.plan();
        plan.prefetches = scheduler::prefetch::plan(self.cluster.state(), self.cluster.now());
        self.cluster.apply(Command::CommitPlan(plan));
        self.cluster.state().check().unwrap();
    }

    fn dispatch(&mut self) {
        for command in self
            .view
            .pending_commands(1, self.node, self.cluster.state())
        {
            self.deliver(command);
        }
    }

    fn deliver(&mut self, command: WorkerCommand) {
        match command {
            WorkerCommand::Assign(assignments) => {
                for new in assignments {
                    let id = new.attempt;
                    if self.table.make_room(new.attempt_ref()).is_some() {
                        self.table.remove(id);
                    }
                    let state = PersistedAttempt {
                        progress: AttemptProgress::Accepted,
                        stop: None,
                    };
                    self.attempts
                        .insert(id, self.table.insert(new.into(), state, true).unwrap());
                }
            }
            WorkerCommand::Stop(stops) => self.table.stop(&stops),
            WorkerCommand::Recall(attempts) => self.table.recall(&attempts),
            WorkerCommand::Control(states) => self.table.set_desired(&states),
            WorkerCommand::AckRunning(attempts) => self.table.ack_running(&attempts),
            WorkerCommand::AckExited(attempts) => self.table.ack_exited(&attempts),
        }
    }

    /// Takes the next step of the chosen attempts.
    fn work(&mut self, mut is_chosen: impl FnMut() -> bool) {
        let now = self.cluster.now();
        let start = StartInfo {
            at: now,
            ..StartInfo::default()
        };
        self.attempts.retain(|id, handle| {
            let turn = handle.turn.as_ref().map(|turn| *turn.borrow());
            let is_stopped = handle.stop_request.borrow().is_some();
            let exit = match (&handle.state.progress, turn) {
                _ if !is_chosen() => return true,
                (AttemptProgress::Finished(_), _) if *handle.exit_acked.borrow() => {
                    self.table.remove(*id);
                    return false;
                }
                (AttemptProgress::Running(_), _) => Some(ExitReport {
                    start_info: Some(start.clone()),
                    ..ExitReport::without_start(now, Outcome::Succeeded, "")
                }),
                (AttemptProgress::Accepted, Some(turn)) if is_stopped || turn == Turn::Recalled => {
                    Some(ExitReport::given_back(now))
                }
                (AttemptProgress::Accepted, None | Some(Turn::Now)) => None,
                _ => return true,
            };
            let event = exit
                .clone()
                .map_or(AttemptEvent::Running(start.clone()), AttemptEvent::Exited);
            self.table
                .set_update(handle.assignment.attempt_ref(), event);
            assert!(
                exit.is_some() || self.started.insert(id.task),
                "{id} runs twice"
            );
            let running = Running {
                started: start.clone(),
                boot_ms: 0,
                control: Default::default(),
                steps: Default::default(),
            };
            handle.state.progress =
                exit.map_or(AttemptProgress::Running(running), AttemptProgress::Finished);
            true
        });
        assert!(
            self.attempts
                .values()
                .filter_map(|handle| handle.state.progress.running())
                .count()
                <= CPUS
        );
    }

    fn report(&mut self, is_lost: bool) {
        let updates;
        (updates, self.sent) = self.table.updates_after(self.sent);
        let updates = Vec::from_iter(
            updates
                .into_iter()
                .filter(|_| !is_lost)
                .map(|update| (self.node, update)),
        );
        let acks = acks_by_node(&updates)
            .remove(&self.node)
            .unwrap_or_default();
        self.cluster
            .apply(Command::UpdateAttempts(UpdateAttempts { updates }));
        self.cluster.state().check().unwrap();
        for command in self.view.acknowledge(1, acks) {
            self.deliver(command);
        }
    }

    fn restart(&mut self) {
        let stored = self
            .attempts
            .values()
            .map(|handle| ((*handle.assignment).clone(), handle.state.clone()));
        let (table, handles) = AttemptTable::resume(stored.collect(), true);
        self.attempts = handles
            .into_iter()
            .map(|handle| (handle.assignment.attempt, handle))
            .collect();
        self.view.reset(1, table.attempts());
        (self.table, self.sent) = (table, 0);
    }

    fn update(&mut self, change: impl FnOnce(&mut UpdateJobs)) {
        let mut update = UpdateJobs {
            jobs: vec![ARRAY],
            by: "root".into(),
            ..UpdateJobs::default()
        };
        change(&mut update);
        self.cluster.apply(Command::UpdateJobs(update));
    }

    fn cancel(&mut self, index: Option<u32>) {
        self.cluster.apply(Command::CancelJobs(CancelJobs {
            jobs: vec![ARRAY],
            by: "root".into(),
            reason: String::new(),
            grace: None,
            signal: Default::default(),
            tasks: index.map(Into::into),
        }));
    }

    fn prefetched(&self) -> Vec<u32> {
        let array = self
            .cluster
            .state()
            .job(ARRAY)
            .and_then(|job| job.array.as_ref());
        array
            .iter()
            .flat_map(|array| array.prefetched.iter())
            .collect()
    }
}

#[test]
fn each_task_runs_once_within_the_resources_of_its_node() {
    for_each_case(60, |rng: &mut Rng| {
        let mut site = Site::new(false);
        let mut cancelled = BTreeSet::new();
        for _ in 0..1_000 {
            match rng.below(200) {
                0 => _ = site.cluster.submit("bob", spec(1, 1), Millis(0)),
                1 | 2 => site.update(|update| update.hold = Some(rng.chance(20))),
                3 => {
                    let index = rng.pick(&site.prefetched()).unwrap_or(0);
                    site.cancel(Some(index));
                    cancelled.insert(index);
                }
                4 => site.restart(),
                5..16 => site.sent = 0,
                16..50 => site.report(rng.chance(20)),
                50..80 => site.plan(),
                80..110 => site.dispatch(),
                _ => site.work(|| rng.chance(70)),
            }
        }
        simulation::invariants::reload(site.cluster.state())
            .unwrap()
            .check()
            .unwrap();
        site.update(|update| update.hold = Some(false));
        site.sent = 0;
        (0..TASKS).for_each(|_| site.round());
        assert_eq!(
            (site.cluster.state().active_jobs(), site.attempts.len()),
            (0, 0)
        );
        for index in (0..TASKS).filter(|index| !cancelled.contains(index)) {
            assert!(
                site.started.contains(&ARRAY.task_at(index)),
                "task {index} is lost"
            );
        }
    });
}

#[test]
fn chains_run_without_the_leader() {
    let mut site = Site::new(false);
    (0..40).for_each(|_| site.work(|| true));
    assert_eq!(
        site.prefetched().len(),
        CPUS * model::jobs::prefetch::CHAIN_TASKS_MAX
    );
    assert!(
        site.prefetched()
            .iter()
            .all(|index| site.started.contains(&ARRAY.task_at(*index)))
    );
}

#[test]
fn tasks_are_taken_back_when_they_may_no_longer_start() {
    let changes: [fn(&mut Site); 7] = [
        |site| _ = site.cluster.submit("bob", spec(2, 1), Millis(0)),
        |site| site.cancel(None),
        |site| site.update(|update| update.hold = Some(true)),
        |site| site.update(|update| update.max_running = Some(1)),
        |site| {
            site.cluster
                .put_queue("default", |queue| queue.started = false)
        },
        |site| {
            site.cluster
                .put_project("default", |project| project.quota.running = Some(2))
        },
        |site| {
            site.cluster.put_project("default", |project| {
                project.quota.cpu_time = Some(minutes(20).0)
            })
        },
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut site = Site::new(false);
        let waiting = site.prefetched();
        change(&mut site);
        site.dispatch();
        (0..40).for_each(|_| site.work(|| true));
        site.report(false);
        assert!(site.prefetched().is_empty(), "case {case}");
        for index in waiting {
            assert!(!site.started.contains(&ARRAY.task_at(index)), "case {case}");
            assert!(
                site.cluster
                    .state()
                    .job(ARRAY)
                    .map_or(case == 1, |job| job.is_eligible(index)),
                "case {case}"
            );
        }
    }
}

#[test]
fn tasks_of_a_lost_node_run_again_only_if_their_job_allows_it() {
    for requeue in [false, true] {
        let mut site = Site::new(requeue);
        let waiting = site.prefetched();
        let nodes = vec![(site.node, NodeStatus::Down)];
        site.cluster
            .apply(Command::UpdateNodeStatus(UpdateNodeStatus { nodes }));
        if !requeue {
            assert_eq!(site.prefetched(), waiting);
            site.cluster.apply(Command::MarkJobLost(MarkJobLost {
                job: ARRAY.into(),
                by: "root".into(),
            }));
        }
        site.cluster.state().check().unwrap();
        let job = site.cluster.job(ARRAY);
        for index in waiting {
            assert_eq!(
                job.tasks.get(&index).map(|task| task.next_attempt()),
                requeue.then_some(2)
            );
            assert_eq!(
                job.array.as_ref().unwrap().outcome_of(index) == Outcome::NodeFailed,
                !requeue
            );
        }
    }
}

#[test]
fn restarted_worker_gives_its_tasks_back() {
    let mut site = Site::new(false);
    site.restart();
    (0..40).for_each(|_| site.work(|| true));
    assert!(
        site.prefetched()
            .iter()
            .all(|index| !site.started.contains(&ARRAY.task_at(*index)))
    );
    site.report(false);
    assert!(site.prefetched().is_empty());
}

#[test]
fn why_says_that_a_task_waits_on_its_node() {
    let cluster = Site::new(false).cluster;
    let job = cluster.job(ARRAY);
    let task = job.array.as_ref().unwrap().prefetched.iter().next();
    let why = scheduler::why::explain(cluster.state(), job, task, cluster.now()).unwrap();
    assert!(why.blockers[0].to_string().starts_with("on a node"));
    assert!(why.position.is_none() && why.suggestion.is_none());
}

#[test]
fn arrays_of_two_users_have_chains_that_end() {
    let mut site = Site::new(false);
    let other = JobSpec {
        array: array(TASKS.into()),
        ..spec(1, 1)
    };
    site.cluster.submit("bob", other, Millis(0));
    let mut chains = BTreeMap::<_, BTreeSet<_>>::new();
    let waits = |site: &Site| site.cluster.state().first_jobs_of_classes().count() == 2;
    for _ in 0..TASKS {
        // Fair share needs usage.
        site.cluster.advance(site.cluster.now().plus(Millis(50)));
        site.round();
        for (job, task) in site.cluster.state().tasks().filter(|_| waits(&site)) {
            let chain = chains.entry((job.id, task.chain())).or_default();
            chain.extend(task.prefetched().iter().map(|next| next.index));
        }
    }
    for job in [ARRAY, JobId(2)] {
        let own = chains
            .iter()
            .filter(|((id, _), tasks)| *id == job && !tasks.is_empty());
        let lengths = Vec::from_iter(own.map(|(_, tasks)| tasks.len()));
        assert!(lengths.len() > CPUS, "job {job}: {lengths:?}");
        assert_eq!(
            lengths.iter().max(),
            Some(&model::jobs::prefetch::CHAIN_TASKS_MAX)
        );
    }
}

#[test]
fn array_that_the_policy_keeps_waiting_ends_no_chains() {
    let mut site = Site::new(false);
    let other = JobSpec {
        array: array(TASKS.into()),
        nice: 1_000,
        ..spec(1, 1)
    };
    site.cluster.submit("ada", other, Millis(0));
    let mut chains = BTreeSet::new();
    for _ in 0..100 {
        site.round();
        let tasks = site.cluster.job(ARRAY).tasks.values();
        chains.extend(
            tasks
                .filter(|task| !task.prefetched().is_empty())
                .map(|task| task.chain()),
        );
    }
    assert!(site.started.iter().all(|task| task.job == ARRAY));
    assert!(chains.len() > CPUS, "{chains:?}");
}
