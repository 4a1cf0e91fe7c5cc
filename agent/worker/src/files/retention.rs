//! Garbage collection of job directories: after a configured time, or earlier if disk space is low.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

use agent_core::attempt_dir::name;
use model::{AttemptId, FencingToken, JobId};
use runtime::attempt_meta::{self, AttemptMeta};

use super::attempt_dirs::{AttemptDirs, free_bytes, parse_name};
use super::layers::Layer;

/// The number that no attempt has. It stands for the records and logs of an array.
const WHOLE_ARRAY: u32 = 0;

/// The directory of a finished attempt.
struct FinishedDir {
    finished_at: SystemTime,
    attempt: AttemptId,
    owner: String,
    bytes: u64,
}

impl AttemptDirs {
    /// Removes the directories of attempts that are not in use and finished more than `age` ago.
    /// Returns how many.
    ///
    /// # Errors
    /// If the parent directory cannot be read.
    pub fn gc(&self, age: Duration, in_use: impl Fn(&str) -> bool) -> io::Result<usize> {
        let mut removed = 0;
        for entry in fs::read_dir(&self.attempts)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name == super::layers::DIRECTORY {
                continue;
            }
            if name == super::arrays::DIRECTORY {
                self.arrays.gc(|records| is_expired(records, age), &in_use);
            } else if let Some((attempt, _)) = name.split_once('.') {
                // On shared storage, the metadata stands for the directory.
                let is_kept = super::leftovers::LISTS
                    .iter()
                    .any(|list| path.extension() == Some(list.as_ref()))
                    && attempt_meta::meta_path(&path).exists();
                if !is_kept && !in_use(attempt) && !self.attempts.join(attempt).exists() {
                    removed += usize::from(self.gc_shared(&path, attempt, age)?);
                }
            } else if is_expired(&path, age)
                && !in_use(&name)
                && self.layers.unmount(&path).is_ok()
                && remove(&path)
            {
                removed += 1;
                remove_meta(&attempt_meta::meta_path(&path))?;
            }
        }
        self.layers.gc();
        Ok(removed)
    }

    /// Handles metadata without a directory beside it: removes it together with the directory on
    /// shared storage, or alone if there is none. Does nothing while the storage is unavailable.
    fn gc_shared(&self, meta_path: &Path, name: &str, age: Duration) -> io::Result<bool> {
        let meta = match AttemptMeta::read(meta_path) {
            Ok(meta) => meta,
            // The link to an input layer, or a temporary file of an interrupted write.
            Err(_) if meta_path != attempt_meta::meta_path(meta_path) => None,
            Err(error) => {
                // Kept: it may be the only link to a directory on shared storage.
                tracing::warn!(path = %meta_path.display(), %error, "cannot read attempt metadata");
                return Ok(false);
            }
        };
        let shared = meta.and_then(|meta| meta.shared).zip(parse_name(name));
        let Some((root, attempt)) = shared else {
            return remove_meta(meta_path).map(|()| false);
        };
        let shared = self.shared_storage_at(root);
        if let Err(error) = shared.verify() {
            tracing::debug!(
                %attempt,
                %error,
                "shared storage unavailable, job directory not removed"
            );
            return Ok(false);
        }
        let dir = shared.dir(attempt);
        match dir.try_exists() {
            Ok(false) => remove_meta(meta_path).map(|()| false),
            Ok(true) if is_expired(&dir, age) && shared.remove_dir(&dir).is_ok() => {
                remove_meta(meta_path).map(|()| true)
            }
            Ok(true) | Err(_) => Ok(false),
        }
    }

    /// Removes the directories of attempts that are not in use and finished more than `age` ago,
    /// until the minimum is free. Begins with the oldest of the user who stores the most. Returns
    /// how many.
    pub fn gc_to_min_free(&self, age: Duration, in_use: impl Fn(&str) -> bool) -> usize {
        if !self.is_low_on_space() {
            return 0;
        }
        self.layers.gc();
        let mut users = self.layers.users().unwrap_or_default();
        let mut removed = 0;
        let mut order = VecDeque::from(removal_order(self.finished_dirs(&in_use), age));
        let mut linked = self.layers.linked_directories();
        while self.is_low_on_space() {
            let Some(attempt) = take_next(&mut order, &linked) else {
                break;
            };
            if attempt.number == WHOLE_ARRAY {
                let records = self.arrays.records_of(attempt.task.job);
                self.arrays.gc(|path| path == records, &in_use);
                removed += usize::from(!records.exists());
                continue;
            }
            let dir = self.local_dir(attempt);
            let layers = self.layers.of(&dir).map_or(Vec::new(), |stack| stack.0);
            let result = self.remove(attempt);
            // At once, or more results would be removed than necessary.
            for layer in layers {
                if let Some(others) = users.get_mut(&layer)
                    && others.remove(&dir)
                    && others.is_empty()
                {
                    self.layers.gc();
                    linked = self.layers.linked_directories();
                }
            }
            removed += usize::from(result.unwrap_or_else(|error| {
                tracing::warn!(%attempt, %error, "cannot remove a job directory");
                false
            }));
        }
        removed
    }

    /// The jobs of the directories that [`AttemptDirs::gc_to_min_free`] may remove, in its order.
    /// Empty while there is enough space.
    pub(crate) fn jobs_in_removal_order(
        &self,
        age: Duration,
        in_use: impl Fn(&str) -> bool,
    ) -> Vec<JobId> {
        if !self.is_low_on_space() {
            return Vec::new();
        }
        let attempts = removal_order(self.finished_dirs(&in_use), age).into_iter();
        let mut listed = BTreeSet::new();
        attempts
            .map(|attempt| attempt.task.job)
            .filter(|job| listed.insert(*job))
            .collect()
    }

    /// The directories of the attempts that are not in use, and the records of arrays.
    fn finished_dirs(&self, in_use: &impl Fn(&str) -> bool) -> Vec<FinishedDir> {
        let users = self.layers.users().unwrap_or_default();
        let finished = self.list_meta().filter(|attempt| !in_use(&name(*attempt)));
        let dirs = finished.filter_map(|attempt| {
            let meta = self.read_meta(attempt).ok()??;
            let dir = self.attempt_dir(attempt, FencingToken(0)).dir;
            // Others are on another file system.
            let dir = dir.starts_with(self.new_dirs()).then_some(dir)?;
            let layers = self.layers.of(&dir).map_or(Vec::new(), |stack| stack.0);
            let share = |layer: &Layer| Some(layer.bytes() / users.get(layer)?.len() as u64);
            let inputs: u64 = layers.iter().filter_map(share).sum();
            Some(FinishedDir {
                finished_at: finished_at(&dir)?,
                attempt,
                owner: meta.owner,
                bytes: meta.bytes.unwrap_or(0).saturating_add(inputs),
            })
        });
        let arrays = self
            .arrays
            .log_usage()
            .into_iter()
            .filter(|_| !self.is_shared());
        let arrays = arrays.filter_map(|(job, meta)| {
            Some(FinishedDir {
                finished_at: finished_at(&self.arrays.records_of(job))?,
                attempt: job.task().attempt(WHOLE_ARRAY),
                owner: meta.owner,
                bytes: meta.bytes?,
            })
        });
        dirs.chain(arrays).collect()
    }

    /// True if the file system of new attempts has less than the minimum free.
    pub fn is_low_on_space(&self) -> bool {
        free_bytes(self.new_dirs()).is_some_and(|free| free < self.min_free)
    }

    /// Returns how many bytes may still be written to an attempt's directory: within its disk
    /// limit, and without using the minimum that must stay free.
    pub fn space_for(&self, meta: &AttemptMeta) -> u64 {
        let free = free_bytes(self.new_dirs()).unwrap_or(u64::MAX);
        let limit = meta.disk_limit.unwrap_or(u64::MAX);
        let remaining = limit.saturating_sub(meta.bytes.unwrap_or(0));
        remaining.min(free.saturating_sub(self.min_free))
    }

    /// Removes an attempt's directory and metadata, if the directory is on the file system of new
    /// attempts.
    pub(crate) fn remove(&self, attempt: AttemptId) -> io::Result<bool> {
        let dir = self.attempt_dir(attempt, FencingToken(0)).dir;
        if !dir.starts_with(self.new_dirs()) {
            return Ok(false);
        }
        let meta_path = attempt_meta::meta_path(&self.local_dir(attempt));
        match self.read_meta(attempt)?.and_then(|meta| meta.shared) {
            Some(root) => {
                let shared = self.shared_storage_at(root);
                shared.verify().map_err(io::Error::other)?;
                shared.remove_dir(&dir)?;
            }
            None => {
                self.layers.unmount(&dir)?;
                safepath::remove_all(&dir).map_err(io::Error::other)?;
            }
        }
        remove_meta(&meta_path).map(|()| true)
    }
}

