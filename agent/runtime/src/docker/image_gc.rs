//! Image garbage collection: while the engine's disk is nearly full, removes the images that have
//! not been used for the longest time.
//!
//! Only images that this agent has pulled are removed, and none that a container uses. A file for
//! each of them holds its name; the file's modification time is the image's last use. An image
//! whose tag a pull has moved to a newer one is recorded by its id.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use agent_core::runtime_error::RuntimeError;
use model::jobs::image::normalize;
use nix::sys::statvfs::statvfs;
use sha2::{Digest, Sha256};

use super::config::ImageGc;
use super::engine::Engine;

/// An image that was used more recently stays: its container may not have been created yet.
const UNUSED_MIN: Duration = Duration::from_secs(600);

/// The images that this agent has pulled.
pub(super) struct PulledImages {
    dir: PathBuf,
}

impl PulledImages {
    pub(super) fn new(dir: PathBuf) -> PulledImages {
        PulledImages { dir }
    }

    /// Records an image that was pulled just now.
    pub(super) fn add(&self, reference: &str) -> Result<(), RuntimeError> {
        let result =
            fs::create_dir_all(&self.dir).and_then(|()| fs::write(self.path(reference), reference));
        result.map_err(|source| self.error(source))
    }

    /// Records the result of a pull. `previous`: the id of the image that had this reference
    /// before, and may have lost it.
    pub(super) fn record_pull(
        &self,
        reference: &str,
        previous: Option<&str>,
    ) -> Result<(), RuntimeError> {
        match previous {
            None => self.add(reference),
            Some(id) if self.is_recorded(reference) => self.add(id),
            // Others have pulled it.
            Some(_) => Ok(()),
        }
    }

    /// Records that a job uses an image. Has no effect on images that others have pulled.
    pub(super) fn mark_used(&self, reference: &str) -> Result<(), RuntimeError> {
        let file = File::options().write(true).open(self.path(reference));
        match file.and_then(|file| file.set_modified(SystemTime::now())) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error(error)),
            Err(_) | Ok(()) => Ok(()),
        }
    }

    /// Removes unused images while the engine's disk, which contains `engine_dir`, is too full.
    /// Returns how many.
    pub(super) async fn collect(
        &self,
        engine: &Engine,
        engine_dir: &Path,
        thresholds: ImageGc,
    ) -> Result<usize, RuntimeError> {
        let is_above = |percent| used_percent(engine_dir) > percent;
        if !is_above(thresholds.high_percent) {
            return Ok(0);
        }
        let mut removed = 0;
        for (_, reference) in self.unused().map_err(|source| self.error(source))? {
            if !is_above(thresholds.low_percent) {
                break;
            }
            // A reference contains its registry; an id has no slash.
            let is_removed = if reference.contains('/') {
                engine.remove_image(&reference).await?
            } else {
                self.remove_untagged(engine, &reference).await?
            };
            if is_removed {
                self.remove(&reference)?;
                removed += 1;
            }
        }
        Ok(removed)
    }

    /// Removes an image that has lost its tag. Returns `false` if it has another tag or a digest
    /// with a record of its own, or if a container uses it.
    async fn remove_untagged(&self, engine: &Engine, id: &str) -> Result<bool, RuntimeError> {
        let Some(image) = engine.image(id).await? else {
            return Ok(true);
        };
        let is_kept = |name: &String| !name.contains('@') || self.is_recorded(&normalize(name));
        if image.names.iter().any(is_kept) {
            return Ok(false);
        }
        // The engine refuses to remove an image by its id that has digests of several repositories.
        for digest in &image.names {
            if !engine.remove_image(digest).await? {
                return Ok(false);
            }
        }
        engine.remove_image(id).await
    }

    /// Images without a use since [`UNUSED_MIN`], the longest unused first.
    fn unused(&self) -> io::Result<Vec<(SystemTime, String)>> {
        let files = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files?,
        };
        let mut unused = Vec::new();
        for file in files {
            let file = file?;
            let used = file.metadata()?.modified()?;
            if used.elapsed().is_ok_and(|unused| unused >= UNUSED_MIN) {
                unused.push((used, fs::read_to_string(file.path())?));
            }
        }
        unused.sort_unstable();
        Ok(unused)
    }

    pub(super) fn is_recorded(&self, reference: &str) -> bool {
        self.path(reference).exists()
    }

    /// Removes the record of a reference that the engine no longer has.
    pub(super) fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        match fs::remove_file(self.path(reference)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error(error)),
            Err(_) | Ok(()) => Ok(()),
        }
    }

    fn path(&self, reference: &str) -> PathBuf {
        let digest = Sha256::digest(reference.as_bytes());
        self.dir.join(hex::encode(digest))
    }

    fn error(&self, source: io::Error) -> RuntimeError {
        RuntimeError::Io {
            path: self.dir.clone(),
            source,
        }
    }
}

/// Used space of a directory's disk, as `df` computes it; 0 if the directory is not on this host.
fn used_percent(dir: &Path) -> u8 {
    let Ok(stat) = statvfs(dir) else {
        return 0;
    };
    let used = stat.blocks().saturating_sub(stat.blocks_free());
    let total = used + stat.blocks_available();
    let percent = (used * 100).div_ceil(total.max(1));
    u8::try_from(percent).unwrap_or(100)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn unused_images_are_listed_by_last_use() {
        let dir = tempfile::tempdir().unwrap();
        let images = PulledImages::new(dir.path().join("images"));
        assert_eq!(images.unused().unwrap(), []);
        images.mark_used("docker.io/library/not-ours:1").unwrap();
        for (name, hours) in [("a:1", 1), ("b:1", 3), ("c:1", 2), ("d:1", 4), ("e:1", 0)] {
            images.add(name).unwrap();
            let file = File::options().write(true).open(images.path(name)).unwrap();
            let used = SystemTime::now() - Duration::from_secs(hours * 3_600);
            file.set_modified(used).unwrap();
        }
        images.mark_used("d:1").unwrap();
        images.remove("c:1").unwrap();
        let unused = images.unused().unwrap();
        let names: Vec<&str> = unused.iter().map(|(_, name)| name.as_str()).collect();
        assert_eq!(names, ["b:1", "a:1"]);
    }

    #[test]
    fn image_that_loses_its_tag_stays_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let images = PulledImages::new(dir.path().join("images"));
        images.record_pull("others:1", Some("sha256:1")).unwrap();
        assert!(!images.is_recorded("others:1") && !images.is_recorded("sha256:1"));
        images.record_pull("a:1", None).unwrap();
        images.record_pull("a:1", Some("sha256:2")).unwrap();
        assert!(images.is_recorded("a:1") && images.is_recorded("sha256:2"));
    }
}
