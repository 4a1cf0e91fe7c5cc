//! The files of the image cache: one for each manifest or blob, within a limit of bytes.
//!
//! The first reader of a file starts its download, and all readers follow the file as it grows. A
//! download ends when its last reader does. Every reader verifies the digest and removes a file
//! that fails: that covers registries, disks and crashes alike.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use bytes::Bytes;
use checksum::Sha256;
use futures_util::{Stream, TryStreamExt};
use nix::sys::statvfs::statvfs;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use transport::limits::IMAGE_FRAME_MAX;
use transport::message::{Descriptor, Digest, ImageError};

/// Maximum number of files.
const FILES_MAX: usize = 20_000;
/// Threads that work for the cache at the same time, besides those that write downloads.
const THREADS_MAX: usize = 4;
/// A download is synced after this many bytes, so that a sync of the Raft log waits for few.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
/// Prefix of the files. Others in the directory are left alone.
const FILE_PREFIX: &str = "blob-";

/// Bytes of a file that are written, or why its download has failed.
type Progress = watch::Sender<Result<u64, ImageError>>;

/// The files of the cache.
pub(super) struct Store {
    dir: PathBuf,
    capacity: u64,
    min_free: u64,
    threads: Arc<Semaphore>,
    /// By file name. Locked only on blocking threads: it is held while files are removed.
    entries: Mutex<HashMap<String, Entry>>,
}

struct Entry {
    size: u64,
    used: SystemTime,
    /// Each reader has a receiver.
    progress: Progress,
}

/// Reads one file from its beginning.
pub(super) struct Reader {
    store: Arc<Store>,
    name: String,
    digest: Digest,
    size: u64,
    progress: watch::Receiver<Result<u64, ImageError>>,
    /// True if the download uses the repository and the credentials of this reader.
    is_downloader: bool,
    position: u64,
    /// `None` while a thread reads, after an error and at the end.
    file: Option<(File, Sha256)>,
}

impl Store {
    /// Finds the files of earlier runs. `capacity`: their maximum bytes. `min_free`: bytes to leave
    /// free on the disk. Blocks.
    pub(super) fn open(dir: PathBuf, capacity: u64, min_free: u64) -> io::Result<Arc<Store>> {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let mut entries = HashMap::new();
        for file in fs::read_dir(&dir)? {
            let file = file?;
            let name = file.file_name().to_string_lossy().into_owned();
            if name.starts_with(FILE_PREFIX) {
                let metadata = file.metadata()?;
                let entry = Entry {
                    size: metadata.len(),
                    used: metadata.modified()?,
                    progress: Progress::new(Ok(metadata.len())),
                };
                entries.insert(name, entry);
            }
        }
        Ok(Arc::new(Store {
            dir,
            capacity,
            min_free,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            entries: Mutex::new(entries),
        }))
    }

    /// Opens a manifest or blob. Polls `download` only if there is no file for it.
    ///
    /// Registries share no files: one could claim to have the private layer of another.
    pub(super) async fn read(
        self: &Arc<Self>,
        registry: &str,
        descriptor: &Descriptor,
        download: impl Stream<Item = Result<Bytes, ImageError>> + Send + 'static,
    ) -> Result<Reader, ImageError> {
        let (digest, size) = (descriptor.digest, descriptor.size);
        if size > self.capacity {
            return Err(ImageError::TooLarge(model::Bytes(size)));
        }
        let name = format!("{FILE_PREFIX}{}-{registry}", digest.hex());
        let store = self.clone();
        let open = move || {
            let mut entries = store.entries();
            let path = store.dir.join(&name);
            let known = entries.get_mut(&name).filter(|entry| entry.size == size);
            let (file, progress, is_downloader) =
                match known.map(|entry| (File::open(&path), entry)) {
                    Some((Ok(file), entry)) => {
                        entry.used = SystemTime::now();
                        (file, entry.progress.subscribe(), false)
                    }
                    Some((Err(_), _)) | None => {
                        let (file, progress) = store.create(&mut entries, &name, size)?;
                        let receiver = progress.subscribe();
                        let fill = store
                            .clone()
                            .fill(name.clone(), file, size, progress, download);
                        tokio::spawn(fill);
                        (File::open(&path)?, receiver, true)
                    }
                };
            drop(entries);
            Ok(Reader {
                store,
                name,
                digest,
                size,
                progress,
                is_downloader,
                position: 0,
                file: Some((file, Sha256::default())),
            })
        };
        self.blocking(open).await.map_err(|error| storage(&error))
    }

    /// Creates an empty file, after it has removed the least recently used ones to make room.
    fn create(
        &self,
        entries: &mut HashMap<String, Entry>,
        name: &str,
        size: u64,
    ) -> io::Result<(File, Progress)> {
        self.remove(entries, name)?;
        let (mut stored, mut unwritten, mut unused) = (size, size, Vec::new());
        for (name, entry) in entries.iter() {
            let written = entry.progress.borrow().unwrap_or(entry.size);
            stored = stored.saturating_add(entry.size);
            unwritten = unwritten.saturating_add(entry.size - written);
            if entry.progress.receiver_count() == 0 {
                unused.push((entry.used, name.clone(), written));
            }
        }
        let disk = statvfs(&self.dir)?;
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        let missing = unwritten.saturating_add(self.min_free).saturating_sub(free);
        let mut excess = missing.max(stored.saturating_sub(self.capacity));
        let removable: u64 = unused.iter().map(|(_, _, written)| written).sum();
        if excess > removable || entries.len() - unused.len() >= FILES_MAX {
            return Err(io::Error::other(format!(
                "no room for {size} bytes: free disk space, or raise image_cache.size_mib"
            )));
        }
        unused.sort_unstable();
        for (_, name, written) in unused {
            if excess == 0 && entries.len() < FILES_MAX {
                break;
            }
            self.remove(entries, &name)?;
            excess = excess.saturating_sub(written);
        }
        let file = File::create_new(self.dir.join(name))?;
        let progress = Progress::new(Ok(0));
        let entry = Entry {
            size,
            used: SystemTime::now(),
            progress: progress.clone(),
        };
        entries.insert(name.to_owned(), entry);
        Ok((file, progress))
    }

