//! Decides which GPUs are used outside or faulty, and what each attempt uses of its own.
//!
//! One task runs all queries, so a slow or broken GPU delays nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::nodes::availability::GpuCondition;
use model::nodes::gpu::Gpu;
use model::{AttemptId, Bytes};
use nix::unistd::User;
use runtime::usage::gpus::processes::{self, GpuProcess};
use runtime::usage::gpus::{self, Card};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::gpu_probe::GpuProbe;
use super::{RELEASE_DELAY, Started, Watcher};

/// The least time between two surveys that no start has asked for.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// While all GPUs are free, a pause is this many times as long as the survey before it.
const IDLE_FACTOR: u32 = 200;
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The usage of attempts is unknown once it is this much older than its interval.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// The most that a desktop takes of a card, unless that is more than half of it.
const DESKTOP_MEMORY_MAX: Bytes = Bytes::mebi(3 << 10);
/// A directory server may not answer.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// What other tasks read.
#[derive(Default)]
pub(super) struct GpuReadings {
    /// Ends a pause.
    pub(super) wake: Notify,
    /// The number of surveys that starts have asked for, and how many of these are done.
    asked: AtomicU64,
    answered: watch::Sender<u64>,
    usage: watch::Sender<BTreeMap<AttemptId, AttemptUsage>>,
}

#[derive(Clone, Copy)]
struct AttemptUsage {
    at: Instant,
    percent: Option<u8>,
    memory: Bytes,
}

/// What the watching task knows.
#[derive(Default)]
struct Survey {
    /// See [`processes::instances`].
    instances: BTreeMap<String, (String, u32)>,
    cards: BTreeMap<String, Result<Card, String>>,
    /// As last answered, like the processes.
    damages: BTreeMap<String, Option<String>>,
    /// By the UUID of their card.
    processes: BTreeMap<String, Vec<GpuProcess>>,
    /// When each GPU was last found in use, and by whom.
    used: BTreeMap<String, (Instant, String)>,
    probe: GpuProbe,
}

impl Watcher {
    /// The mean utilisation of the GPUs of an attempt in percent, and its memory on them.
    pub(crate) fn gpu_usage(&self, attempt: AttemptId) -> Option<(u8, Bytes)> {
        let usage = *self.gpus.usage.borrow().get(&attempt)?;
        let is_recent = usage.at.elapsed() < self.config.usage_interval + STALE_AFTER;
        Some((usage.percent.filter(|_| is_recent)?, usage.memory))
    }

    /// Returns when the processes of an attempt have more of its GPU than this.
    pub(crate) async fn wait_gpu_memory_above(&self, attempt: AttemptId, share: Bytes) {
        let mut usage = self.gpus.usage.subscribe();
        drop(
            usage
                .wait_for(|all| all.get(&attempt).is_some_and(|own| own.memory > share))
                .await,
        );
    }

    /// Waits for a survey that begins after this call. Each of its queries has a timeout.
    pub(super) async fn refresh_gpus(&self) {
        if !self.config.info.gpus.is_empty() {
            let number = self.gpus.asked.fetch_add(1, Ordering::Relaxed) + 1;
            self.gpus.wake.notify_one();
            let mut answered = self.gpus.answered.subscribe();
            drop(answered.wait_for(|done| *done >= number).await);
        }
    }

    pub(super) async fn watch_gpus(&self) {
        let (offered, mut survey, mut due) =
            (&self.config.info.gpus, Survey::default(), Instant::now());
        let interval = self.config.usage_interval.max(Duration::from_secs(1));
        while !offered.is_empty() {
            let (asked, before, begin) = (
                self.gpus.asked.load(Ordering::Relaxed),
                self.gpu_attempts(),
                Instant::now(),
            );
            let is_asked = asked > *self.gpus.answered.borrow();
            let is_complete = is_asked || begin >= due || before.is_empty();
            survey.read_cards(offered, is_complete).await;
            if is_complete
                || before
                    .iter()
                    .any(|it| it.assignment.spec.gpu_share().is_some())
            {
                survey.read_processes().await;
            }
            let mut probing = Duration::ZERO;
            if is_complete {
                let probe_begin = Instant::now();
                self.probe(&mut survey, is_asked).await;
                probing = probe_begin.elapsed();
                self.judge(&mut survey, &before).await;
                due = Instant::now() + SURVEY_INTERVAL;
            }
            let usages = before
                .iter()
                .filter_map(|it| Some((it.dir.attempt, self.usage_of(&survey, it)?)));
            self.gpus.usage.send_replace(usages.collect());
            self.gpus.answered.send_replace(asked);
            let querying = begin.elapsed().saturating_sub(probing);
            let idle = (querying * IDLE_FACTOR).clamp(SURVEY_INTERVAL, IDLE_PAUSE_MAX);
            let (end, is_any_withheld) = (Instant::now(), !self.withheld.borrow().gpus.is_empty());
            while self.gpus.asked.load(Ordering::Relaxed) == asked {
                let pause = match (self.gpu_attempts().is_empty(), is_any_withheld) {
                    (false, _) => interval,
                    (true, true) => SURVEY_INTERVAL,
                    (true, false) => idle,
                };
                if tokio::time::timeout_at(end + pause, self.gpus.wake.notified())
                    .await
                    .is_err()
                {
                    break;
                }
            }
        }
    }

