//! The CPUs of the running attempts. Those with whole CPUs have their own, and the others share
//! the rest.
//!
//! Each selection is stored as a link, so that a restart of `goagent` moves no job. It needs no
//! sync, because no job outlives a reboot.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use agent_core::attempt_dir;
use agent_core::cpu_set::{self, CpuSet};
use agent_core::topology::Topology;
use model::AttemptId;
use model::jobs::assignment::Assignment;
use tokio::sync::watch;

/// The CPUs of one node.
#[derive(Debug)]
pub struct Cores {
    topology: Topology,
    dir: PathBuf,
    attempts: Mutex<BTreeMap<AttemptId, Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// How many CPUs of its own it should have.
    count: usize,
    gpus: Vec<String>,
    /// Empty while too few are free.
    own: CpuSet,
    current: watch::Sender<CpuSet>,
}

impl Cores {
    /// Stores the selections in `dir`.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn open(topology: Topology, dir: PathBuf) -> io::Result<Arc<Cores>> {
        fs::create_dir_all(&dir)?;
        Ok(Arc::new(Cores {
            topology,
            dir,
            attempts: Mutex::default(),
        }))
    }

    /// Gives an attempt the CPUs that it had before a restart, if it had any of its own.
    pub(crate) fn restore(&self, assignment: &Assignment) {
        if self.stored(assignment.attempt).is_some() {
            self.acquire(assignment);
        }
    }

    /// Returns the CPUs of an attempt, which change while it shares them.
    pub(crate) fn acquire(&self, assignment: &Assignment) -> watch::Receiver<CpuSet> {
        let millis = usize::try_from(assignment.spec.resources.cpu.0).unwrap_or(0);
        let mut attempts = self.attempts();
        let entry = attempts.entry(assignment.attempt).or_insert_with(|| Entry {
            count: if millis.is_multiple_of(1_000) {
                millis / 1_000
            } else {
                0
            },
            gpus: assignment.gpus.clone(),
            own: CpuSet::new(),
            current: watch::Sender::default(),
        });
        let cpus = entry.current.subscribe();
        self.distribute(&mut attempts);
        cpus
    }

    /// Frees the CPUs of an attempt that has exited or is suspended.
    pub(crate) fn release(&self, attempt: AttemptId) {
        let mut attempts = self.attempts();
        if attempts.remove(&attempt).is_some() {
            // An attempt that shares CPUs has no link.
            let _ = fs::remove_file(self.link(attempt));
            self.distribute(&mut attempts);
        }
    }

    fn distribute(&self, attempts: &mut BTreeMap<AttemptId, Entry>) {
        let mut free = self.topology.cpus();
        for cpu in attempts.values().flat_map(|entry| &entry.own) {
            free.remove(cpu);
        }
        for (attempt, entry) in attempts
            .iter_mut()
            .filter(|(_, entry)| entry.own.len() < entry.count)
        {
            entry.own = self.select(*attempt, entry, &free).unwrap_or_default();
            free = &free - &entry.own;
        }
        let shared = if free.is_empty() {
            self.topology.cpus()
        } else {
            free
        };
        for entry in attempts.values() {
            let cpus = if entry.own.is_empty() {
                &shared
            } else {
                &entry.own
            };
            if *entry.current.borrow() != *cpus {
                entry.current.send_replace(cpus.clone());
            }
        }
    }

    fn select(&self, attempt: AttemptId, entry: &Entry, free: &CpuSet) -> Option<CpuSet> {
        if let Some(stored) = self.stored(attempt) {
            if stored.len() == entry.count && stored.is_subset(free) {
                return Some(stored);
            }
            let _ = fs::remove_file(self.link(attempt));
        }
        let cpus = self.topology.select(free, entry.count, &entry.gpus)?;
        if let Err(error) = std::os::unix::fs::symlink(cpu_set::format(&cpus), self.link(attempt)) {
            tracing::warn!(%attempt, %error, "cannot store the CPUs of an attempt");
        }
        Some(cpus)
    }

    fn stored(&self, attempt: AttemptId) -> Option<CpuSet> {
        cpu_set::parse(fs::read_link(self.link(attempt)).ok()?.to_str()?)
    }

    fn link(&self, attempt: AttemptId) -> PathBuf {
        self.dir.join(attempt_dir::name(attempt))
    }

    fn attempts(&self) -> MutexGuard<'_, BTreeMap<AttemptId, Entry>> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
