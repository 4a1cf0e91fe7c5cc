//! Copies the state and the history of a running head as a sequence of blocks, and assembles them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{LogIndex, State};
use serde::{Deserialize, Serialize};

use crate::database::{Database, Kind};
use crate::error::io_error;
use crate::node::RaftNode;
use crate::snapshot::Snapshot;
use crate::snapshot::transfer::{self, Assembler, Chunk, FileInfo, Reader};
use crate::state_machine::load;

/// The databases in a copy, in the order of their blocks, by their place in a data directory.
const DATABASES: [&str; 2] = ["state/1", "history"];

#[derive(Serialize, Deserialize)]
enum Block {
    /// Begins the next of the [`DATABASES`].
    Files(Vec<FileInfo>),
    Chunk(Chunk),
}

/// A consistent copy of the state and the history. It shares most files with the databases.
pub struct Export {
    /// The state in the copy.
    pub state: Arc<State>,
    /// The last entry that it contains.
    pub index: LogIndex,
    /// Bytes of the history, as the retention policy counts them.
    pub history_bytes: u64,
    /// Segments of the history that it lacks.
    pub missing_segments: u64,
    /// The databases that are not begun yet.
    remaining: std::array::IntoIter<PathBuf, 2>,
    reader: Option<Reader>,
    _dir: Snapshot,
}

impl RaftNode {
    /// Copies this head's databases and reads them, so that no damage is passed on. Blocks.
    ///
    /// # Errors
    /// If the disk fails, or a database is damaged.
    pub fn export(&self) -> io::Result<Export> {
        let dir = self.state_machine().snapshots().receive_into()?;
        let [state, history] = ["state", "history"].map(|name| dir.path().join(name));
        let view = self.state_machine().view();
        view.db.checkpoint(&state)?;
        let open = |path: &Path| Database::open(path, Kind::ReadOnly).map_err(io_error);
        let db = open(&state)?;
        db.check()?;
        let loaded = load::load(&db).map_err(io_error)?;
        // After the state: a segment is stored before the state refers to it.
        let end = loaded.catalog.open().number;
        let missing_segments = view.segments.missing_count(end);
        view.segments.database(end).0.checkpoint(&history)?;
        open(&history)?.check()?;
        Ok(Export {
            state: Arc::new(loaded.state),
            index: LogIndex(loaded.applied.last.map_or(0, |last| last.index)),
            history_bytes: loaded.catalog.bytes(),
            missing_segments,
            remaining: [state, history].into_iter(),
            reader: None,
            _dir: dir,
        })
    }
}

impl Export {
    /// Reads the next block; `None` at the end. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn next_block(&mut self) -> io::Result<Option<Vec<u8>>> {
        let chunk = self.reader.as_mut().map(Reader::next_chunk).transpose()?;
        if let Some(chunk) = chunk.flatten() {
            return Ok(Some(model::format::encode(&Block::Chunk(chunk))));
        }
        let Some(dir) = self.remaining.next() else {
            return Ok(None);
        };
        let files = transfer::list(&dir)?;
        self.reader = Some(Reader::new(&dir, files.clone()));
        Ok(Some(model::format::encode(&Block::Files(files))))
    }
}

/// Writes the blocks of an [`Export`] to an empty directory, for [`crate::Recovery::open`].
pub struct Import {
    dir: PathBuf,
    remaining: std::array::IntoIter<&'static str, 2>,
    assembler: Option<Assembler>,
}

impl Import {
    /// Begins an import.
    pub fn new(dir: &Path) -> Import {
        Import {
            dir: dir.to_owned(),
            remaining: DATABASES.into_iter(),
            assembler: None,
        }
    }

    /// Writes the next block. Blocks.
    ///
    /// # Errors
    /// If the block is invalid or out of order, or the disk fails.
    pub fn write_block(&mut self, block: &[u8]) -> io::Result<()> {
        let unexpected = || io_error("unexpected block");
        match model::format::decode(block).map_err(io_error)? {
            Block::Chunk(chunk) => {
                let assembler = self.assembler.as_mut().ok_or_else(unexpected)?;
                assembler.write_chunk(&chunk)
            }
            Block::Files(files) => {
                self.assembler.take().map(Assembler::finish).transpose()?;
                let dir = self.dir.join(self.remaining.next().ok_or_else(unexpected)?);
                fs::create_dir_all(&dir)?;
                self.assembler = Some(Assembler::new(&dir, files)?);
                Ok(())
            }
        }
    }

    /// Completes the import durably, and reads both databases. Blocks.
    ///
    /// # Errors
    /// If blocks are missing, a database is damaged, or the disk fails.
    pub fn finish(self) -> io::Result<()> {
        let assembler = self.assembler.filter(|_| self.remaining.len() == 0);
        let assembler = assembler.ok_or_else(|| io_error("blocks are missing"))?;
        assembler.finish()?;
        for name in DATABASES {
            let db = Database::open(&self.dir.join(name), Kind::ReadOnly);
            db.map_err(io_error)?.check()?;
        }
        load::set_current(&self.dir.join("state"), 1)
    }
}
