//! Helpers to open, fill, crash and inspect log stores and state machines.
//!
//! A crash is a copy of the directory of a running store ([`crash_image`]). The log buffers
//! unsynced writes in its process, so the copy contains exactly what was durable.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use bytes::Bytes;
use futures_util::stream;
use model::command::{CancelJobs, IdempotencyKey, InitCluster, PutUser, SubmitJobs};
use model::jobs::spec::{JobSpec, Program};
use model::unit::Millis;
use model::users::Role;
use model::{ClusterId, Command, JobId, MilliCpus, Resources, Timestamp};
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use tempfile::TempDir;
use tokio::sync::watch;

use crate::env::Env;
use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::log_store::{LogStore, Options};
use crate::state_machine::StateMachine;
use crate::types::{Entry, LogId, Proposal, TypeConfig, Vote};

/// Receives the failure that stops a head.
pub(super) type Failed = watch::Sender<Option<RaftError>>;

pub(super) fn log_id(term: u64, index: u64) -> LogId {
    openraft::testing::log_id::<TypeConfig>(term, 1, index)
}

pub(super) fn vote(term: u64) -> Vote {
    Vote::new(term, 1)
}

/// An entry with a command.
pub(super) fn entry(term: u64, index: u64, command: &Command) -> Entry {
    let bytes = Bytes::from(model::format::encode(command));
    let proposal = Proposal::new(Timestamp(1_000 + index), 1, bytes);
    openraft::entry::RaftEntry::new_normal(log_id(term, index), proposal)
}

/// Entries `from..=to` of one term, with the commands from [`command`].
pub(super) fn entries(term: u64, from: u64, to: u64) -> Vec<Entry> {
    (from..=to)
        .map(|index| entry(term, index, &command(index)))
        .collect()
}

/// The command of entry `index`: the first initializes the cluster, the others each create a user
/// named after the index, so that a state shows which entries were applied.
pub(super) fn command(index: u64) -> Command {
    if index == 0 {
        init()
    } else {
        user(&format!("user-{index}"))
    }
}

pub(super) fn init() -> Command {
    Command::InitCluster(InitCluster {
        cluster: ClusterId([7; 16]),
        name: "test".into(),
        head_name: "head-1".into(),
        head_key: [1; 32],
        head_info: model::nodes::NodeInfo::default(),
        admin: "admin".into(),
        admin_password: String::new(),
        timeouts: model::cluster::policy::Timeouts::default(),
    })
}

pub(super) fn user(name: &str) -> Command {
    Command::PutUser(PutUser {
        name: name.into(),
        role: Role::User,
        ..PutUser::default()
    })
}

/// Submits a job of the administrator with an idempotency key and a script of about `bytes` bytes.
pub(super) fn submit(key: &str, bytes: usize) -> Command {
    let spec = JobSpec {
        name: key.into(),
        image: "busybox".into(),
        program: Program::Script {
            text: random_script(key, bytes),
            args: Vec::new(),
        },
        resources: Resources {
            cpu: MilliCpus(1_000),
            memory: model::Bytes::mebi(64),
            gpus: 0,
            ..Resources::default()
        },
        grace_period: Millis::seconds(10),
        ..JobSpec::default()
    };
    Command::SubmitJobs(SubmitJobs {
        by: "admin".into(),
        key: Some(IdempotencyKey {
            key: key.into(),
            digest: [0; 32],
        }),
        specs: vec![spec],
        finished_parents: Default::default(),
        study: None,
    })
}

/// Cancels a pending job of the administrator.
pub(super) fn cancel(job: u64) -> Command {
    Command::CancelJobs(CancelJobs {
        jobs: vec![JobId(job)],
        by: "admin".into(),
        reason: String::new(),
        grace: None,
        signal: Default::default(),
        tasks: None,
    })
}

/// Makes the segments of the history this small, without a limit of age or size.
pub(super) fn segment_size(bytes: u64) -> Command {
    Command::SetRetention(model::history::Retention {
        max_age: None,
        max_size: None,
        segment_size: model::Bytes(bytes),
    })
}

/// An incompressible script.
fn random_script(seed: &str, bytes: usize) -> String {
    let mut text = String::from("#!/bin/sh\n# ");
    let mut state = u64::from(crc32fast::hash(seed.as_bytes())) | 1 << 40;
    while text.len() < bytes {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        text.push_str(&format!("{:016x}", state ^ state >> 29));
    }
    text
}

pub(super) fn options(failpoints: &Failpoints, failed: &Failed) -> Options {
    Options {
        node: 1,
        failpoints: failpoints.clone(),
        env: Env::default(),
        failed: failed.clone(),
        state_durable: None,
        allow_gaps: false,
    }
}

pub(super) fn failures() -> Failed {
    watch::channel(None).0
}

/// Opens the log of node 1 in `dir`.
pub(super) fn open_log(dir: &Path) -> Result<LogStore, RaftError> {
    LogStore::open(dir, options(&Failpoints::default(), &failures()))
}

