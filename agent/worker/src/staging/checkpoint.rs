//! Saves and restores the checkpoint of an attempt, as one tar archive on the heads or on a volume
//! (ADR 68). All functions block.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::SystemTime;

use checksum::Sha256;
use model::files::checkpoint::{
    Archive, CLEAN_FOLDER, Checkpoint, Handover, file_name, is_replaced, temporary_name,
};
use model::files::published::KeepOn;
use model::files::upload::Digest;
use model::limits::{PART_BYTES_MAX, UPLOAD_PARTS_MAX};
use model::{Bytes, FencingToken};
use safepath::limits::{COPY_BUFFER_BYTES, PAGE_MAX};
use safepath::{CopyOptions, Entry, Kind, PathError, Root};

use super::{Transfer, TransferError, about, describe};
use crate::files::uploaded::all_below;
use crate::uploads::UploadCache;

/// An archive has files that the job may have closed to others.
const ARCHIVE_MODE: u32 = 0o600;
/// The largest archive that the heads store.
const HEADS_BYTES_MAX: Bytes = Bytes(PART_BYTES_MAX as u64 * UPLOAD_PARTS_MAX as u64);

/// The folder of a task on a volume.
struct Folder<'a> {
    keep_on: &'a KeepOn,
    volume: Root,
    path: PathBuf,
}

/// Hashes and counts the archive that is read through it.
struct Measured<R> {
    reader: R,
    hash: Sha256,
    bytes: u64,
}

impl Transfer {
    /// Puts the checkpoints of the assignment in place, or fails. Returns the note for the user.
    pub(super) fn restore_checkpoint(
        &self,
        cache: Option<&Arc<UploadCache>>,
        options: &mut CopyOptions<'_>,
    ) -> Result<Option<String>, TransferError> {
        let Some(spec) = self.assignment.spec.checkpoint() else {
            return Ok(None);
        };
        let handover = self.handover()?;
        if let Some(current) = handover.current {
            let options = &mut CopyOptions {
                // After a power loss, the node saves what its disk has in place of this archive.
                is_durable: true,
                makes_holes: true,
                opens_to_group: false,
                temporary_name: options.temporary_name,
                reserve: &mut *options.reserve,
            };
            remove(&self.work()?, spec.path.as_ref())?;
            self.unpack_checkpoint(current, "", cache, options)?;
            if let Some(clean) = handover.clean {
                self.remove_clean_checkpoint()?;
                self.unpack_checkpoint(clean, CLEAN_FOLDER, cache, options)?;
            }
        }
        Ok(handover.note(&spec.path))
    }

    /// Removes the second checkpoint from the working directory, because it is no result.
    pub(crate) fn remove_clean_checkpoint(&self) -> Result<(), TransferError> {
        remove(&self.work()?, CLEAN_FOLDER.as_ref())
    }