/// Returns the attempts that finished more than `age` ago in the order of their removal: always the
/// oldest of the user who then stores the most, so that nobody can displace the results of others.
fn removal_order(mut dirs: Vec<FinishedDir>, age: Duration) -> Vec<AttemptId> {
    let mut stored: HashMap<&str, u64> = HashMap::new();
    dirs.sort_unstable_by_key(|dir| (dir.finished_at, dir.attempt));
    for dir in &dirs {
        let total = stored.entry(&dir.owner).or_default();
        *total = total.saturating_add(dir.bytes);
    }
    let mut order = Vec::new();
    for dir in dirs.iter().filter(|dir| has_elapsed(dir.finished_at, age)) {
        let total = stored.entry(&dir.owner).or_default();
        order.push((Reverse(*total), dir.finished_at, dir.attempt));
        *total = total.saturating_sub(dir.bytes);
    }
    order.sort_unstable();
    order.into_iter().map(|(_, _, attempt)| attempt).collect()
}

/// A directory frees little while a layer has links to its files, so such ones come last.
fn take_next(order: &mut VecDeque<AttemptId>, linked: &BTreeSet<String>) -> Option<AttemptId> {
    let unlinked = order
        .iter()
        .position(|attempt| !linked.contains(&name(*attempt)));
    order.remove(unlinked.unwrap_or(0))
}