    async fn probe(&self, survey: &mut Survey, is_asked: bool) {
        if self.config.gpu_busy.is_none() {
            return;
        }
        // The hook of a container could hang on a faulty card.
        let ids = self.config.info.gpus.iter().map(|gpu| gpu.id.clone());
        let sound = Vec::from_iter(ids.filter(|id| survey.fault(id).is_none()));
        survey.probe.refresh(&*self.runtime, &sound, is_asked).await;
    }

    fn gpu_attempts(&self) -> Vec<Started> {
        self.started()
            .into_iter()
            .filter(|it| !it.assignment.gpus.is_empty())
            .collect()
    }

    /// `before`: the attempts with GPUs at the beginning of the survey.
    async fn judge(&self, survey: &mut Survey, before: &[Started]) {
        let Some(busy) = self.config.gpu_busy else {
            return;
        };
        let (attempts, mut found) = ([before, &self.gpu_attempts()].concat(), BTreeMap::new());
        for gpu in &self.config.info.gpus {
            if let Some(pids) = self.outside_use(survey, gpu, &attempts, busy) {
                survey
                    .used
                    .insert(gpu.id.clone(), (Instant::now(), owners(pids).await));
            }
            let used = survey
                .used
                .get(&gpu.id)
                .filter(|(at, _)| at.elapsed() < RELEASE_DELAY);
            let used = used.map(|(_, who)| (GpuCondition::UsedOutside, who.clone()));
            let fault = survey
                .fault(&gpu.id)
                .or_else(|| survey.probe.faults.get(&gpu.id).cloned())
                .map(|fault| (GpuCondition::Faulty, fault));
            found.extend(fault.or(used).map(|condition| (gpu.id.clone(), condition)));
        }
        self.withhold(|withheld| withheld.gpus = found);
    }

    /// The processes by which a GPU is used outside, as far as they are known; `None` if it is not.
    fn outside_use(
        &self,
        survey: &Survey,
        gpu: &Gpu,
        attempts: &[Started],
        busy: Bytes,
    ) -> Option<Vec<u32>> {
        let is_on_card = |it: &&Started| {
            it.assignment
                .gpus
                .iter()
                .any(|id| survey.card_id(id) == survey.card_id(&gpu.id))
        };
        let jobs = Vec::from_iter(attempts.iter().filter(is_on_card).map(|it| self.pids(it)));
        // A process that has exited since may have been that of a job.
        let is_of_job = |pid| {
            jobs.iter().any(|own| {
                own.as_ref().is_none_or(|own| own.contains(&pid)) || owner(pid).is_none()
            })
        };
        let others = Vec::from_iter(survey.processes_on(&gpu.id).filter(|it| !is_of_job(it.pid)));
        let computing = others
            .iter()
            .filter(|it| !it.draws)
            .map(|it| it.memory.unwrap_or(busy).0);
        let all = match jobs.is_empty() && !survey.instances.contains_key(&gpu.id) {
            true => survey.card(&gpu.id)?.memory.0,
            false => others
                .iter()
                .map(|it| it.memory.unwrap_or_default().0)
                .sum(),
        };
        let half = Some(gpu.memory.0 / 2)
            .filter(|half| *half > 0)
            .unwrap_or(u64::MAX);
        let is_full = all >= half.min(DESKTOP_MEMORY_MAX.0).max(busy.0);
        let is_computed_on = computing.sum::<u64>() >= busy.0;
        let users = others.iter().filter(|it| !it.draws || !is_computed_on);
        (is_full || is_computed_on).then(|| users.map(|it| it.pid).collect())
    }

    fn usage_of(&self, survey: &Survey, attempt: &Started) -> Option<AttemptUsage> {
        let ids = &attempt.assignment.gpus;
        let cards: Vec<&Card> = ids
            .iter()
            .map(|id| survey.card(id))
            .collect::<Option<_>>()?;
        let sum: Option<usize> = cards.iter().map(|card| card.percent.map(usize::from)).sum();
        let mut usage = AttemptUsage {
            at: Instant::now(),
            percent: sum.and_then(|sum| sum.div_ceil(ids.len()).try_into().ok()),
            memory: Bytes(cards.iter().map(|card| card.memory.0).sum()),
        };
        if attempt.assignment.spec.gpu_share().is_some() {
            survey.processes.get(&cards.first()?.uuid)?;
            let pids = self.pids(attempt)?;
            let own = Vec::from_iter(
                survey
                    .processes_on(ids.first()?)
                    .filter(|it| pids.contains(&it.pid)),
            );
            usage.memory = Bytes(own.iter().map(|it| it.memory.unwrap_or_default().0).sum());
            // The driver has the utilisation only for the whole card.
            usage.percent = usage
                .percent
                .map(|percent| if own.is_empty() { 0 } else { percent });
        }
        Some(usage)
    }
}

