//! Opens the log and verifies that it belongs to this node and is complete.
//!
//! Undecodable records, gaps between entries and missing acknowledged entries prevent the start,
//! each with its own error. Nothing is skipped.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cache::{Cache, next};
use super::watermark::{AcknowledgedState, Watermark};
use super::{keys, writer};
use crate::codec;
use crate::database::{Database, Kind, WriteBatch, storage, wal_files};
use crate::disk;
use crate::error::{RaftError, io_error};
use crate::layout;
use crate::types::{Entry, LogId, Vote};

/// Identity of a data directory. The incarnation is random, created with the directory and never
/// changes: other heads detect a node that comes back with another directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoreId {
    pub(crate) node: u64,
    pub(crate) incarnation: [u8; 16],
}

/// A verified log.
pub(crate) struct OpenedLog {
    pub(crate) db: Database,
    pub(crate) cache: Cache,
    pub(crate) watermark: Watermark,
    pub(crate) owner: StoreId,
    /// The store incarnations of the other heads when first seen.
    pub(crate) peers: BTreeMap<u64, [u8; 16]>,
}

/// Opens the log in `dir`, creating it if there is none.
pub(crate) fn open(dir: &Path, node: u64, kind: Kind) -> Result<OpenedLog, RaftError> {
    std::fs::create_dir_all(dir).map_err(|error| storage(dir, error))?;
    let path = dir.join("log");
    let fresh = !path.exists();
    let had_watermark = Watermark::exists(dir)?;
    if fresh && had_watermark {
        let what = "the log; only its watermark exists".into();
        return Err(RaftError::DataLoss { path, what });
    }
    let wal_names = wal_files(&path);
    let db = Database::open(&path, kind)?;
    // Corruption of purged entries shows a failing disk too.
    db.check().map_err(|error| storage(&path, error))?;
    let owner = owner(&db, dir, node, had_watermark)?;
    let (cache, peers) = load(&db)?;
    if !had_watermark && (cache.last.is_some() || cache.vote.is_some()) {
        let what = "the watermark of acknowledged entries".into();
        return Err(RaftError::DataLoss { path, what });
    }
    let (watermark, acknowledged) = Watermark::open(dir)?;
    verify_watermark(&db, &cache, acknowledged, &wal_names)?;
    disk::sync_dir(dir).map_err(|error| storage(dir, error))?;
    Ok(OpenedLog {
        db,
        cache,
        watermark,
        owner,
        peers,
    })
}

/// Reads the owner of the directory; a new directory is assigned to `node` durably.
fn owner(db: &Database, dir: &Path, node: u64, initialized: bool) -> Result<StoreId, RaftError> {
    let found: Option<StoreId> = meta(db, keys::STORE_ID)?;
    match found {
        Some(owner) if owner.node == node => Ok(owner),
        Some(owner) => Err(RaftError::WrongNode {
            dir: dir.to_owned(),
            expected: model::NodeId(node),
            found: model::NodeId(owner.node),
        }),
        None if initialized => Err(RaftError::DataLoss {
            path: db.path().to_owned(),
            what: "the owner of the log".into(),
        }),
        None => {
            let mut incarnation = [0; 16];
            getrandom::fill(&mut incarnation).map_err(|error| storage(dir, error))?;
            let owner = StoreId { node, incarnation };
            let mut batch = WriteBatch::default();
            writer::put_meta(&mut batch, keys::STORE_ID, &owner);
            db.write(batch, true).map_err(|error| storage(dir, error))?;
            Ok(owner)
        }
    }
}

type Peers = BTreeMap<u64, [u8; 16]>;

fn load(db: &Database) -> Result<(Cache, Peers), RaftError> {
    let purged = meta::<layout::LogId>(db, keys::PURGED)?.map(LogId::from);
    let vote = meta::<layout::Vote>(db, keys::VOTE)?.map(Vote::from);
    let committed: Option<Option<layout::LogId>> = meta(db, keys::COMMITTED)?;
    let peers: Option<Peers> = meta(db, keys::PEERS)?;
    let mut expected = next(purged.as_ref());
    let mut last = None;
    let mut damage = None;
    let scanned = db.scan(&keys::entry(0), &keys::ENTRIES_END, |key, value| {
        let index = keys::entry_index(key)?;
        if index != expected {
            let reason = format!("entry {expected} before it is missing");
            damage = Some((index, reason));
            return Ok(ControlFlow::Break(()));
        }
        expected = index + 1;
        match codec::decode_entry(key, value) {
            Ok(entry) if entry.log_id.index == index => last = Some(entry.log_id),
            Ok(entry) => {
                damage = Some((index, format!("it contains entry {}", entry.log_id.index)))
            }
            Err(reason) => damage = Some((index, reason)),
        }
        Ok(if damage.is_some() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    });
    scanned.map_err(|error| storage(db.path(), error))?;
    if let Some((index, reason)) = damage {
        return Err(db.unreadable(format!("log entry {index}"), reason));
    }
    let mut cache = Cache::loaded(purged, last);
    (cache.vote, cache.committed) = (vote, committed.flatten().map(LogId::from));
    Ok((cache, peers.unwrap_or_default()))
}

/// Rejects a log that is behind its watermark. The missing entries were most likely in the
/// write-ahead log.
fn verify_watermark(
    db: &Database,
    cache: &Cache,
    acknowledged: AcknowledgedState,
    wal_names: &str,
) -> Result<(), RaftError> {
    let data_loss = |what: String| {
        Err(RaftError::DataLoss {
            path: db.path().to_owned(),
            what: match wal_names {
                "" => what,
                files => format!("{what} (check {files})"),
            },
        })
    };
    let vote_term = cache.vote.map_or(0, |vote| vote.leader_id.term);
    if vote_term < acknowledged.vote_term {
        return data_loss(format!("a vote of term {}", acknowledged.vote_term));
    }
    let Some((index, term)) = acknowledged.last else {
        return Ok(());
    };
    let end = next(cache.last.as_ref());
    if end <= index {
        return data_loss(format!("entries {end} to {index}"));
    }
    let key = keys::entry(index);
    let found = db.get(&key).map_err(|error| storage(db.path(), error))?;
    let entry = found.and_then(|bytes| codec::decode_entry(&key, &bytes).ok());
    match entry {
        Some(entry) if entry.log_id.leader_id.term < term => {
            data_loss(format!("entry {index} of term {term}"))
        }
        // Replaced by a later term or purged after it was acknowledged.
        Some(_) | None => Ok(()),
    }
}

fn meta<T: DeserializeOwned>(db: &Database, key: &[u8]) -> Result<Option<T>, RaftError> {
    let found = db.get(key).map_err(|error| storage(db.path(), error))?;
    let Some(bytes) = found else {
        return Ok(None);
    };
    let name = String::from_utf8_lossy(&key[1..]).into_owned();
    codec::decode(key, &bytes)
        .map(Some)
        .map_err(|reason| db.unreadable(name, reason))
}

/// Reads consecutive entries from disk: the first one always, further ones up to `bytes`.
pub(crate) fn read(db: &Database, from: u64, below: u64, bytes: usize) -> io::Result<Vec<Entry>> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut budget = bytes;
    db.scan(&keys::entry(from), &keys::entry(below), |key, value| {
        if !entries.is_empty() && value.len() > budget {
            return Ok(ControlFlow::Break(()));
        }
        budget = budget.saturating_sub(value.len());
        let index = keys::entry_index(key)?;
        let entry = codec::decode_entry(key, value);
        entries.push(entry.map_err(|reason| io_error(format!("log entry {index}: {reason}")))?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(entries)
}
