//! Keeps accounts without a user ID out of the directories that were created for each other.
//!
//! These accounts share one user ID, and jobs without an image see the files of the machine. Only a
//! closed parent keeps them apart, and an administrator can open that at any time. So a job gets an
//! empty directory in place of each parent that is closed at its start. It is refused, or ended, if
//! it can reach a created directory.

mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use model::jobs::assignment::Assignment;
use model::users::UnixIds;
use safepath::Credentials;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::records::record;
use self::records::{Reach, Records};
use super::{LOOK_INTERVAL, LOOK_TIMEOUT, RETRY_INTERVAL, Watcher, lock, mounts};

/// How long a job waits for a parent that had no record.
const UNRECORDED_TIMEOUT: Duration = Duration::from_secs(1);

/// The directories in which volumes have, or had, a directory for each user.
pub(super) struct Parents {
    /// A JSON object with the path and the volume of those with [`Status::is_kept`]. They are still
    /// watched after their volume was removed or given another path.
    file: PathBuf,
    /// Set if that file could not be read. It is then left as it is.
    damage: Option<String>,
    /// What that file has.
    saved: Mutex<BTreeMap<PathBuf, String>>,
    known: Mutex<BTreeMap<PathBuf, Arc<Parent>>>,
    /// Signals each look that has found a directory in reach.
    exposed: watch::Sender<()>,
}

#[derive(Default)]
struct Parent {
    path: PathBuf,
    /// Held by the one thread that accesses it, since its file server may hang.
    access: Arc<tokio::sync::Mutex<()>>,
    status: Mutex<Status>,
}

#[derive(Clone, Default)]
struct Status {
    volume: String,
    creates_dirs: bool,
    /// `None` until it has been read.
    has_records: Option<bool>,
    /// True once it may have had a record, which comes back if a file system is mounted again.
    is_kept: bool,
    looked_at: Option<Instant>,
    /// The directories that the user and group of accounts without ids can reach.
    exposed: Vec<PathBuf>,
    /// Why their jobs do not start.
    alarm: Option<String>,
}

/// Why an attempt cannot start.
pub(crate) enum Refusal {
    /// It could read the directory of another account.
    Exposed(String),
    /// A parent cannot be read.
    Unknown(String),
}

impl Parents {
    pub(super) fn open(file: PathBuf) -> Parents {
        let read: io::Result<BTreeMap<PathBuf, String>> = match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            read => read.and_then(|text| Ok(serde_json::from_slice(&text)?)),
        };
        let damage = read.as_ref().err().map(|error| {
            format!(
                "cannot read {} ({error}), so jobs of accounts without a user ID wait: give it \
                 the form {{\"/scratch\": \"VOLUME\"}} or remove it, and restart the daemon",
                file.display()
            )
        });
        let saved = read.unwrap_or_default();
        let known = saved.iter().map(|(path, volume)| {
            let parent = Parent::at(path);
            *lock(&parent.status) = Status {
                volume: volume.clone(),
                has_records: Some(true),
                is_kept: true,
                ..Status::default()
            };
            (path.clone(), parent)
        });
        Parents {
            damage,
            known: Mutex::new(known.collect()),
            file,
            saved: Mutex::new(saved),
            exposed: Default::default(),
        }
    }

    /// Blocks.
    fn save(&self, parent: &Path, volume: &str) -> io::Result<()> {
        let mut saved = lock(&self.saved);
        if !saved.contains_key(parent) && self.damage.is_none() {
            let mut new = saved.clone();
            new.insert(parent.into(), volume.into());
            runtime::write_atomically(&self.file, &serde_json::to_vec(&new)?, 0o600)?;
            *saved = new;
        }
        Ok(())
    }

    /// Blocks.
    fn reach(&self, parent: &Parent, ids: UnixIds) -> io::Result<Reach> {
        let recorded = Records::read(&parent.path)?;
        let status = {
            let mut status = lock(&parent.status);
            status.has_records = Some(!recorded.is_empty());
            status.is_kept |= !recorded.is_empty();
            status.clone()
        };
        if status.is_kept {
            self.save(&parent.path, &status.volume)?;
        }
        if recorded.is_empty() && !status.creates_dirs {
            return Ok(Reach::default());
        }
        let ids = Credentials::new(ids.uid, ids.gid, ids.groups).map_err(io::Error::other)?;
        recorded.reach(&parent.path, &ids)
    }
}

