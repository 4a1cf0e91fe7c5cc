//! Watermark file: the last acknowledged entry and vote, to detect data loss.
//!
//! RocksDB cannot tell a write-ahead log that lost its end from one that never had it. The
//! watermark is written after the log is durable and before the acknowledgement, so it is never
//! ahead of the log. A log behind its watermark has lost acknowledged entries.
//!
//! The file is synced up to [`crate::limits::WATERMARK_SYNC_INTERVAL`] later, except that it is
//! lowered durably before a truncation and raised durably for a vote.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::error::RaftError;
use crate::limits;
use crate::types::LogId;

/// Size of one of the two slots. Each has its own disk sector, so that a torn write damages only
/// one.
const SLOT_BYTES: usize = 4_096;

/// What this head has acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AcknowledgedState {
    /// Index and term of the last entry.
    pub(crate) last: Option<(u64, u64)>,
    /// The term of the last vote.
    pub(crate) vote_term: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Slot {
    sequence: u64,
    acknowledged: AcknowledgedState,
}

pub(crate) struct Watermark {
    file: File,
    slot: Slot,
    synced: Instant,
    dirty: bool,
}

impl Watermark {
    /// Opens the watermark in `dir`, creating it if there is none.
    pub(crate) fn open(dir: &Path) -> Result<(Watermark, AcknowledgedState), RaftError> {
        let path = path(dir);
        let storage = |error: io::Error| crate::database::storage(&path, error);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(storage)?;
        let length = file.metadata().map_err(storage)?.len();
        let fresh = !Watermark::exists(dir)?;
        let mut newest: Option<Slot> = None;
        for at in 0..2 {
            let mut bytes = vec![0; SLOT_BYTES];
            let offset = at * SLOT_BYTES as u64;
            if length >= offset + SLOT_BYTES as u64 {
                file.read_exact_at(&mut bytes, offset).map_err(storage)?;
            }
            if let Some(slot) = parse(&bytes)
                && newest.is_none_or(|newest| newest.sequence < slot.sequence)
            {
                newest = Some(slot);
            }
        }
        let slot = match newest {
            Some(slot) => slot,
            None if fresh => {
                file.set_len(2 * SLOT_BYTES as u64).map_err(storage)?;
                Slot {
                    sequence: 0,
                    acknowledged: AcknowledgedState::default(),
                }
            }
            None => {
                let key = "acknowledged".to_owned();
                let reason = "both slots are damaged".to_owned();
                return Err(RaftError::Unreadable { path, key, reason });
            }
        };
        let mut watermark = Watermark {
            file,
            slot,
            synced: Instant::now(),
            dirty: true,
        };
        if slot.sequence == 0 {
            watermark
                .write(AcknowledgedState::default())
                .map_err(storage)?;
        }
        watermark.sync().map_err(storage)?;
        let acknowledged = watermark.slot.acknowledged;
        Ok((watermark, acknowledged))
    }

    /// True if a watermark was ever written in `dir`. A file of zeros is an interrupted creation.
    pub(crate) fn exists(dir: &Path) -> Result<bool, RaftError> {
        let path = path(dir);
        match std::fs::read(&path) {
            Ok(bytes) => Ok(bytes.iter().any(|byte| *byte != 0)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(crate::database::storage(&path, error)),
        }
    }

    /// Records that entries up to `last` are about to be acknowledged.
    pub(crate) fn advance(&mut self, last: LogId) -> io::Result<()> {
        let last = Some((last.index, last.leader_id.term));
        self.write(AcknowledgedState {
            last,
            ..self.slot.acknowledged
        })
    }

    /// Records durably that entries after `last` are about to be truncated.
    pub(crate) fn rewind(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = last.map(|last| (last.index, last.leader_id.term));
        if self.slot.acknowledged.last.map(|at| at.0) <= last.map(|at| at.0) {
            return Ok(());
        }
        self.write(AcknowledgedState {
            last,
            ..self.slot.acknowledged
        })?;
        self.sync()
    }

    /// Records durably that a vote of this term is about to be acknowledged.
    pub(crate) fn vote(&mut self, vote_term: u64) -> io::Result<()> {
        if self.slot.acknowledged.vote_term >= vote_term {
            return Ok(());
        }
        self.write(AcknowledgedState {
            vote_term,
            ..self.slot.acknowledged
        })?;
        self.sync()
    }

    /// True if the watermark must be synced now.
    pub(crate) fn is_due(&self) -> bool {
        self.dirty && self.synced.elapsed() >= limits::WATERMARK_SYNC_INTERVAL
    }

    /// True if the watermark has unsynced changes.
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Makes the watermark durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        (self.dirty, self.synced) = (false, Instant::now());
        Ok(())
    }

    fn write(&mut self, acknowledged: AcknowledgedState) -> io::Result<()> {
        let sequence = self.slot.sequence + 1;
        self.slot = Slot {
            sequence,
            acknowledged,
        };
        let body = codec::encode(b"acknowledged", &self.slot);
        let length = u16::try_from(body.len()).map_err(io::Error::other)?;
        let mut bytes = length.to_le_bytes().to_vec();
        bytes.extend_from_slice(&body);
        self.file
            .write_all_at(&bytes, (sequence % 2) * SLOT_BYTES as u64)?;
        self.dirty = true;
        Ok(())
    }
}

fn path(dir: &Path) -> PathBuf {
    dir.join("acknowledged")
}

fn parse(bytes: &[u8]) -> Option<Slot> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let body = rest.get(..usize::from(u16::from_le_bytes(*length)))?;
    codec::decode(b"acknowledged", body).ok()
}