/// Removes a directory. Returns true on success.
fn remove(dir: &Path) -> bool {
    match safepath::remove_all(dir) {
        Ok(()) => true,
        Err(error) => {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove a job directory");
            false
        }
    }
}

fn remove_meta(meta_path: &Path) -> io::Result<()> {
    match fs::remove_file(meta_path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Err(_) | Ok(()) => Ok(()),
    }
}

fn is_expired(dir: &Path, age: Duration) -> bool {
    finished_at(dir).is_some_and(|at| has_elapsed(at, age))
}

fn has_elapsed(at: SystemTime, age: Duration) -> bool {
    at.elapsed().is_ok_and(|elapsed| elapsed > age)
}

/// Returns when an attempt finished: the mtime of its directory, in which files are created only
/// until then. The directory belongs to root, so users cannot change its mtime to keep it forever.
fn finished_at(dir: &Path) -> Option<SystemTime> {
    dir.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_who_stores_the_most_loses_the_oldest_directories_first() {
        let hour = Duration::from_secs(3_600);
        // Job, owner, size, and hours since its end.
        let dirs = [
            (1, "alice", 1, 9),
            (2, "mallory", 50, 5),
            (3, "mallory", 40, 4),
            (4, "bob", 30, 6),
            (5, "bob", 15, 3),
            (6, "mallory", 10, 0),
        ];
        let dirs = dirs.map(|(job, owner, bytes, hours)| FinishedDir {
            finished_at: SystemTime::now() - hour * hours,
            attempt: JobId(job).task().attempt(1),
            owner: owner.into(),
            bytes,
        });
        let order = removal_order(dirs.into(), hour);
        let jobs: Vec<u64> = order.iter().map(|attempt| attempt.task.job.0).collect();
        assert_eq!(jobs, [2, 3, 4, 5, 1]);
    }

    #[test]
    fn directory_that_a_layer_links_to_goes_last() {
        let mut order = VecDeque::from([1, 2, 3].map(|job| JobId(job).task().attempt(1)));
        let linked = BTreeSet::from(["1-0-1".to_owned()]);
        let removed = std::iter::from_fn(|| take_next(&mut order, &linked));
        let jobs: Vec<u64> = removed.map(|attempt| attempt.task.job.0).collect();
        assert_eq!(jobs, [2, 3, 1]);
    }
}
