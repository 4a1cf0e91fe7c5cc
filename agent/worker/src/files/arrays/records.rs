//! The files of an array on a node: what its tasks have in common, and a record for each silent
//! one.
//!
//! A record is at an offset that follows from the index of its task, in a sparse file. So nothing
//! about them is held in memory.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use model::jobs::assignment::{Assignment, ExitReport};
use model::jobs::attempt::Outcome;
use model::jobs::spec::Program;
use model::{AttemptId, Timestamp};
use nix::fcntl::{FallocateFlags, fallocate};
use runtime::attempt_meta::AttemptMeta;
use runtime::write_atomically;
use serde::{Deserialize, Serialize};

use crate::files::make_private;
use crate::files::summary::{Details, LogRange, Summary};

/// A record is its version, its [`Details`] and zeros. It never spans two sectors.
const RECORD_BYTES: usize = 128;
const BLOCK_BYTES: u16 = 4 << 10;

/// The directory of an array.
#[derive(Debug)]
pub(super) struct ArrayDir(pub(super) PathBuf);

/// What the directories of silent tasks contain.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Template {
    pub(super) summary: Summary,
    pub(super) script: Option<String>,
}

impl Template {
    pub(super) fn of(assignment: &Assignment) -> Template {
        let mut report = ExitReport::without_start(Timestamp(0), Outcome::Succeeded, "");
        report.status.code = Some(0);
        Template {
            summary: Summary::of(assignment, &report)
                .replace(String::new(), Details::default())
                .0,
            script: match &assignment.spec.program {
                Program::Script { text, .. } => Some(text.clone()),
                Program::Exec(_) => None,
            },
        }
    }

    /// `None` if a record cannot express the summary.
    pub(super) fn record(
        &self,
        summary: &Summary,
        logs: Option<LogRange>,
    ) -> Option<[u8; RECORD_BYTES]> {
        let (common, mut details) = summary.replace(String::new(), Details::default());
        details.logs = logs;
        encode(&details).filter(|_| common == self.summary)
    }
}

