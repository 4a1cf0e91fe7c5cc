//! Compares a folder with the checksums of its destination in a volume.
//!
//! The destination may have far more than the folder, so the read skips ahead over other files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use api_types::files::record::{FileRecord, FileRecordKind, VolumeFilesQuery};
use checksum::SizeAndTime;
use notation::result_paths::unescape;

use super::{Resumptions, VolumeCopy};
use crate::checksums::read_if_equal;
use crate::client::records::RecordStream;
use crate::error::{CliError, ErrorKind};
use crate::limits::RESUMABLE_BYTES_MIN;
use crate::output::progress::Progress;
use crate::receipt::escape;
use crate::upload::folder::File;
use crate::upload::resumption::{Resumption, Version, partial_path};

/// Reading more bytes of other files takes longer than a new request.
const UNWANTED_BYTES_MAX: u64 = 8 << 20;
/// What each record of another file counts, besides its bytes.
const RECORD_BYTES: u64 = 8 << 10;

/// A path of the volume that may have the bytes of a local file.
struct Candidate<'a> {
    name: &'a Path,
    file: &'a File,
    is_partial: bool,
    /// That of its first section.
    version: Option<Version>,
    equal_bytes: u64,
}

impl VolumeCopy<'_> {
    /// Finds what the volume has. Files that an earlier round has found are not read again.
    pub(super) async fn compare(&self, earlier: &Resumptions) -> Result<Resumptions, CliError> {
        let top = unescape(self.query.path.as_deref().unwrap_or_default());
        let mut resumptions = Resumptions::new();
        let mut candidates = BTreeMap::new();
        for (name, file) in self.folder.files() {
            if earlier.get(name) == Some(&Resumption::Skip) {
                resumptions.insert(name.into(), Resumption::Skip);
                continue;
            }
            let whole = Candidate {
                name,
                file,
                is_partial: false,
                version: None,
                equal_bytes: 0,
            };
            if file.size >= RESUMABLE_BYTES_MIN {
                let partial = Candidate {
                    is_partial: true,
                    ..whole
                };
                candidates.insert(top.join(partial_path(name, file)), partial);
                resumptions.insert(name.into(), Resumption::Begin);
            }
            candidates.insert(top.join(name), whole);
        }
        let query = VolumeFilesQuery {
            checksums_after: Some(0),
            from_path: candidates.keys().next().map(|path| escape(path)),
            ..self.query.clone()
        };
        let stream = RecordStream::open(self.client, self.route.clone(), &query).await?;
        self.read(stream, candidates, &mut resumptions).await?;
        Ok(resumptions)
    }

    /// Records and candidates have the same order.
    async fn read(
        &self,
        mut stream: RecordStream<'_>,
        mut candidates: BTreeMap<PathBuf, Candidate<'_>>,
        resumptions: &mut Resumptions,
    ) -> Result<(), CliError> {
        let mut progress = Progress::new(None).only_if(self.shows_progress);
        let mut compared_bytes = 0;
        let mut unwanted_bytes = 0;
        let mut skipped_to = PathBuf::new();
        while let Some((record, content)) = stream.next().await? {
            // To go on would replace the partial files that were not compared.
            if record.kind == FileRecordKind::Unavailable
                && record.path.is_empty()
                && compared_bytes > 0
            {
                let cause = crate::output::format::sanitize(&record.message.unwrap_or_default());
                let message = format!("the files of the volume cannot be compared: {cause}");
                return Err(CliError::new(ErrorKind::Unreachable, message));
            }
            let path = unescape(&record.path);
            while candidates.keys().next().is_some_and(|first| *first < path) {
                candidates.pop_first();
            }
            if let Some(candidate) = candidates.get_mut(&path)
                && candidate.extend(&record, &content)
            {
                candidate.add_to(resumptions);
                compared_bytes += record.section_length() as u64;
                progress.show(compared_bytes);
                unwanted_bytes = 0;
                continue;
            }
            candidates.remove(&path);
            let Some(next) = candidates.keys().next() else {
                break;
            };
            unwanted_bytes += RECORD_BYTES + record.section_length() as u64;
            let rest = record.size_bytes.saturating_sub(record.section_end());
            if rest.saturating_add(unwanted_bytes) > UNWANTED_BYTES_MAX && *next > skipped_to {
                stream.skip_to(escape(next)).await?;
                skipped_to.clone_from(next);
                unwanted_bytes = 0;
            }
        }
        Ok(())
    }
}

impl Candidate<'_> {
    /// Returns true if the record is its next section, and the local file has the same.
    fn extend(&mut self, record: &FileRecord, content: &[u8]) -> bool {
        let version = Version {
            size: record.size_bytes,
            modified_ms: record.modified_ms,
        };
        let is_next = record.kind == FileRecordKind::File
            && record.offset == self.equal_bytes
            && *self.version.get_or_insert(version) == version;
        let is_equal = is_next
            && (self.is_partial || version.size == self.file.size)
            && fs::File::open(&self.file.path).is_ok_and(|local| {
                read_if_equal(&local, record, content).is_some()
                    && local
                        .metadata()
                        .is_ok_and(|now| self.file.is_unchanged(&now))
            });
        if is_equal {
            self.equal_bytes = record.section_end();
        }
        is_equal
    }

    /// Notes what is equal so far. A complete file takes precedence over a partial one.
    fn add_to(&self, resumptions: &mut Resumptions) {
        let Some(version) = self.version else { return };
        let local = SizeAndTime::as_recorded(self.file.size, self.file.modified);
        let remote = SizeAndTime::of_record(version.size, version.modified_ms);
        let resumption = match resumptions.get(self.name) {
            Some(Resumption::Skip | Resumption::Touch(_)) => return,
            _ if self.is_partial => Resumption::Continue {
                offset: self.equal_bytes,
                partial: version,
            },
            _ if self.equal_bytes < self.file.size => return,
            _ if local.matches(remote) => Resumption::Skip,
            _ => Resumption::Touch(version),
        };
        resumptions.insert(self.name.into(), resumption);
    }
}
