//! The steps of users, nodes, leaders and faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use model::command::{RemoveNode, ResultsChange};
use model::files::kept::Trouble;
use model::files::lineage::Lineage;
use model::files::need::{Answer, removable};
use model::files::repetition::Planned;
use model::files::upload::Attachments;
use model::jobs::array::ArraySpec;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::{Bytes, Command, JobId, LogIndex, NodeId, TaskId};
use results::keep::{BucketCheck, Keeper};
use results::store::{Bucket, Memory, Stores};
use results::{Log, Results};
use simulation::memory_log::{MemoryLog, OWNER, spec};
use simulation::rng::Rng;
use tokio::time::{Instant, sleep};

use crate::machines::{Disks, Faults, Network, PATHS, content};
use crate::oracle::{Files, TASKS, check_batches, download};

const JOBS_MAX: usize = 3;

pub(crate) struct World {
    pub(crate) reached: BTreeSet<&'static str>,
    rng: Rng,
    log: Arc<MemoryLog>,
    network: Arc<Network>,
    has_bucket: bool,
    /// The leader, after one that does not yet know that it is deposed.
    leaders: Vec<Keeper>,
    /// The nodes, each with the answer that it has stored.
    nodes: BTreeMap<NodeId, Option<StoredAnswer>>,
    jobs: BTreeMap<JobId, Job>,
    /// Where and when the tasks have ended.
    ended: BTreeMap<TaskId, (NodeId, Instant)>,
    /// The wanted files that could be read after the last step.
    available: Files,
    /// The jobs of which the current step may destroy files.
    excused: BTreeSet<JobId>,
    /// The state and the number of objects at the last check, unless files have changed since.
    checked: Option<(Arc<model::State>, usize)>,
}

struct Job {
    /// When its owner has last asked for more.
    wanted_at: Instant,
    consumer: Option<JobId>,
    /// Its copy, if a fault has hit that.
    damaged: Option<LogIndex>,
    /// True if its nodes have lost something, or have other bytes.
    is_incomplete_on_nodes: bool,
    is_altered: bool,
}

struct StoredAnswer {
    jobs: BTreeSet<JobId>,
    asked_at: Instant,
}

