//! Loads the state machine from its database. Undecodable records are errors; a state that violates
//! an invariant is loaded nevertheless.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::format::{self, FormatError};
use model::state::Meta;
use model::{RecordKey, State, Table};
use serde::{Deserialize, Serialize};

use super::catalog::Catalog;
use super::keys;
use crate::codec;
use crate::database::{Database, Kind, storage};
use crate::disk;
use crate::error::RaftError;
use crate::layout;
use crate::types::{LogId, SnapshotMeta, StoredMembership};

/// Metadata of the state, written with every batch.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "layout::Applied", into = "layout::Applied")]
pub(crate) struct AppliedState {
    /// The last applied entry.
    pub(crate) last: Option<LogId>,
    /// The last applied membership.
    pub(crate) membership: StoredMembership,
}

impl From<AppliedState> for layout::Applied {
    fn from(applied: AppliedState) -> Self {
        meta(applied).into()
    }
}

impl From<layout::Applied> for AppliedState {
    fn from(stored: layout::Applied) -> Self {
        let meta = SnapshotMeta::from(stored);
        AppliedState {
            last: meta.last_log_id,
            membership: meta.last_membership,
        }
    }
}

/// The content of the database.
pub(crate) struct Loaded {
    pub(crate) state: State,
    pub(crate) applied: AppliedState,
    pub(crate) first_event_index: u64,
    pub(crate) catalog: Catalog,
    /// True if the state violates an invariant.
    pub(crate) is_inconsistent: bool,
}

/// The current database and its generation.
pub(crate) struct OpenedDatabase {
    pub(crate) db: Arc<Database>,
    pub(crate) generation: u64,
    pub(crate) loaded: Loaded,
}

/// Opens the database that the marker names, and removes the leftovers of a crash.
pub(crate) fn open(dir: &Path, kind: Kind, supported: u8) -> Result<OpenedDatabase, RaftError> {
    std::fs::create_dir_all(dir).map_err(|error| storage(dir, error))?;
    let generation = match current(dir)? {
        Some(generation) => generation,
        None => {
            set_current(dir, 1).map_err(|error| storage(dir, error))?;
            1
        }
    };
    remove_others(dir, generation).map_err(|error| storage(dir, error))?;
    let db = Database::open(&current_dir(dir, generation), kind)?;
    let found = cluster_version(&db)?;
    if found > supported {
        return Err(RaftError::Unsupported {
            path: db.path().to_owned(),
            found,
            supported,
        });
    }
    let loaded = load(&db)?;
    // The recovered records may come from a write-ahead log that was never synced.
    db.flush().map_err(|error| storage(db.path(), error))?;
    Ok(OpenedDatabase {
        db: Arc::new(db),
        generation,
        loaded,
    })
}

/// The cluster version of a database, whose other records this release may be unable to decode.
fn cluster_version(db: &Database) -> Result<u8, RaftError> {
    let record = db.get(&keys::state(&RecordKey::Meta));
    let record = record.map_err(|error| storage(db.path(), error))?;
    match record.map(|bytes| format::decode::<Meta>(&bytes)) {
        None => Ok(0),
        Some(Ok(Meta { version, .. }) | Err(FormatError::UnknownVersion(version))) => Ok(version),
        Some(Err(error)) => Err(db.unreadable(Table::Meta.name().into(), error.to_string())),
    }
}

/// The directory of a generation.
pub(crate) fn current_dir(dir: &Path, generation: u64) -> PathBuf {
    dir.join(generation.to_string())
}

/// Makes a generation the current one; this is the commit point of a snapshot installation.
pub(crate) fn set_current(dir: &Path, generation: u64) -> io::Result<()> {
    disk::atomic_write(
        &dir.join("CURRENT"),
        &codec::encode(b"CURRENT", &generation),
    )
}

