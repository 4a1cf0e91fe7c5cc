//! Writes the files of one output to its volume or its server. All functions block.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use model::files::staging::{Location, Output};
use safepath::{CopyOptions, Kind, PathError, Root, as_user, overlap};
use transport::message::SecretFile;

use crate::staging::http::{Http, Target, parse_url};
use crate::staging::matches::join;
use crate::staging::s3::Bucket;
use crate::staging::{Transfer, TransferError, describe};

/// What a folder counts against the limit of outputs.
const FOLDER_BYTES: u64 = 4 << 10;
const EXISTS: &str = "its destination exists";

/// Where one output goes. A *target* is a path below that.
pub(super) struct Destination<'a> {
    pub(super) transfer: &'a Transfer,
    pub(super) secrets: &'a [SecretFile],
    pub(super) output: &'a Output,
    /// False if existing files must stay.
    pub(super) replaces: bool,
    /// The bytes that all outputs have copied.
    pub(super) total: &'a Mutex<u64>,
}

/// What has become of a file.
pub(super) enum Delivery {
    Copied,
    /// It could have replaced another, for this reason.
    Withheld(String),
}

type Delivered = Result<Delivery, TransferError>;

impl Destination<'_> {
    /// Returns true if it has created one. A server needs none.
    pub(super) fn create_folder(&self, target: &Path, mode: u32) -> Result<bool, TransferError> {
        let Some((volume, top)) = self.volume()? else {
            return Ok(false);
        };
        let path = join(&top, target);
        let created = self.durably(0, |options| {
            self.count(FOLDER_BYTES).map_err(PathError::Reader)?;
            match volume.create_directory(&path, mode, options) {
                Ok(()) => Ok(true),
                Err(error) => match volume.metadata(&path) {
                    Ok(found) if found.kind == Kind::Directory => Ok(false),
                    // That names what is in the way.
                    Ok(_) => volume.subtree(&path).map(|_| false),
                    Err(_) => Err(error),
                },
            }
        });
        created.map_err(describe)
    }

    pub(super) fn set_folder_time(
        &self,
        target: &Path,
        modified: SystemTime,
    ) -> Result<(), TransferError> {
        if let Some((volume, top)) = self.volume()? {
            volume.set_directory_time(&join(&top, target), modified);
        }
        Ok(())
    }

    /// Copies files and links of the job directory to their targets. Returns their results in
    /// order; those after an error may be missing.
    pub(super) fn deliver(
        &self,
        http: &mut Http<'_>,
        job: &Root,
        files: &[(&Path, PathBuf)],
    ) -> Result<Vec<Delivered>, TransferError> {
        if let Some((volume, top)) = self.volume()? {
            let copy = |thread, (from, target): &(&Path, PathBuf)| {
                self.copy(thread, job, from, &volume, &join(&top, target))
            };
            return as_user(job.ids(), || overlap(files, copy)).map_err(describe);
        }
        let mut results = Vec::new();
        for (from, target) in files {
            results.push(self.upload(http, job, from, target));
            if results.last().is_some_and(Result::is_err) {
                break;
            }
        }
        Ok(results)
    }

    fn copy(&self, thread: usize, job: &Root, from: &Path, volume: &Root, to: &Path) -> Delivered {
        // Saves the copy. The rename checks again.
        if !self.replaces && volume.metadata(to).is_ok() {
            return Ok(Delivery::Withheld(EXISTS.into()));
        }
        let copied = self.durably(thread, |options| {
            volume.copy_entry(job, from, to, self.replaces, options)
        });
        if copied.map_err(describe)? {
            Ok(Delivery::Copied)
        } else {
            Ok(Delivery::Withheld(EXISTS.into()))
        }
    }

    fn upload(&self, http: &mut Http<'_>, job: &Root, from: &Path, target: &Path) -> Delivered {
        let opened = job.open_file(from).map_err(describe)?;
        let file = Arc::new(opened.file);
        let length = opened.length;
        self.count(length).map_err(|error| error.to_string())?;
        let target = target.to_str().ok_or("the name of a file is not UTF-8")?;
        let location = self.output.location()?;
        if let Location::S3(object) = location {
            let is_joined = target.is_empty() || location.is_directory();
            let key = [object.key, target].join(if is_joined { "" } else { "/" });
            let bucket = Bucket::of(object, self.secrets)?;
            if let Some(reason) = self.reason_to_withhold(http, &|| bucket.download_url(&key)) {
                return Ok(Delivery::Withheld(reason));
            }
            bucket.upload(http, &key, (&file, length))?;
            return Ok(Delivery::Copied);
        }
        // The URL parser drops tabs and line breaks, which can turn a name into `..`.
        if target.contains(['\t', '\n', '\r']) {
            return Err("the name of a file contains a tab or a line break".into());
        }
        let mut url = parse_url(&self.output.destination)?;
        if !target.is_empty()
            && let Ok(mut segments) = url.path_segments_mut()
        {
            segments.pop_if_empty().extend(target.split('/'));
        }
        if let Some(reason) = self.reason_to_withhold(http, &|| url.clone()) {
            return Ok(Delivery::Withheld(reason));
        }
        http.put(&|| url.clone(), &file, 0..length)?;
        Ok(Delivery::Copied)
    }

    /// Asks first, because many servers ignore the conditions of a PUT.
    fn reason_to_withhold(&self, http: &mut Http<'_>, url: Target<'_>) -> Option<String> {
        if self.replaces {
            return None;
        }
        match http.get_once(url, None) {
            Ok(_) => Some(EXISTS.into()),
            Err(failure) if failure.is_missing => None,
            Err(failure) => Some(format!("its destination may exist ({})", failure.message)),
        }
    }

    /// The volume and the path in it; `None` for a server.
    fn volume(&self) -> Result<Option<(Root, PathBuf)>, TransferError> {
        let location = self.output.location()?;
        let Some(name) = location.volume() else {
            return Ok(None);
        };
        let volume = self.transfer.volume(name, true)?;
        Ok(Some((volume, location.path().into())))
    }

    fn durably<T>(&self, thread: usize, copy: impl FnOnce(&mut CopyOptions<'_>) -> T) -> T {
        copy(&mut CopyOptions {
            makes_holes: false,
            opens_to_group: true,
            temporary_name: &format!("{}-{thread}", self.transfer.temporary_name()),
            is_durable: true,
            reserve: &mut |bytes| self.count(bytes),
        })
    }

    fn count(&self, bytes: u64) -> std::io::Result<()> {
        let mut total = self.total.lock().unwrap_or_else(PoisonError::into_inner);
        self.transfer.count(&mut total, bytes)
    }
}
