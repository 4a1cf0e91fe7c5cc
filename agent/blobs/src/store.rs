//! Blobs on disk: a directory for each user, with a file for each blob.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use checksum::Sha256;
use model::files::upload::{Blob, Digest};
use model::users::UserName;

/// The stored blobs of each user, with the time of their last use.
type Index = HashMap<UserName, HashMap<Blob, Instant>>;

/// The blobs of one node. All methods but [`Store::has`] block.
pub struct Store {
    dir: PathBuf,
    min_free: u64,
    is_durable: bool,
    /// Locked while a file is removed.
    index: Mutex<Index>,
}

/// The blob with this content.
pub fn blob_of(content: &[u8]) -> Blob {
    Blob {
        digest: Digest(Sha256::digest(content)),
        size: u32::try_from(content.len()).unwrap_or(u32::MAX),
    }
}

impl Store {
    /// Opens a store that leaves `min_free` bytes of its disk free. Removes unfinished files.
    ///
    /// # Errors
    /// If the directory exists and cannot be read.
    pub fn open(dir: PathBuf, min_free: u64) -> io::Result<Store> {
        let mut index = Index::new();
        let users = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            users => Some(users?),
        };
        for entry in users.into_iter().flatten() {
            let user_dir = entry?.path();
            let Some(user) = parse_user(&user_dir) else {
                continue;
            };
            let blobs = index.entry(user).or_default();
            for file in fs::read_dir(user_dir)? {
                let path = file?.path();
                match parse_blob(&path) {
                    Some(blob) => drop(blobs.insert(blob, Instant::now())),
                    None => fs::remove_file(path)?,
                }
            }
        }
        Ok(Store {
            dir,
            min_free,
            is_durable: true,
            index: Mutex::new(index),
        })
    }

    /// Makes it a cache, whose files are not synced.
    #[must_use]
    pub fn into_cache(self) -> Store {
        Store {
            is_durable: false,
            ..self
        }
    }

    /// True if the blob is stored.
    pub fn has(&self, user: &UserName, blob: Blob) -> bool {
        self.index()
            .get(user)
            .is_some_and(|blobs| blobs.contains_key(&blob))
    }

    /// The bytes that it leaves free on its disk.
    pub fn min_free(&self) -> u64 {
        self.min_free
    }

    /// True if the disk has less free space than the store must leave.
    pub fn is_full(&self) -> bool {
        !self.has_room(0)
    }

    /// True if the disk has these bytes free beyond what the store must leave.
    pub fn has_room(&self, bytes: u64) -> bool {
        // The directory is created with the first blob.
        let mut disks = self.dir.ancestors().flat_map(nix::sys::statvfs::statvfs);
        disks.next().is_none_or(|disk| {
            disk.blocks_available().saturating_mul(disk.fragment_size())
                >= self.min_free.saturating_add(bytes)
        })
    }

    /// Like [`Store::has`], but looks at the disk: it notices a file that others have removed, and
    /// an intact one that they have put back or that can be read again.
    pub fn find(&self, user: &UserName, blob: Blob) -> bool {
        let path = self.path(user, blob);
        if self.has(user, blob) {
            let mut index = self.index();
            let is_gone = fs::exists(&path).is_ok_and(|exists| !exists);
            if is_gone && let Some(blobs) = index.get_mut(user) {
                blobs.remove(&blob);
            }
            return !is_gone;
        }
        let is_intact = fs::read(&path).is_ok_and(|content| blob_of(&content) == blob);
        is_intact
            && File::open(path).and_then(|file| file.sync_data()).is_ok()
            && self.add(user, blob).is_ok()
    }

    /// Reads and verifies a blob. A damaged one is removed, so that it is fetched again.
    pub fn read(&self, user: &UserName, blob: Blob) -> Option<Bytes> {
        *self.index().get_mut(user)?.get_mut(&blob)? = Instant::now();
        let path = self.path(user, blob);
        match fs::read(&path) {
            Ok(content) if blob_of(&content) == blob => return Some(content.into()),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "cannot read a blob");
                // The file stays until a new copy replaces it: the error may not last.
                self.index().get_mut(user)?.remove(&blob);
            }
            Ok(_) | Err(_) => {
                tracing::warn!(path = %path.display(), "a blob is damaged");
                self.remove(&mut self.index(), user, blob);
            }
        }
        None
    }

    /// Stores a blob. The caller has verified its content.
    ///
    /// # Errors
    /// [`ErrorKind::StorageFull`], or another error of the disk.
    pub fn write(&self, user: &UserName, blob: Blob, content: &[u8]) -> io::Result<()> {
        if self.has(user, blob) {
            return Ok(());
        }
        let dir = self.user_dir(user);
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        if self.is_full() {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut file = tempfile::NamedTempFile::new_in(&dir)?;
        file.write_all(content)?;
        if self.is_durable {
            file.as_file().sync_data()?;
        }
        file.persist(self.path(user, blob))?;
        self.add(user, blob)
    }

    /// Makes the name of a complete file durable, and adds it to the index.
    fn add(&self, user: &UserName, blob: Blob) -> io::Result<()> {
        let path = self.path(user, blob);
        if self.is_durable {
            // The directories of the user and of the store may be new too.
            let is_first = self.index().get(user).is_none_or(HashMap::is_empty);
            for parent in path.ancestors().skip(1).take(if is_first { 3 } else { 1 }) {
                File::open(parent)?.sync_all()?;
            }
        }
        let mut index = self.index();
        // Another thread may have written and removed the same blob meanwhile.
        fs::metadata(path)?;
        index
            .entry(user.clone())
            .or_default()
            .insert(blob, Instant::now());
        Ok(())
    }

    /// Removes the blobs that `keep` rejects, given the time since their last use. [`Store::has`]
    /// cannot report a blob between the decision and the removal.
    pub fn retain(&self, keep: impl Fn(&UserName, Blob, Duration) -> bool) {
        let users = Vec::from_iter(self.index().keys().cloned());
        for user in users {
            let blobs = self.index().get(&user).cloned().unwrap_or_default();
            for (blob, used_at) in blobs {
                let mut index = self.index();
                if !keep(&user, blob, used_at.elapsed()) {
                    self.remove(&mut index, &user, blob);
                }
            }
        }
    }

    /// Moves all blobs into the directory of a store that is not open.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn move_to(self, dir: PathBuf) -> io::Result<()> {
        let target = Store::open(dir, 0)?;
        let index = self.index().clone();
        for (user, blobs) in index {
            for blob in blobs.into_keys() {
                if target.read(&user, blob).is_none()
                    && let Some(content) = self.read(&user, blob)
                {
                    target.write(&user, blob, &content)?;
                }
                self.remove(&mut self.index(), &user, blob);
            }
        }
        Ok(())
    }

    fn remove(&self, index: &mut Index, user: &UserName, blob: Blob) {
        if let Some(blobs) = index.get_mut(user) {
            blobs.remove(&blob);
        }
        // A file that remains is found again at the next start.
        let _ = fs::remove_file(self.path(user, blob));
    }

    fn user_dir(&self, user: &UserName) -> PathBuf {
        self.dir.join(format!("user-{}", user.0.replace('/', "")))
    }

    fn path(&self, user: &UserName, blob: Blob) -> PathBuf {
        self.user_dir(user)
            .join(format!("{}-{}", blob.digest.hex(), blob.size))
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse_user(dir: &Path) -> Option<UserName> {
    Some(dir.file_name()?.to_str()?.strip_prefix("user-")?.into())
}

fn parse_blob(file: &Path) -> Option<Blob> {
    let (digest, size) = file.file_name()?.to_str()?.split_once('-')?;
    Some(Blob {
        digest: Digest::from_hex(digest)?,
        size: size.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blob_is_private_survives_a_restart_and_is_dropped_when_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Store::open(dir.path().join("blobs"), 0).unwrap();
        let ada = UserName::from("ada");
        let blob = blob_of(b"reads");
        open().write(&ada, blob, b"reads").unwrap();

        let store = open();
        assert_eq!(store.read(&ada, blob).unwrap(), "reads");
        assert_eq!(store.read(&"bob".into(), blob), None);
        fs::write(store.path(&ada, blob), "readz").unwrap();
        assert_eq!(store.read(&ada, blob), None);
        assert!(!store.has(&ada, blob));
    }

    #[test]
    fn removed_file_is_noticed_and_only_an_intact_copy_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path().join("blobs"), 0).unwrap();
        let ada = UserName::from("ada");
        let blob = blob_of(b"reads");
        store.write(&ada, blob, b"reads").unwrap();

        fs::remove_file(store.path(&ada, blob)).unwrap();
        assert!(!store.find(&ada, blob) && !store.has(&ada, blob));
        fs::write(store.path(&ada, blob), "rea").unwrap();
        assert!(!store.find(&ada, blob));
        fs::write(store.path(&ada, blob), "reads").unwrap();
        assert!(store.find(&ada, blob) && store.has(&ada, blob));
    }

    #[test]
    fn reserve_of_the_disk_stays_free() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path().join("blobs"), u64::MAX).unwrap();
        assert!(store.is_full());
        let error = store.write(&"ada".into(), blob_of(b"x"), b"x").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }
}