pub(super) fn open_log_with(dir: &Path, failpoints: &Failpoints) -> LogStore {
    LogStore::open(dir, options(failpoints, &failures())).unwrap()
}

pub(super) fn open_state_machine(dir: &Path) -> Result<StateMachine, RaftError> {
    open_state_machine_with(dir, Failpoints::default())
}

pub(super) fn open_state_machine_with(
    dir: &Path,
    failpoints: Failpoints,
) -> Result<StateMachine, RaftError> {
    StateMachine::open(
        dir,
        failpoints,
        Env::default(),
        model::format::CLUSTER_VERSION,
        false,
    )
}

/// Closes a store on a blocking thread.
pub(super) async fn close(close: impl FnOnce() + Send + 'static) {
    tokio::task::spawn_blocking(close).await.unwrap();
}

/// Appends entries and waits until they are durable.
pub(super) async fn append(log: &LogStore, entries: Vec<Entry>) -> io::Result<()> {
    queue_append(log, entries).await?.await.unwrap()
}

/// Appends entries; the receiver resolves when they are durable.
pub(super) async fn queue_append(
    log: &LogStore,
    entries: Vec<Entry>,
) -> io::Result<tokio::sync::oneshot::Receiver<io::Result<()>>> {
    let (done, durable) = TypeConfig::oneshot();
    log.clone().append(entries, IOFlushed::signal(done)).await?;
    Ok(durable)
}

/// The indexes of all entries in a log.
pub(super) async fn indexes(log: &LogStore) -> Vec<u64> {
    let entries = log.clone().try_get_log_entries(..).await.unwrap();
    entries.iter().map(|entry| entry.log_id.index).collect()
}

/// Applies entries to a state machine.
pub(super) async fn apply(state_machine: &StateMachine, entries: Vec<Entry>) -> io::Result<()> {
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    let stream = Box::pin(stream::iter(entries));
    state_machine.clone().apply(stream).await
}

/// The numbers of the users in a state, which are the applied entries.
pub(super) fn users(state: &model::State) -> Vec<u64> {
    let keys = state.users().map(|user| user.name.0.strip_prefix("user-"));
    let keys = keys.filter_map(|number| number?.parse().ok());
    let mut users: Vec<u64> = keys.collect();
    users.sort_unstable();
    users
}

/// Copies what a crash at this moment would leave of a directory.
pub(super) fn crash_image(dir: &Path) -> TempDir {
    loop {
        // A sibling directory, so that it can replace the original.
        let copy = tempfile::tempdir_in(dir.parent().unwrap()).unwrap();
        let (before, ()) = (listing(dir), copy_into(dir, copy.path()));
        // Copy again if RocksDB changed its files meanwhile: the copy may be inconsistent.
        if before == listing(dir) {
            return copy;
        }
    }
}

fn copy_into(from: &Path, to: &Path) {
    for (path, _) in listing(from) {
        let target = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        if let Err(error) = fs::copy(&path, &target) {
            // A running store removes obsolete files.
            assert_eq!(error.kind(), io::ErrorKind::NotFound);
        }
    }
}

/// All files below a directory with their sizes, except RocksDB's info log.
fn listing(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        let Ok(entries) = fs::read_dir(&dir) else {
            continue;
        };
        for entry in entries.flatten() {
            match entry.metadata() {
                Ok(meta) if meta.is_dir() => dirs.push(entry.path()),
                Ok(meta) if entry.file_name() != "LOG" => found.push((entry.path(), meta.len())),
                Ok(_) | Err(_) => {}
            }
        }
    }
    found.sort();
    found
}

/// The files of a RocksDB directory with this extension, oldest first.
pub(super) fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|found| found == extension))
        .collect();
    paths.sort();
    paths
}

/// Flips one bit of a file.
pub(super) fn flip_bit(path: &Path, byte: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[byte] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

/// Controls failpoints that do nothing until switched on.
pub(super) struct FaultSwitch(std::sync::Arc<Mutex<Option<(Failpoint, io::ErrorKind)>>>);

impl FaultSwitch {
    pub(super) fn new() -> (FaultSwitch, Failpoints) {
        let now = std::sync::Arc::new(Mutex::new(None::<(Failpoint, io::ErrorKind)>));
        let armed = now.clone();
        let failpoints = Failpoints::new(move |point| match *armed.lock().unwrap() {
            Some((at, kind)) if at == point => Err(kind.into()),
            Some(_) | None => Ok(()),
        });
        (FaultSwitch(now), failpoints)
    }

    /// From now on `point` returns an error.
    pub(super) fn fail_at(&self, point: Failpoint, kind: io::ErrorKind) {
        *self.0.lock().unwrap() = Some((point, kind));
    }

    /// From now on no failpoint returns an error.
    pub(super) fn clear(&self) {
        *self.0.lock().unwrap() = None;
    }
}