impl Survey {
    async fn read_cards(&mut self, offered: &[Gpu], is_complete: bool) {
        let is_instance = |id: &str| id.starts_with("MIG-");
        let mut unlisted = None;
        if is_complete && offered.iter().any(|gpu| is_instance(&gpu.id)) {
            match processes::instances().await {
                Ok(listed) => {
                    unlisted = (listed.len() + self.instances.len() > 0)
                        .then(|| "nvidia-smi no longer lists it".to_owned());
                    self.instances = listed;
                }
                Err(error) => unlisted = Some(agent_core::runtime_error::first_line(&error)),
            }
        }
        let ids = BTreeSet::from_iter(offered.iter().map(|gpu| self.card_id(&gpu.id).to_owned()));
        let (lost, ids): (Vec<_>, Vec<_>) = ids.into_iter().partition(|id| is_instance(id));
        self.cards
            .retain(|id, _| lost.contains(id) || ids.contains(id));
        for card in self.cards.values_mut().filter(|card| card.is_ok()) {
            *card = Err("nvidia-smi no longer lists it".into());
        }
        self.cards.extend(gpus::cards(&ids).await);
        self.cards.extend(
            lost.into_iter()
                .filter_map(|id| Some((id, Err(unlisted.clone()?)))),
        );
        if is_complete {
            self.damages
                .extend(gpus::damages(&self.sound_cards()).await);
        }
    }

    async fn read_processes(&mut self) {
        let cards = self.sound_cards();
        let mut all = if cards.is_empty() {
            BTreeMap::new()
        } else {
            processes::list(&cards).await
        };
        for (card, listed) in &mut all {
            let mut known = self.processes.remove(card).unwrap_or_default();
            if listed.iter().any(|new| {
                known
                    .iter()
                    .all(|old| old.pid != new.pid || !old.is_described)
            }) {
                known = processes::describe(card).await;
            }
            for process in listed {
                if let Some(described) = known.iter().find(|it| it.pid == process.pid) {
                    *process = GpuProcess {
                        memory: process.memory,
                        ..described.clone()
                    };
                }
            }
        }
        self.processes.extend(all);
    }

    fn sound_cards(&self) -> Vec<String> {
        self.cards
            .values()
            .flatten()
            .map(|card| card.uuid.clone())
            .collect()
    }

    /// The id of a GPU itself, or of the card of which it is an instance.
    fn card_id<'a>(&'a self, id: &'a str) -> &'a str {
        self.instances.get(id).map_or(id, |(card, _)| card)
    }

    fn card(&self, id: &str) -> Option<&Card> {
        self.cards.get(self.card_id(id))?.as_ref().ok()
    }

    fn fault(&self, id: &str) -> Option<String> {
        match self.cards.get(self.card_id(id))? {
            Ok(card) => self.damages.get(&card.uuid)?.clone(),
            Err(error) => Some(error.clone()),
        }
    }

    fn processes_on(&self, id: &str) -> impl Iterator<Item = &GpuProcess> {
        let device = self.instances.get(id).map(|(_, device)| *device);
        let all = self
            .card(id)
            .and_then(|card| self.processes.get(&card.uuid));
        all.into_iter().flatten().filter(move |it| {
            it.devices.is_empty() || device.is_none_or(|own| it.devices.contains(&own))
        })
    }
}

fn owner(pid: u32) -> Option<u32> {
    Some(std::fs::metadata(format!("/proc/{pid}")).ok()?.uid())
}

/// The names of the users of these processes.
async fn owners(pids: Vec<u32>) -> String {
    /// A name service that hangs keeps its thread.
    static NAME_LOOKUPS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);
    let name = |uid: u32| {
        User::from_uid(uid.into())
            .ok()
            .flatten()
            .map_or(format!("uid {uid}"), |user| user.name)
    };
    let uids = BTreeSet::from_iter(pids.into_iter().filter_map(owner));
    let names = async {
        let permit = NAME_LOOKUPS.acquire().await;
        let lookup = spawn_blocking(move || {
            let _permit = permit;
            Vec::from_iter(uids.into_iter().take(4).map(name)).join(", ")
        });
        lookup.await.ok()
    };
    timeout(NAME_TIMEOUT, names)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}
