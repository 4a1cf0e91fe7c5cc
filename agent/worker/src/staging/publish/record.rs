//! What a node knows of the folder of an attempt. With it, publishing needs no head.
//!
//! Each line of its file is one version, and the last complete one counts. So a thread of the user
//! can add a version to the open file. All functions block.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use model::files::published::Publication;
use serde::{Deserialize, Serialize};

use super::fetched::Fetched;
use crate::files::Durability;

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

pub(super) struct RecordFile {
    file: File,
    pub(super) record: Record,
}

impl RecordFile {
    pub(super) fn create(
        path: &Path,
        record: Record,
        durability: Durability,
    ) -> io::Result<RecordFile> {
        let mut options = File::options();
        let file = options.append(true).create(true).mode(0o600).open(path)?;
        let mut created = RecordFile { file, record };
        created.save(durability)?;
        if durability == Durability::Now {
            File::open(path.parent().ok_or(ErrorKind::InvalidFilename)?)?.sync_all()?;
        }
        Ok(created)
    }

    pub(super) fn open(path: &Path) -> io::Result<RecordFile> {
        let mut file = File::options().read(true).append(true).open(path)?;
        let mut lines = Vec::new();
        file.read_to_end(&mut lines)?;
        let mut versions = lines.rsplit(|byte| *byte == b'\n');
        let last = versions.find_map(|json| serde_json::from_slice(json).ok());
        let record = last.ok_or_else(|| io::Error::other("the node has lost its record"))?;
        Ok(RecordFile { file, record })
    }

    pub(super) fn save(&mut self, durability: Durability) -> io::Result<()> {
        // The last line may be incomplete.
        let mut line = vec![b'\n'];
        serde_json::to_writer(&mut line, &self.record)?;
        self.file.write_all(&line)?;
        durability.sync(&self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_complete_version_counts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record");
        let of_0_4_0 =
            r#"{"label":"first","sample":"","row":{},"packages":[],"fetched":[],"written":null}"#;
        std::fs::write(&path, of_0_4_0).unwrap();
        let mut label = String::from("first");
        for next in ["second", "third\n"] {
            let mut opened = RecordFile::open(&path).unwrap();
            assert_eq!(opened.record.label, label);
            label = next.into();
            opened.record.label.clone_from(&label);
            opened.save(Durability::Now).unwrap();
            opened.file.write_all(b"\n{\"label\":\"torn").unwrap();
        }
        assert_eq!(RecordFile::open(&path).unwrap().record.label, label);
    }
}
