//! Injects single bit flips into files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

/// An injected bit flip, which can be undone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BitFlip {
    /// The file.
    pub file: PathBuf,
    byte: u64,
}

impl BitFlip {
    /// Flips one bit of a byte.
    ///
    /// # Errors
    /// If the file has no such byte.
    pub fn create(file: PathBuf, byte: u64) -> anyhow::Result<BitFlip> {
        let flip = BitFlip { file, byte };
        flip.toggle()?;
        Ok(flip)
    }

    /// Flips the bit back.
    ///
    /// # Errors
    /// If the file no longer exists.
    pub fn undo(self) -> anyhow::Result<()> {
        self.toggle()
    }

    fn toggle(&self) -> anyhow::Result<()> {
        let open = File::options().read(true).write(true).open(&self.file);
        let file = open.with_context(|| self.file.display().to_string())?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, self.byte)?;
        byte[0] ^= 0x10;
        file.write_all_at(&byte, self.byte)?;
        Ok(file.sync_all()?)
    }

    /// Returns the file name.
    pub fn name(&self) -> String {
        let name = self.file.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }
}

/// Returns the files in a directory with this extension, the largest first, at least one.
///
/// # Errors
/// If there is none.
pub fn files(dir: &Path, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut matches = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|other| other == extension) {
            matches.push((fs::metadata(&path)?.len(), path));
        }
    }
    matches.sort();
    ensure!(
        !matches.is_empty(),
        "no .{extension} file in {}",
        dir.display()
    );
    Ok(matches.into_iter().rev().map(|(_, path)| path).collect())
}

/// Returns the offset of these bytes in a file.
///
/// # Errors
/// If the file cannot be read.
pub fn find(file: &Path, bytes: &[u8]) -> anyhow::Result<Option<u64>> {
    let text = fs::read(file).with_context(|| file.display().to_string())?;
    let matches = text.windows(bytes.len()).position(|window| window == bytes);
    Ok(matches.map(|at| at as u64))
}