/// The current generation; `None` in a new directory.
pub(crate) fn current(dir: &Path) -> Result<Option<u64>, RaftError> {
    let path = dir.join("CURRENT");
    match std::fs::read(&path) {
        Ok(bytes) => {
            let unreadable = |reason| RaftError::Unreadable {
                path: dir.to_owned(),
                key: "CURRENT".into(),
                reason,
            };
            codec::decode(b"CURRENT", &bytes)
                .map(Some)
                .map_err(unreadable)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(storage(&path, error)),
    }
}

fn remove_others(dir: &Path, generation: u64) -> io::Result<()> {
    let current = current_dir(dir, generation);
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() && path != current {
            disk::remove_dir(&path)?;
        }
    }
    Ok(())
}

/// Reads a snapshot's metadata only.
pub(crate) fn inspect(path: &Path) -> Result<SnapshotMeta, RaftError> {
    let db = Database::open(path, Kind::ReadOnly)?;
    let applied = applied(&db)?;
    Ok(meta(applied))
}

/// Reads a whole snapshot and returns its metadata and cluster version.
pub(crate) fn verify(path: &Path) -> Result<(SnapshotMeta, u8), RaftError> {
    let db = Database::open(path, Kind::ReadOnly)?;
    let loaded = load(&db)?;
    // Events are not loaded but must be readable too.
    let read = db.scan(&[], &[u8::MAX], |_, _| Ok(ControlFlow::Continue(())));
    read.map_err(|error| storage(path, error))?;
    Ok((meta(loaded.applied), loaded.state.meta().version))
}

fn meta(applied: AppliedState) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: applied.last,
        last_membership: applied.membership,
    }
}

/// Loads the state; an undecodable record is an error with its key.
pub(crate) fn load(db: &Database) -> Result<Loaded, RaftError> {
    let mut state = State::default();
    for table in Table::ALL {
        load_table(db, &mut state, table)?;
    }
    let violation = state.check().err();
    if let Some(reason) = &violation {
        // All heads have the same state: an error here would keep every head from starting.
        let path = db.path().display();
        tracing::error!(%path, reason, "the state violates an invariant, please report this bug");
    }
    Ok(Loaded {
        state,
        applied: applied(db)?,
        first_event_index: first_event_index(db)?,
        catalog: Catalog::load(db).map_err(|error| storage(db.path(), error))?,
        is_inconsistent: violation.is_some(),
    })
}

fn load_table(db: &Database, state: &mut State, table: Table) -> Result<(), RaftError> {
    let prefix = keys::table(table);
    let mut damage = None;
    let scanned = db.scan(&prefix, &keys::prefix_end(&prefix), |key, value| {
        let key = &key[prefix.len()..];
        if let Err(error) = state.load(table, key, value) {
            let name = format!(
                "{}/{}",
                table.name(),
                String::from_utf8_lossy(key).escape_debug()
            );
            damage = Some((name, error.to_string()));
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    });
    scanned.map_err(|error| storage(db.path(), error))?;
    match damage {
        Some((key, reason)) => Err(db.unreadable(key, reason)),
        None => Ok(()),
    }
}

fn applied(db: &Database) -> Result<AppliedState, RaftError> {
    let found = db
        .get(keys::APPLIED)
        .map_err(|error| storage(db.path(), error))?;
    match found {
        Some(bytes) => {
            let applied = codec::decode(keys::APPLIED, &bytes);
            applied.map_err(|reason| db.unreadable("applied".into(), reason))
        }
        None => Ok(AppliedState::default()),
    }
}

/// The first log index whose events are retained.
pub(crate) fn first_event_index(db: &Database) -> Result<u64, RaftError> {
    let found = db
        .get(keys::FIRST_EVENT_INDEX)
        .map_err(|error| storage(db.path(), error))?;
    match found {
        Some(bytes) => {
            let floor = codec::decode(keys::FIRST_EVENT_INDEX, &bytes);
            floor.map_err(|reason| db.unreadable("first_event_index".into(), reason))
        }
        None => Ok(0),
    }
}
