//! What a node knows of the folder of an attempt. With it, publishing needs no head.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use model::files::published::Publication;
use serde::{Deserialize, Serialize};

use super::fetched::Fetched;
use crate::files::{Durability, write_durably};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// See [`Publication::label`].
    pub(super) label: String,
    pub(super) sample: String,
    /// Its values in the columns that its inputs name.
    pub(super) row: BTreeMap<String, String>,
    /// Those of its environment.
    pub(super) packages: Vec<String>,
    pub(super) fetched: Vec<Fetched>,
    /// Set before the folder gets its final name.
    pub(super) written: Option<Publication>,
}

impl Record {
    /// Blocks.
    pub(super) fn load(path: &Path) -> io::Result<Record> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    /// Blocks. Before its start, a task that is interrupted writes it again.
    pub(super) fn save(&self, path: &Path, durability: Durability) -> io::Result<()> {
        let json = serde_json::to_vec(self)?;
        match durability {
            Durability::Now => write_durably(path, &json),
            Durability::WithTask => {
                let mut options = File::options();
                options.write(true).create(true).truncate(true).mode(0o600);
                options.open(path)?.write_all(&json)
            }
        }
    }
}