impl World {
    pub(crate) fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let log = MemoryLog::new(model::format::CLUSTER_VERSION);
        let faults = Faults {
            rng: Rng::new(rng.bits()),
            down: BTreeSet::new(),
            reads: 0,
            writes: 0,
            others: 0,
        };
        let mut world = World {
            reached: BTreeSet::new(),
            has_bucket: rng.chance(50),
            rng,
            nodes: ["n1", "n2", "n3"]
                .map(|name| (log.add_node(name), None))
                .into(),
            network: Arc::new(Network {
                log: log.clone(),
                disks: Arc::default(),
                store: Arc::default(),
                faults: Mutex::new(faults),
            }),
            log,
            leaders: Vec::new(),
            jobs: BTreeMap::new(),
            ended: BTreeMap::new(),
            available: Files::new(),
            excused: BTreeSet::new(),
            checked: None,
        };
        world.elect();
        world.submit();
        world
    }

    pub(crate) async fn step(&mut self) -> Result<()> {
        let job = self
            .rng
            .pick(&Vec::from_iter(self.jobs.keys().copied()))
            .unwrap();
        let node = self
            .rng
            .pick(&Vec::from_iter(self.nodes.keys().copied()))
            .unwrap();
        let task = job.task_at(self.rng.choose([0, 1]));
        let action = self.rng.below(100);
        match action {
            0..3 => self.submit(),
            3..20 => self.run(task, node),
            20..32 => self.keep(job).await,
            32..35 => self.toggle_consumer(job, node),
            35..43 => self.remove_files(task).await,
            43..48 => self.clean_up(node),
            48..52 => self.ask_head(node),
            52..55 => self.purge().await,
            55..62 => self.elect(),
            62..72 => self.change_faults(node),
            72..77 => self.damage(),
            77 => self.alter(task).await,
            78 => self.remove_node(node),
            79 | 85..89 => self.withdraw(job),
            80..85 => self.read_back(job).await,
            _ => {}
        }
        self.check()
            .await
            .map_err(|error| error.context(format!("action {action}")))?;
        let pause = self.rng.choose([10, 50, 300, 2_000]);
        self.pass_time(Duration::from_millis(pause)).await;
        self.check().await
    }

    /// Ends all faults, and checks what the cluster then arrives at.
    pub(crate) async fn heal(&mut self) -> Result<()> {
        *self.network.faults.lock().unwrap() = Faults {
            rng: self.rng.clone(),
            down: BTreeSet::new(),
            reads: 0,
            writes: 0,
            others: 0,
        };
        self.set_quota(None);
        self.leaders = vec![Keeper::new(self.head())];
        for job in Vec::from_iter(self.jobs.keys().copied()) {
            self.read_back(job).await;
        }
        for _ in 0..40 {
            self.pass_time(Duration::from_secs(5)).await;
        }
        self.check().await?;
        let state = self.log.state();
        ensure!(!self.leaders[0].step(), "kept: retries do not end");
        for (job, kept) in state
            .kept_jobs_from(JobId(0))
            .filter(|(job, _)| state.job(*job).is_none())
        {
            if kept.is_lost() {
                // Without its index, an incomplete copy cannot be compared with the nodes.
                let has_gap = kept.copy.iter().any(|copy| copy.summary.gap.is_some());
                ensure!(
                    has_gap || self.jobs[&job].is_incomplete_on_nodes,
                    "kept: job {job} could be repaired: {kept:?}"
                );
                continue;
            }
            ensure!(
                kept.trouble().is_none() && !kept.awaits_copy(),
                "kept: job {job} is not settled: {kept:?}"
            );
            let copied = download(&self.observer(Arc::default()), &state, job)
                .await
                .right;
            for file @ (task, path) in &self.available {
                let is_missing =
                    task.job == job && self.is_kept(job, path) && !copied.contains(file);
                ensure!(!is_missing, "kept: {path} of {task} is in no intact copy");
            }
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<()> {
        let state = self.log.state();
        let objects = self.network.store.contents().len();
        let earlier = self.checked.replace((state.clone(), objects));
        if earlier.is_some_and(|(old, count)| Arc::ptr_eq(&old, &state) && count == objects) {
            self.excused.clear();
            return Ok(());
        }
        check_batches(&state)?;
        let with_nodes = self.observer(self.network.disks.clone());
        let without_nodes = self.observer(Arc::default());
        let mut available = Files::new();
        for (id, job) in &mut self.jobs {
            let all = download(&with_nodes, &state, *id).await;
            if job.is_altered {
                let copy = download(&without_nodes, &state, *id).await;
                let indexed = &copy.right | &copy.damaged;
                ensure!(
                    copy.wrong.is_empty()
                        && all.wrong.is_disjoint(&indexed)
                        && all.wrong.iter().all(|(task, _)| all.failed.contains(task)),
                    "kept: job {id} has other bytes than were kept"
                );
            }
            available.extend(all.right);
            let kept = state.kept_job(*id).cloned().unwrap_or_default();
            self.reached
                .extend(kept.trouble().map(|trouble| match trouble {
                    Trouble::Blocked => "a copy was blocked",
                    Trouble::Damaged => "a copy was damaged",
                    Trouble::Lost => "a copy was lost",
                }));
            if job
                .damaged
                .take_if(|id| kept.copy.iter().any(|copy| copy.location.id != *id))
                .is_some()
            {
                self.reached.insert("a copy was repaired");
            }
            ensure!(
                job.damaged.is_some() || kept.damage.is_none(),
                "kept: the copy of job {id} is damaged without a fault"
            );
        }
        for (task, path) in self.available.difference(&available) {
            ensure!(
                self.excused.contains(&task.job) || !self.is_wanted(task.job, path),
                "kept: the last good copy of {path} of {task} was deleted: {:?}",
                state.kept_job(task.job)
            );
            self.jobs.get_mut(&task.job).unwrap().is_incomplete_on_nodes = true;
        }
        available.retain(|(task, path)| self.is_wanted(task.job, path));
        self.available = available;
        self.excused.clear();
        Ok(())
    }

    fn is_kept(&self, job: JobId, path: &str) -> bool {
        let state = self.log.state();
        state
            .kept_job(job)
            .is_some_and(|kept| path == "stdout.log" || results::paths::covers(kept, path))
    }

    fn is_wanted(&self, job: JobId, path: &str) -> bool {
        self.is_kept(job, path)
            || self.jobs[&job].consumer.is_some() && path.starts_with("work/out")
    }

    /// A head that has just started.
    fn head(&self) -> Results {
        let network = &self.network;
        let stores = Stores {
            heads: network.clone(),
            bucket: self.has_bucket.then(|| Bucket(network.clone())),
        };
        Results::new(network.clone(), network.clone(), stores)
    }

    /// A head without delays and faults, whose findings do not reach the cluster.
    fn observer(&self, disks: Arc<Disks>) -> Results {
        let store = Arc::new(Memory::default());
        store.contents().clone_from(&self.network.store.contents());
        Results::new(
            self.log.fork(),
            disks,
            Stores {
                heads: store.clone(),
                bucket: Some(Bucket(store)),
            },
        )
    }

    async fn pass_time(&mut self, time: Duration) {
        let busy = self
            .leaders
            .iter_mut()
            .map(|leader| usize::from(leader.step()));
        if busy.sum::<usize>() > 1 {
            self.reached.insert("two leaders were copying");
        }
        sleep(time).await;
        if !self.has_bucket {
            let state = self.log.state();
            let blobs = state
                .uploads()
                .all()
                .flat_map(|(_, _, upload)| upload.blobs());
            let keys = BTreeSet::from_iter(blobs.map(|blob| Memory::key(&OWNER.into(), blob)));
            self.network
                .store
                .contents()
                .retain(|key, _| keys.contains(key));
        }
    }

    fn elect(&mut self) {
        let deposed = self.leaders.pop();
        self.leaders.clear();
        if self.rng.chance(40) {
            self.leaders.extend(deposed);
        }
        self.leaders.push(Keeper::new(self.head()));
    }

    fn submit(&mut self) {
        if self.jobs.len() < JOBS_MAX {
            let mut spec = spec();
            spec.array = Some(Arc::new(ArraySpec {
                indices: IndexSet::below(TASKS),
                ..ArraySpec::default()
            }));
            let job = Job {
                wanted_at: Instant::now(),
                consumer: None,
                damaged: None,
                is_incomplete_on_nodes: false,
                is_altered: false,
            };
            self.jobs.insert(self.log.submit(spec), job);
        }
    }

    fn run(&mut self, task: TaskId, node: NodeId) {
        if !self.ended.contains_key(&task) && self.log.run(task, node) {
            let files = PATHS.map(|path| (path, content(task, path)));
            self.network
                .disks
                .0
                .lock()
                .unwrap()
                .insert(task, files.into());
            self.ended.insert(task, (node, Instant::now()));
        }
    }

    async fn keep(&mut self, job: JobId) {
        let record = self.observer(Arc::default()).finished_job(job).await;
        let is_known = self.log.state().job(job).is_some() || matches!(record, Ok(Some(_)));
        let path = self.rng.choose(["out", "more", "out/a.txt", "."]);
        if is_known && self.log.keep(job, &[path.into()].into()) {
            self.jobs.get_mut(&job).unwrap().wanted_at = Instant::now();
        }
    }

    fn withdraw(&mut self, job: JobId) {
        // This loses nothing, as the whole directory stays wanted.
        if self.is_kept(job, "work") {
            self.log
                .change(job, ResultsChange::Withdraw(vec!["out".into()]));
            return;
        }
        // The owner asks for the loss, also of what a consumer takes or what is kept again.
        if !self.jobs[&job].is_incomplete_on_nodes && self.jobs[&job].consumer.is_none() {
            self.log
                .change(job, ResultsChange::Withdraw(vec!["more".into()]));
        }
    }

    fn toggle_consumer(&mut self, id: JobId, node: NodeId) {
        let job = self.jobs.get_mut(&id).unwrap();
        if job.consumer.is_some() {
            job.consumer
                .take_if(|consumer| self.log.run(consumer.task_at(0), node));
            return;
        }
        let mut producer = id;
        if self.log.state().job(id).is_none() && self.rng.chance(50) {
            producer = self.log.submit(heir_of(id));
            self.reached
                .insert("a consumer waited for inherited results");
        }
        let lineage = Lineage {
            inputs: vec![format!("{producer}:out").parse().unwrap()],
            ..Lineage::default()
        };
        let mut spec = spec();
        spec.attachments = Some(Arc::new(Attachments {
            lineage: Some(lineage.into()),
            ..Attachments::default()
        }));
        job.consumer = Some(self.log.submit(spec));
        job.wanted_at = Instant::now();
    }

    /// `goctl files rm`.
    async fn remove_files(&mut self, task: TaskId) {
        if !self.is_kept(task.job, "work/out") || !self.ended.contains_key(&task) {
            return;
        }
        if self
            .head()
            .prepare_removal(task.attempt(1), "work/out")
            .await
            .is_err()
        {
            self.reached.insert("a removal was refused");
        } else if let Some(files) = self.network.disks.0.lock().unwrap().get_mut(&task) {
            self.checked = None;
            files.retain(|path, _| !path.starts_with("work/out"));
            self.jobs.get_mut(&task.job).unwrap().is_incomplete_on_nodes = true;
            self.reached.insert("an owner removed kept files");
        }
    }

    /// A node renews its stored answer, or loses that file.
    fn ask_head(&mut self, node: NodeId) {
        let answer = StoredAnswer {
            jobs: self.log.state().needed_results(),
            asked_at: Instant::now(),
        };
        self.nodes
            .insert(node, self.rng.chance(80).then_some(answer));
    }

    /// A node starts with a full disk, with or without a head.
    fn clean_up(&mut self, node: NodeId) {
        let has_head = self.rng.chance(50);
        if has_head {
            self.ask_head(node);
        }
        self.excuse_unknown_damage();
        let stored = self.nodes[&node].as_ref();
        let answer = stored.map(|stored| Answer {
            jobs: &stored.jobs,
            age: stored.asked_at.elapsed(),
        });
        let Some(rule) = removable(answer, Duration::ZERO) else {
            return;
        };
        for (task, (on, at)) in &self.ended {
            if *on != node || at.elapsed() < rule.age_min || rule.except.contains(&task.job) {
                continue;
            }
            self.network.disks.0.lock().unwrap().remove(task);
            self.checked = None;
            let job = self.jobs.get_mut(&task.job).unwrap();
            job.is_incomplete_on_nodes = true;
            if let Some(stored) = stored
                && !has_head
            {
                self.reached
                    .insert("a node removed results by a stored answer");
                // The node cannot know what has happened since it has asked.
                if *at < stored.asked_at
                    && (job.wanted_at > stored.asked_at || job.damaged.is_some())
                {
                    self.excused.insert(task.job);
                }
            }
        }
    }

    async fn purge(&mut self) {
        let mut records = self.log.history();
        records.truncate(1 + self.rng.index(4));
        self.excuse_unknown_damage();
        self.log.apply(Command::DropSetAside);
        if self.head().set_aside(records.clone()).await.is_ok() {
            self.log.purge(records.len());
        }
        for record in records {
            if self.log.state().has_set_aside(record.job()) {
                self.reached.insert("records were set aside");
            }
            if let Some(job) = self.jobs.get_mut(&record.job()) {
                job.is_incomplete_on_nodes = true;
            }
        }
    }

    /// Expiry relies on a copy in which no check has found damage yet.
    fn excuse_unknown_damage(&mut self) {
        for (id, kept) in self.log.state().kept_jobs_from(JobId(0)) {
            if self.jobs[&id].damaged.is_some() && kept.damage.is_none() {
                self.excused.insert(id);
            }
        }
    }

    fn change_faults(&mut self, node: NodeId) {
        let quota = self.rng.chance(20).then_some(Bytes(1));
        self.set_quota(quota);
        let mut faults = self.network.faults.lock().unwrap();
        faults.down = self.rng.chance(30).then_some(node).into_iter().collect();
        faults.reads = self.rng.choose([0, 0, 20, 100]);
        faults.writes = self.rng.choose([0, 0, 0, 20, 100]);
        faults.others = self.rng.choose([0, 0, 10]);
    }

    fn set_quota(&self, quota: Option<Bytes>) {
        let mut policy = self.log.state().policy().software.clone();
        policy.keep_quota = quota;
        self.log.apply(Command::SetSoftwarePolicy(policy.into()));
    }

    /// Changes or deletes a blob of a finished copy.
    fn damage(&mut self) {
        let state = self.log.state();
        let mut contents = self.network.store.contents();
        let keys = Vec::from_iter(
            contents
                .keys()
                .filter(|key| !key.ends_with("root"))
                .cloned(),
        );
        let is_writing = state
            .kept_jobs_from(JobId(0))
            .any(|(_, kept)| kept.draft.is_some());
        let (Some(key), false) = (self.rng.pick(&keys), is_writing) else {
            return;
        };
        for (id, kept) in state.kept_jobs_from(JobId(0)) {
            let location = kept.copy.clone().unwrap_or_default().location;
            let batches = (0..location.batches).filter_map(|batch| {
                state
                    .uploads()
                    .get(&kept.owner, location.batch_id(id, batch))
            });
            if key.contains(&format!("/{id}/{}/", location.id.0))
                || batches
                    .flat_map(|batch| batch.blobs())
                    .any(|blob| key.ends_with(&blob.digest.hex()))
            {
                self.jobs.get_mut(&id).unwrap().damaged = Some(location.id);
                self.excused.insert(id);
            }
        }
        self.checked = None;
        contents.remove(&key);
        if self.rng.chance(50) {
            contents.insert(key, "other bytes".into());
        }
    }

    /// Changes a kept file on its node, and not its size.
    async fn alter(&mut self, task: TaskId) {
        let path = "work/out/a.txt";
        let copied = download(&self.observer(Arc::default()), &self.log.state(), task.job).await;
        let mut disks = self.network.disks.0.lock().unwrap();
        if copied.right.contains(&(task, path.into()))
            && let Some(file) = disks.get_mut(&task).and_then(|files| files.get_mut(path))
        {
            *file = file.to_ascii_uppercase().into();
            let job = self.jobs.get_mut(&task.job).unwrap();
            job.is_altered = true;
            self.checked = None;
            job.is_incomplete_on_nodes = true;
        }
    }

    fn remove_node(&mut self, node: NodeId) {
        if self.nodes.len() == 1 {
            return;
        }
        self.nodes.remove(&node);
        self.log.apply(Command::RemoveNode(RemoveNode { node }));
        for (task, _) in self.ended.iter().filter(|(_, (on, _))| *on == node) {
            self.network.disks.0.lock().unwrap().remove(task);
            self.jobs.get_mut(&task.job).unwrap().is_incomplete_on_nodes = true;
            self.excused.insert(task.job);
        }
    }

    /// The leader checks the bucket. On the heads, a user's download finds the damage.
    async fn read_back(&mut self, job: JobId) {
        let state = self.log.state();
        if self.has_bucket {
            let mut check = BucketCheck::new(&state, self.rng.index(JOBS_MAX));
            // Both fail while the bucket does.
            let _ = check.list_next(&self.head(), 1).await;
            let _ = check.read_next(&self.head(), u64::MAX).await;
        } else {
            download(&self.head(), &state, job).await;
        }
    }
}

/// A job that inherits all tasks of another in the reverse order, and so finishes at once.
fn heir_of(job: JobId) -> JobSpec {
    let mut planned = Planned::default();
    for index in 0..TASKS {
        planned.inherit(index, job.task_at(TASKS - 1 - index));
    }
    let lineage = Lineage {
        planned: Some(planned.into()),
        ..Lineage::default()
    };
    JobSpec {
        array: Some(Arc::new(ArraySpec {
            indices: IndexSet::below(TASKS),
            ..ArraySpec::default()
        })),
        attachments: Some(Arc::new(Attachments {
            lineage: Some(lineage.into()),
            ..Attachments::default()
        })),
        ..spec()
    }
}