impl Parent {
    fn at(path: &Path) -> Arc<Parent> {
        Arc::new(Parent {
            path: path.into(),
            ..Parent::default()
        })
    }

    /// `reach` is `None` if it could not be read.
    fn refusal(&self, reach: Option<&Reach>) -> Option<Refusal> {
        let volume = lock(&self.status).volume.clone();
        if let Some(dir) = reach.and_then(|reach| reach.exposed.first()) {
            return Some(Refusal::Exposed(format!(
                "all accounts without a user ID could read {} of volume {volume}, so their jobs \
                 are refused: an administrator can give {} to root with mode 700, or that \
                 directory to the user ID of its account with chown -R; after a chmod -R, \
                 close each directory too",
                dir.display(),
                dir.parent().unwrap_or(dir).display(),
            )));
        }
        let is_unknown = reach.is_none_or(|reach| reach.is_incomplete) && !self.has_no_records();
        is_unknown.then(|| {
            Refusal::Unknown(format!(
                "cannot check that {} of volume {volume} is closed, so jobs of accounts without a \
                 user ID wait: repair or unmount its file system, repair the links in it, and \
                 leave room in the data directory",
                self.path.display(),
            ))
        })
    }

    /// `None` if its file system does not answer within `limit`.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        limit: Duration,
        work: impl FnOnce(&Parent) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let own = self.clone();
        let done = async {
            let access = own.access.clone().lock_owned().await;
            let thread = spawn_blocking(move || {
                let _access = access;
                work(&own)
            });
            thread.await.ok()?
        };
        timeout(limit, done).await.ok()?
    }

    fn has_no_records(&self) -> bool {
        let status = lock(&self.status);
        !status.has_records.unwrap_or(status.creates_dirs)
    }
}

