//! The archive of a debug bundle, and its manifest.

use std::fs::File;
use std::io;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

use super::redact::redact;
use crate::error::CliError;
use crate::output::format::sanitize;

/// All files are in this directory of the archive.
const ROOT: &str = "godocker-debug";

/// `manifest.json`: what the archive contains, and what it lacks.
#[derive(Serialize)]
pub(super) struct Manifest {
    created_at: String,
    goctl_version: &'static str,
    pub(super) files: Vec<String>,
    pub(super) missing: Vec<Missing>,
}

/// A file or directory that could not be collected.
#[derive(Serialize)]
pub(super) struct Missing {
    pub(super) path: String,
    pub(super) reason: String,
}

/// An archive that is being written.
pub(super) struct Archive {
    tar: tar::Builder<GzEncoder<File>>,
    time: u64,
    manifest: Manifest,
}

impl Archive {
    /// Creates a new file that only its owner can read.
    pub(super) fn create(path: &Path, now: jiff::Timestamp) -> io::Result<Archive> {
        let mut options = File::options();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = GzEncoder::new(options.open(path)?, Compression::default());
        Ok(Archive {
            tar: tar::Builder::new(file),
            time: now.as_second().unsigned_abs(),
            manifest: Manifest {
                created_at: now.to_string(),
                goctl_version: env!("CARGO_PKG_VERSION"),
                files: Vec::new(),
                missing: Vec::new(),
            },
        })
    }

    /// Adds a file, or notes why it is missing.
    pub(super) fn add(&mut self, path: &str, content: Result<String, CliError>) -> io::Result<()> {
        match content {
            Ok(text) => {
                self.manifest.files.push(path.into());
                self.append(path, &redact(&text))
            }
            Err(error) => {
                self.note_missing(path, &error.message);
                Ok(())
            }
        }
    }

    pub(super) fn note_missing(&mut self, path: &str, reason: &str) {
        let (path, reason) = (path.into(), redact(reason));
        self.manifest.missing.push(Missing { path, reason });
    }

    /// Adds the manifest, and closes the file.
    pub(super) fn finish(mut self) -> io::Result<Manifest> {
        let manifest = serde_json::to_string_pretty(&self.manifest)? + "\n";
        self.append("manifest.json", &manifest)?;
        let file = self.tar.into_inner()?.finish()?;
        crate::local_files::write_errors::check_durable(&file)?;
        Ok(self.manifest)
    }

    /// Nodes choose much of the text, and people read it on a terminal.
    fn append(&mut self, path: &str, text: &str) -> io::Result<()> {
        let lines: Vec<String> = text.split('\n').map(sanitize).collect();
        let text = lines.join("\n");
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time);
        let path = format!("{ROOT}/{path}");
        self.tar.append_data(&mut header, path, text.as_bytes())
    }
}