    /// Writes a download to its file, until it is complete or has no reader.
    async fn fill(
        self: Arc<Self>,
        name: String,
        file: File,
        size: u64,
        progress: Progress,
        download: impl Stream<Item = Result<Bytes, ImageError>>,
    ) {
        let result = tokio::select! {
            biased;
            result = write(file, size, &progress, download) => result,
            // A reader that arrives in this moment sees the error, and its pull is retried.
            () = progress.closed() => Err(ImageError::Storage),
        };
        if let Err(error) = result {
            self.discard(name, progress.subscribe()).await;
            progress.send_modify(|progress| *progress = Err(error));
        }
    }

    /// Removes the file that has this progress, unless a new download has replaced it.
    async fn discard(
        self: &Arc<Self>,
        name: String,
        progress: watch::Receiver<Result<u64, ImageError>>,
    ) {
        let store = self.clone();
        let removed = self.blocking(move || {
            let mut entries = store.entries();
            match entries.get(&name) {
                Some(entry) if entry.progress.subscribe().same_channel(&progress) => {
                    store.remove(&mut entries, &name)
                }
                Some(_) | None => Ok(()),
            }
        });
        if let Err(error) = removed.await {
            storage(&error);
        }
    }

    fn remove(&self, entries: &mut HashMap<String, Entry>, name: &str) -> io::Result<()> {
        entries.remove(name);
        match fs::remove_file(self.dir.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Err(_) | Ok(()) => Ok(()),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.threads.clone().acquire_owned().await;
        // The thread continues if this future is dropped.
        let work = move || {
            let _permit = permit;
            work()
        };
        spawn_blocking(work).await?
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn write(
    file: File,
    size: u64,
    progress: &Progress,
    download: impl Stream<Item = Result<Bytes, ImageError>>,
) -> Result<(), ImageError> {
    let (mut file, mut download) = (tokio::fs::File::from_std(file), pin!(download));
    let (mut written, mut synced) = (0, 0);
    while written < size {
        let chunk = download
            .try_next()
            .await?
            .ok_or(ImageError::InvalidResponse)?;
        written += chunk.len() as u64;
        if written > size {
            return Err(ImageError::InvalidResponse);
        }
        let stored = async {
            file.write_all(&chunk).await?;
            file.flush().await?;
            if written - synced >= UNSYNCED_BYTES_MAX {
                synced = written;
                file.sync_data().await?;
            }
            io::Result::Ok(())
        };
        stored.await.map_err(|error| storage(&error))?;
        progress.send_modify(|progress| *progress = Ok(written));
    }
    Ok(())
}

impl Reader {
    /// Returns the next bytes, at most [`IMAGE_FRAME_MAX`]; `None` at the end.
    ///
    /// Content with a wrong digest is returned completely, for the engine to reject it. With the
    /// containerd image store, it would keep an incomplete layer and resume it in every later pull.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, ImageError> {
        let position = self.position;
        if position == self.size {
            return Ok(None);
        }
        let is_ready = |progress: &Result<u64, ImageError>| *progress != Ok(position);
        let progress = self.progress.wait_for(is_ready).await.map(|ready| *ready);
        let available = match progress.unwrap_or(Err(ImageError::Storage)) {
            Err(ImageError::Denied | ImageError::NotFound) if !self.is_downloader => {
                return Err(ImageError::Interrupted);
            }
            written => written? - position,
        };
        let length = usize::try_from(available)
            .map_or(IMAGE_FRAME_MAX, |available| available.min(IMAGE_FRAME_MAX));
        let (mut file, mut hash) = self.file.take().ok_or(ImageError::Storage)?;
        let read = self.store.blocking(move || {
            let mut chunk = vec![0; length];
            file.read_exact(&mut chunk)?;
            hash.update(&chunk);
            Ok((file, hash, chunk))
        });
        self.position += length as u64;
        let (file, hash, chunk) = match read.await {
            Ok(read) => read,
            Err(error) => {
                self.discard().await;
                return Err(storage(&error));
            }
        };
        if self.position < self.size {
            self.file = Some((file, hash));
        } else if Digest(hash.finalize()) != self.digest {
            tracing::warn!(file = self.name, "cached content does not match its digest");
            self.discard().await;
        }
        Ok(Some(chunk))
    }

    async fn discard(&self) {
        let (name, progress) = (self.name.clone(), self.progress.clone());
        self.store.discard(name, progress).await;
    }
}

/// Logs an error of the cache's disk.
fn storage(error: &io::Error) -> ImageError {
    tracing::warn!(%error, "the image cache cannot store a layer");
    ImageError::Storage
}

#[cfg(test)]
mod tests;