impl Watcher {
    /// Keeps [`Watcher::exposure`] up to date.
    pub(super) async fn watch_exposure(self: &Arc<Self>) {
        let Some((uid, gid)) = self.config.common_ids else {
            return;
        };
        let mut looks = JoinSet::new();
        loop {
            for parent in self.parents() {
                let mut status = lock(&parent.status);
                if (status.looked_at).is_some_and(|at| at.elapsed() < LOOK_INTERVAL) {
                    continue;
                }
                status.looked_at = Some(Instant::now());
                let groups = Vec::new();
                looks.spawn((self.clone()).look_into(parent.clone(), UnixIds { uid, gid, groups }));
            }
            while looks.try_join_next().is_some() {}
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn look_into(self: Arc<Self>, parent: Arc<Parent>, ids: UnixIds) {
        let reach = self.reach(&parent, ids, LOOK_TIMEOUT).await;
        let refusal = parent.refusal(reach.as_ref());
        let mut status = lock(&parent.status);
        status.alarm = refusal.map(|(Refusal::Exposed(reason) | Refusal::Unknown(reason))| reason);
        status.exposed = reach.unwrap_or_default().exposed;
        if !status.exposed.is_empty() {
            self.parents.exposed.send_replace(());
        }
    }

    /// Why the jobs of accounts without a user ID do not start.
    pub(crate) fn exposure(&self) -> Option<String> {
        let known = lock(&self.parents.known);
        let alarm = known.values().find_map(|it| lock(&it.status).alarm.clone());
        let damage = self.config.common_ids.and(self.parents.damage.clone());
        alarm.or(damage)
    }

    /// The closed directories that must be hidden from an attempt.
    pub(crate) async fn dirs_to_hide(
        self: &Arc<Self>,
        assignment: &Assignment,
    ) -> Result<Vec<PathBuf>, Refusal> {
        let mut closed = Vec::new();
        let Some(ids) = self.common_ids_of(assignment) else {
            return Ok(closed);
        };
        if let Some(damage) = &self.parents.damage {
            return Err(Refusal::Unknown(damage.clone()));
        }
        for parent in self.parents() {
            let status = lock(&parent.status).clone();
            if !status.is_kept && status.looked_at.is_some() {
                continue;
            }
            let limit = if parent.has_no_records() {
                UNRECORDED_TIMEOUT
            } else {
                LOOK_TIMEOUT
            };
            let reach = self.reach(&parent, ids.clone(), limit).await;
            if let Some(refusal) = parent.refusal(reach.as_ref()) {
                return Err(refusal);
            }
            closed.extend(reach.unwrap_or_default().closed);
        }
        Ok(closed)
    }

    /// Returns when a running attempt can reach a created directory.
    pub(crate) async fn wait_exposure_to(
        self: &Arc<Self>,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) {
        let Some(ids) = self.common_ids_of(assignment) else {
            return std::future::pending().await;
        };
        let mut looks = self.parents.exposed.subscribe();
        // The sender is a field of this watcher.
        while looks.changed().await.is_ok() {
            for parent in self.parents() {
                if lock(&parent.status).exposed.is_empty() {
                    continue;
                }
                let (own, ids, attempt_dir) = (self.clone(), ids.clone(), attempt_dir.clone());
                let is_seen = parent.blocking(LOOK_TIMEOUT, move |parent| {
                    // Its groups may differ.
                    let exposed = own.parents.reach(parent, ids).ok()?.exposed;
                    let pids = own.runtime.cgroup(&attempt_dir)?.pids();
                    // Its own directory is mounted for it, without the parent.
                    let above = BTreeSet::from_iter(exposed.iter().filter_map(|dir| dir.parent()));
                    Some(above.iter().any(|dir| mounts::is_seen_by(&pids, dir)))
                });
                if is_seen.await == Some(true) {
                    return;
                }
            }
        }
    }

    /// The ids of an attempt that sees the files of the node, with the user ID of other accounts.
    pub(crate) fn common_ids_of(&self, assignment: &Assignment) -> Option<UnixIds> {
        let common = self.config.common_ids?;
        Some(assignment.runs_as(common)).filter(|ids| ids.uid == common.0)
    }

    /// Those of the current volumes, and those that are kept.
    fn parents(&self) -> Vec<Arc<Parent>> {
        let mut volumes = self.volumes.all();
        volumes.retain(|volume| volume.host_path.contains('$'));
        // Of several volumes in one parent, the last counts.
        volumes.sort_by_key(|volume| volume.nodes.creates_dirs);
        let current = BTreeMap::from_iter(volumes.iter().map(|it| (it.fixed_path().as_ref(), it)));
        let mut known = lock(&self.parents.known);
        for path in current.keys().copied() {
            (known.entry(Path::to_owned(path))).or_insert_with(|| Parent::at(path));
        }
        for parent in known.values() {
            let (mut status, volume) = (lock(&parent.status), current.get(&*parent.path));
            status.creates_dirs = volume.is_some_and(|volume| volume.nodes.creates_dirs);
            status.is_kept |= status.creates_dirs;
            if let Some(volume) = volume {
                status.volume.clone_from(&volume.name);
            }
        }
        known.retain(|path, parent| current.contains_key(&**path) || lock(&parent.status).is_kept);
        known.values().cloned().collect()
    }

    /// `None` if the parent cannot be read within `limit`.
    async fn reach(
        self: &Arc<Self>,
        parent: &Arc<Parent>,
        ids: UnixIds,
        limit: Duration,
    ) -> Option<Reach> {
        let own = self.clone();
        let reach = move |parent: &Parent| own.parents.reach(parent, ids).ok();
        parent.blocking(limit, reach).await
    }
}