    /// Stores a path of the working directory durably.
    pub(crate) fn save_checkpoint(
        &self,
        path: &str,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<Archive, TransferError> {
        let work = self.work()?;
        match work.metadata(path.as_ref()).map(|entry| entry.kind) {
            Ok(Kind::File | Kind::Directory) => {}
            Ok(Kind::Link | Kind::Other) => {
                return Err(
                    format!("{path:.100} is a link or a pipe; name a file or folder").into(),
                );
            }
            Err(PathError::Missing(_)) => return Err(format!("{path:.100} did not exist").into()),
            Err(error) => return Err(describe(error)),
        }
        let own_names = runtime::names_of_work_dir(&self.attempt_dir.work());
        let pack = |writer: &mut (dyn Write + Send)| work.pack(path.as_ref(), &own_names, writer);
        let saved = match self.assignment.spec.keep_on() {
            Some(_) => self.write_archive(&self.checkpoint_folder()?, pack),
            None => {
                self.check_size_for_heads(&work, path.as_ref())?;
                self.uploads(cache)?.send_checkpoint(&pack)
            }
        };
        saved.map_err(describe)
    }

    /// An archive has holes as zeros and each hard link as a file. So it can be far larger than the
    /// directory, which was measured.
    fn check_size_for_heads(&self, work: &Root, path: &Path) -> Result<(), TransferError> {
        let mut bytes = 0_u64;
        let mut add = |_: &Path, entry: &Entry| {
            if entry.kind == Kind::File {
                bytes = bytes.saturating_add(entry.size);
            }
            Ok(true)
        };
        let measured = work.metadata(path).and_then(|top| match top.kind {
            Kind::Directory => all_below(work, path, add),
            Kind::File | Kind::Link | Kind::Other => add(path, &top),
        });
        measured.map_err(describe)?;
        let excess = match self.assignment.spec.disk_limit {
            _ if bytes > HEADS_BYTES_MAX.0 => format!("the heads take at most {HEADS_BYTES_MAX}"),
            Some(limit) if bytes > limit.0 => format!("--disk-limit is {limit}"),
            Some(_) | None => return Ok(()),
        };
        let size = Bytes::mebi(bytes.div_ceil(1 << 20));
        Err(format!("with its holes it has {size}, but {excess}; use --keep-on").into())
    }

    /// Removes the archives of this and earlier attempts from the volume, except those that stay.
    pub(crate) fn remove_replaced_checkpoints(
        &self,
        staying: &[FencingToken],
    ) -> Result<(), TransferError> {
        let Folder { volume, path, .. } = self.checkpoint_folder()?;
        let folder = match volume.subtree(&path) {
            Err(PathError::Missing(_)) => return Ok(()),
            opened => opened.map_err(describe)?,
        };
        let own = self.assignment.fencing_token;
        for entry in folder
            .list("".as_ref(), None, PAGE_MAX)
            .map_err(describe)?
            .entries
        {
            if is_replaced(&entry.name.to_string_lossy(), own, staying) {
                remove(&folder, entry.name.as_ref())?;
            }
        }
        Ok(())
    }

    /// Removes the folder of the task from the volume.
    pub(crate) fn remove_all_checkpoints(&self) -> Result<(), TransferError> {
        let folder = self.checkpoint_folder()?;
        remove(&folder.volume, &folder.path)
    }

    fn unpack_checkpoint(
        &self,
        checkpoint: Checkpoint,
        to: &str,
        cache: Option<&Arc<UploadCache>>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), TransferError> {
        let work = self.work()?;
        let mut subject = format!(
            "cannot restore the checkpoint of {}",
            checkpoint.writer.attempt
        );
        let unpacked = if let Some(id) = checkpoint.upload() {
            let uploads = self.uploads(cache)?;
            let upload = uploads.describe(id).map_err(PathError::Reader);
            upload
                .and_then(|upload| work.unpack(uploads.read(&upload, false), to.as_ref(), options))
        } else {
            let folder = self.checkpoint_folder()?;
            subject += &format!(
                " from {}",
                self.handover()?.place(folder.keep_on, checkpoint.writer)
            );
            folder.unpack(checkpoint, &work, to.as_ref(), options)
        };
        unpacked.map_err(about(&subject))
    }

    /// Packs on another thread. An incomplete archive is never recorded, and so is removed later.
    fn write_archive(
        &self,
        folder: &Folder<'_>,
        pack: impl FnOnce(&mut (dyn Write + Send)) -> Result<(), PathError> + Send,
    ) -> Result<Archive, PathError> {
        let path = folder.path.join(file_name(self.assignment.fencing_token));
        let (reader, writer) = io::pipe().map_err(PathError::Reader)?;
        thread::scope(|scope| {
            let pack = || pack(&mut BufWriter::with_capacity(COPY_BUFFER_BYTES, writer));
            let packing = thread::Builder::new()
                .spawn_scoped(scope, pack)
                .map_err(PathError::Reader)?;
            let mut content = Measured::new(reader);
            let attributes = (ARCHIVE_MODE, SystemTime::now());
            self.durably(|options| {
                let options = &mut CopyOptions {
                    temporary_name: &temporary_name(self.assignment.fencing_token),
                    reserve: options.reserve,
                    ..*options
                };
                folder
                    .volume
                    .create_file(&path, &mut content, attributes, options)
            })?;
            packing
                .join()
                .unwrap_or_else(|panic| resume_unwind(panic))?;
            Ok(content.finish())
        })
    }

    fn handover(&self) -> Result<&Handover, &'static str> {
        self.assignment
            .handover()
            .ok_or("the assignment says nothing about the checkpoint")
    }

    fn checkpoint_folder(&self) -> Result<Folder<'_>, TransferError> {
        let keep_on = self.assignment.spec.keep_on();
        let keep_on = keep_on.ok_or("the checkpoint is on a volume that the job does not name")?;
        Ok(Folder {
            keep_on,
            volume: self.volume(&keep_on.volume, true)?,
            path: Path::new(&keep_on.folder).join(&self.handover()?.folder),
        })
    }
}

impl Folder<'_> {
    fn unpack(
        &self,
        checkpoint: Checkpoint,
        work: &Root,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let name = file_name(checkpoint.writer.fencing_token);
        let file = self
            .volume
            .subtree(&self.path)?
            .open_file(name.as_ref())?
            .file;
        let mut content = Measured::new(BufReader::with_capacity(COPY_BUFFER_BYTES, file));
        work.unpack(&mut content, to, options)?;
        if content.finish() != checkpoint.archive {
            return Err(PathError::Reader(io::Error::other("the file was changed")));
        }
        Ok(())
    }
}

impl<R> Measured<R> {
    fn new(reader: R) -> Measured<R> {
        Measured {
            reader,
            hash: Sha256::default(),
            bytes: 0,
        }
    }

    fn finish(self) -> Archive {
        Archive {
            digest: Digest(self.hash.finalize()),
            bytes: self.bytes,
            is_on_volume: true,
        }
    }
}

impl<R: Read> Read for Measured<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.hash.update(&buffer[..count]);
        self.bytes += count as u64;
        Ok(count)
    }
}

fn remove(root: &Root, path: &Path) -> Result<(), TransferError> {
    match root.remove(path) {
        Err(PathError::Missing(_)) => Ok(()),
        removed => removed.map_err(about("checkpoint")),
    }
}