impl ArrayDir {
    /// Creates the files durably, and opens that of the records. Fails if they exist with other
    /// content, because the job was changed.
    pub(super) fn create(&self, meta: &AttemptMeta, template: &Template) -> io::Result<File> {
        make_private(&self.0)?;
        let records = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.records())?;
        records.set_modified(SystemTime::now())?;
        match self.meta()? {
            Some(stored) if stored == *meta && self.template()? == *template => {}
            Some(_) => return Err(ErrorKind::AlreadyExists.into()),
            None => {
                write_atomically(
                    &self.0.join("template"),
                    &serde_json::to_vec(template)?,
                    0o600,
                )?;
                meta.write(&self.0.join("meta"))?;
                self.0
                    .ancestors()
                    .take(3)
                    .try_for_each(|dir: &Path| File::open(dir)?.sync_all())?;
            }
        }
        Ok(records)
    }

    pub(super) fn records(&self) -> PathBuf {
        self.0.join("records")
    }

    pub(super) fn logs(&self) -> PathBuf {
        self.0.join("logs")
    }

    /// Appends the two logs of a task with one write, so that concurrent tasks need no lock.
    pub(super) fn append_logs(&self, logs: &[Vec<u8>; 2]) -> io::Result<LogRange> {
        let mut file = File::options()
            .append(true)
            .create(true)
            .open(self.logs())?;
        let bytes = logs.concat();
        if file.write(&bytes)? < bytes.len() {
            return Err(ErrorKind::StorageFull.into());
        }
        let length = |log: &[u8]| log.len().try_into().map_err(io::Error::other);
        Ok(LogRange {
            offset: file.stream_position()? - bytes.len() as u64,
            lengths: [length(&logs[0])?, length(&logs[1])?],
            checksum: crc32fast::hash(&bytes),
        })
    }

    pub(super) fn read_logs(&self, details: &Details) -> io::Result<[Vec<u8>; 2]> {
        let Some(range) = details.logs else {
            return Ok(Default::default());
        };
        let [stdout, stderr] = range.lengths.map(usize::from);
        let mut bytes = vec![0; stdout + stderr];
        File::open(self.logs())?.read_exact_at(&mut bytes, range.offset)?;
        if crc32fast::hash(&bytes) != range.checksum {
            return Err(io::Error::other("the stored logs are damaged"));
        }
        let stderr = bytes.split_off(stdout);
        Ok([bytes, stderr])
    }

    /// `index`: 0 for the standard output, 1 for the standard error.
    pub(super) fn erase_log(&self, attempt: AttemptId, index: usize) -> io::Result<()> {
        let mut details = self.read(attempt)?.unwrap_or_default();
        let logs = self.read_logs(&details)?;
        let Some(range) = &mut details.logs else {
            return Ok(());
        };
        let offsets = [range.offset, range.offset + logs[0].len() as u64];
        range.offset = offsets[1 - index];
        range.lengths[index] = 0;
        range.checksum = crc32fast::hash(&logs[1 - index]);
        let open = |path| File::options().read(true).write(true).open(path);
        let records = open(self.records())?;
        records.write_all_at(
            &encode(&details).ok_or(ErrorKind::InvalidData)?,
            offset(attempt),
        )?;
        records.sync_data()?;
        erase(&open(self.logs())?, offsets[index], logs[index].len())
    }

    /// Needs no sync: a task that leaves no new record has a directory, which readers prefer.
    pub(super) fn erase_record(&self, attempt: AttemptId) -> io::Result<()> {
        if matches!(self.read(attempt), Ok(Some(_))) {
            let records = File::options().write(true).open(self.records())?;
            records.write_all_at(&[0; RECORD_BYTES], offset(attempt))?;
        }
        Ok(())
    }

    pub(super) fn meta(&self) -> io::Result<Option<AttemptMeta>> {
        AttemptMeta::read(&self.0.join("meta"))
    }

    pub(super) fn template(&self) -> io::Result<Template> {
        Ok(serde_json::from_slice(&fs::read(self.0.join("template"))?)?)
    }

    /// `None` if the attempt has no record. Only first attempts have one.
    pub(super) fn read(&self, attempt: AttemptId) -> io::Result<Option<Details>> {
        let mut record = [0; RECORD_BYTES];
        match File::open(self.records())
            .and_then(|file| file.read_exact_at(&mut record, offset(attempt)))
        {
            Err(error)
                if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) =>
            {
                return Err(error);
            }
            Ok(()) if attempt.number == 1 && record[0] != 0 => {}
            Ok(()) | Err(_) => return Ok(None),
        }
        let (details, _) =
            versioned::decode_prefix(record[0], &record[1..]).map_err(io::Error::other)?;
        Ok(Some(details))
    }
}

/// The position of an attempt's record.
pub(super) fn offset(attempt: AttemptId) -> u64 {
    u64::from(attempt.task.index) * RECORD_BYTES as u64
}

fn encode(details: &Details) -> Option<[u8; RECORD_BYTES]> {
    let mut bytes = vec![0];
    bytes[0] = versioned::encode(details, &mut bytes);
    bytes.resize(RECORD_BYTES.max(bytes.len()), 0);
    bytes.try_into().ok()
}

/// Writes zeros, and frees the blocks that then have nothing else.
fn erase(file: &File, offset: u64, length: usize) -> io::Result<()> {
    file.write_all_at(&vec![0; length], offset)?;
    let mut block = vec![0; BLOCK_BYTES.into()];
    let first = offset - offset % u64::from(BLOCK_BYTES);
    for start in (first..offset + length as u64).step_by(block.len()) {
        if file.read_exact_at(&mut block, start).is_ok() && block.iter().all(|byte| *byte == 0) {
            let punch = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            // Without holes, the space is freed with the array.
            let _ = fallocate(file, punch, start.cast_signed(), BLOCK_BYTES.into());
        }
    }
    Ok(())
}
