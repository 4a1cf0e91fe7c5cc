//! Keeps accounts without a user ID out of the directories that were created for each other.
//!
//! These accounts share one user ID, and jobs without an image see the files of the machine. Only a
//! closed parent keeps them apart, and an administrator can open that at any time. So a job gets an
//! empty directory in place of each parent that is closed at its start. It is refused, or ended, if
//! it can reach a created directory.

mod records;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::jobs::assignment::Assignment;
use model::users::UnixIds;
use safepath::Credentials;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::records::record;
use self::records::{Exposed, Reach};
use super::volumes::{LOOK_INTERVAL, LOOK_TIMEOUT};
use super::{RETRY_INTERVAL, Watcher, lock};

/// How long a job waits for a parent that had no record.
const UNRECORDED_TIMEOUT: Duration = Duration::from_secs(1);

/// The directories in which volumes have, or had, a directory for each user.
pub(super) struct Parents {
    /// A JSON object with the path and the volume of those with [`Status::is_kept`]. They are still
    /// watched after their volume was removed or given another path.
    file: PathBuf,
    /// What that file has.
    saved: Mutex<BTreeMap<PathBuf, String>>,
    known: Mutex<BTreeMap<PathBuf, Arc<Parent>>>,
    /// What the user and group of accounts without ids can or may reach, by parent.
    exposed: watch::Sender<BTreeMap<PathBuf, Vec<Exposed>>>,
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
}

/// Why an attempt cannot start.
pub(crate) enum Refusal {
    /// It could read the directory of another account.
    Exposed(String),
    /// A parent cannot be read.
    Unknown(String),
}

impl Parents {
    pub(super) fn open(file: PathBuf) -> io::Result<Parents> {
        let saved: BTreeMap<PathBuf, String> = match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            read => serde_json::from_slice(&read?)?,
        };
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
        Ok(Parents {
            known: Mutex::new(known.collect()),
            file,
            saved: Mutex::new(saved),
            exposed: Default::default(),
        })
    }

    /// Blocks.
    fn save(&self, parent: &Path, volume: &str) -> io::Result<()> {
        let mut saved = lock(&self.saved);
        if !saved.contains_key(parent) {
            let mut new = saved.clone();
            new.insert(parent.into(), volume.into());
            runtime::write_atomically(&self.file, &serde_json::to_vec(&new)?, 0o600)?;
            *saved = new;
        }
        Ok(())
    }

    /// Blocks.
    fn reach(&self, parent: &Parent, ids: UnixIds) -> io::Result<Reach> {
        let recorded = records::recorded(&parent.path)?;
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
        records::reach(&parent.path, &status.volume, &recorded, &ids)
    }
}

impl Parent {
    fn at(path: &Path) -> Arc<Parent> {
        Arc::new(Parent {
            path: path.into(),
            ..Parent::default()
        })
    }

    fn describe_unknown(&self) -> String {
        format!(
            "cannot check that {} of volume {} is closed, so jobs of accounts without a user ID \
             wait: its file system and the links in it must work, and the data directory must \
             have room",
            self.path.display(),
            lock(&self.status).volume
        )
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
                let (own, parent, groups) = (self.clone(), parent.clone(), Vec::new());
                looks.spawn(async move {
                    let ids = UnixIds { uid, gid, groups };
                    let exposed = match own.reach(&parent, ids, LOOK_TIMEOUT).await {
                        Some(reach) => reach.exposed,
                        None if parent.has_no_records() => Vec::new(),
                        None => vec![Exposed {
                            dir: parent.path.clone(),
                            reason: parent.describe_unknown(),
                        }],
                    };
                    own.parents.exposed.send_if_modified(|all| {
                        all.insert(parent.path.clone(), exposed);
                        !all[&parent.path].is_empty()
                    });
                });
            }
            while looks.try_join_next().is_some() {}
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Why the jobs of accounts without a user ID do not start.
    pub(crate) fn exposure(&self) -> Option<String> {
        let exposed = self.parents.exposed.borrow();
        Some(exposed.values().flatten().next()?.reason.clone())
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
        for parent in self.parents() {
            let status = lock(&parent.status).clone();
            let limit = match parent.has_no_records() {
                true if !status.is_kept && status.looked_at.is_some() => continue,
                true => UNRECORDED_TIMEOUT,
                false => LOOK_TIMEOUT,
            };
            match self.reach(&parent, ids.clone(), limit).await {
                Some(reach) => match reach.exposed.into_iter().next() {
                    Some(exposed) => return Err(Refusal::Exposed(exposed.reason)),
                    None => closed.extend(reach.closed),
                },
                None if parent.has_no_records() => {}
                None => {
                    // The task may be placed here again at once.
                    sleep(RETRY_INTERVAL).await;
                    return Err(Refusal::Unknown(parent.describe_unknown()));
                }
            }
        }
        Ok(closed)
    }

    /// Returns when a running attempt can reach a created directory that is not below `hidden`.
    pub(crate) async fn wait_exposure_to(
        self: &Arc<Self>,
        assignment: &Assignment,
        hidden: &[PathBuf],
    ) {
        let Some(ids) = self.common_ids_of(assignment) else {
            return std::future::pending().await;
        };
        let is_seen = |it: &Exposed| !hidden.iter().any(|dir| it.dir.starts_with(dir));
        let mut exposed = self.parents.exposed.subscribe();
        // The sender is a field of this watcher.
        while exposed.changed().await.is_ok() {
            for parent in self.parents() {
                let may_see = (exposed.borrow().get(&parent.path))
                    .is_some_and(|found| found.iter().any(is_seen));
                // Its groups may differ.
                if may_see
                    && let Some(reach) = self.reach(&parent, ids.clone(), LOOK_TIMEOUT).await
                    && reach.exposed.iter().any(is_seen)
                {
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
        let (own, parent) = (self.clone(), parent.clone());
        let look = async {
            let access = parent.access.clone().lock_owned().await;
            spawn_blocking(move || (own.parents.reach(&parent, ids), drop(access)).0).await
        };
        timeout(limit, look).await.ok()?.ok()?.ok()
    }
}
