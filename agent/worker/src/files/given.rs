//! Tells the files that an attempt was given from those that it has written (ADR 59).
//!
//! A file is given if its path, inode, size and time are those in the input layer, or those that
//! `ATTEMPT.given` has recorded after the copy. That file is a sorted list of short digests.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use model::AttemptId;
use safepath::{Credentials, Kind, PathError, Root, as_user};
use sha2::{Digest, Sha256};

use super::attempt_dirs::AttemptDirs;

pub(super) const EXTENSION: &str = "given";
/// Entries of a directory that one scan keeps.
const LISTED_MAX: usize = 100_000;

/// Bytes that are compared of two files with equal paths, sizes and times.
const COMPARED_BYTES_MAX: u64 = 256 << 20;
const BLOCK_BYTES: usize = 64 << 10;

type Identity = [u8; 8];

/// The files that one attempt was given.
#[derive(Default)]
pub(crate) struct Given {
    layer: Option<Root>,
    copied: Vec<u8>,
}

impl AttemptDirs {
    /// Records the files that a working directory has before its start. Blocks.
    pub(crate) fn record_given(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
    ) -> Result<(), PathError> {
        let root = Root::open_uncovered(&dir.dir, ids.clone())?;
        let mut all = as_user(ids, || identities(&root))??;
        all.sort_unstable();
        let write = || {
            let mut file = File::create(self.local_dir(dir.attempt).with_extension(EXTENSION))?;
            file.write_all(all.as_flattened())?;
            file.sync_data()
        };
        write().map_err(PathError::Reader)
    }

    /// Blocks.
    pub(crate) fn given(&self, attempt: AttemptId, ids: &Credentials) -> Result<Given, PathError> {
        let dir = self.local_dir(attempt);
        let copied = match fs::read(dir.with_extension(EXTENSION)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(PathError::Reader)?,
        };
        let layer = self.layers.of(&dir).map(|layer| layer.open(ids.clone()));
        Ok(Given {
            layer: layer.transpose()?,
            copied,
        })
    }
}

impl Given {
    /// `path` is below the job directory. Blocks.
    pub(crate) fn contains(&self, path: &Path, file: &File, metadata: &Metadata) -> bool {
        let is_in_layer = || {
            let given = self
                .layer
                .as_ref()?
                .open_file(path.strip_prefix("work").ok()?)
                .ok()?
                .file;
            let old = given.metadata().ok()?;
            let is_alike =
                old.size() == metadata.size() && old.modified().ok() == metadata.modified().ok();
            // An overlay gives a file another inode when only its mode changes.
            Some(is_alike && (old.ino() == metadata.ino() || begins_alike(&given, file)))
        };
        self.copied
            .as_chunks()
            .0
            .binary_search(&identity(path, metadata))
            .is_ok()
            || is_in_layer() == Some(true)
    }
}

fn begins_alike(one: &File, other: &File) -> bool {
    let blocks = |file: &File, offset| {
        let mut block = vec![0; BLOCK_BYTES];
        let count = file
            .read_at(&mut block, offset)
            .ok()
            .filter(|count| *count > 0)?;
        block.truncate(count);
        Some(block)
    };
    let offsets = || (0..COMPARED_BYTES_MAX).step_by(BLOCK_BYTES);
    offsets()
        .map_while(|at| blocks(one, at))
        .eq(offsets().map_while(|at| blocks(other, at)))
}

fn identities(root: &Root) -> Result<Vec<Identity>, PathError> {
    let (mut all, mut unread) = (Vec::new(), vec![(PathBuf::from("work"), None)]);
    while let Some((dir, after)) = unread.pop() {
        let mut page = root.list_many(
            &dir,
            Option::<std::ffi::OsString>::as_deref(&after),
            LISTED_MAX,
        )?;
        for entry in &page.entries {
            let path = dir.join(&entry.name);
            match entry.kind {
                Kind::Directory => unread.push((path, None)),
                _ => all.extend(identity_in(root, &path)),
            }
        }
        if page.more {
            unread.push((dir, page.entries.pop().map(|last| last.name)));
        }
    }
    Ok(all)
}

fn identity_in(root: &Root, path: &Path) -> Option<Identity> {
    Some(identity(
        path,
        &root.open_file(path).ok()?.file.metadata().ok()?,
    ))
}

fn identity(path: &Path, file: &Metadata) -> Identity {
    let numbers = [
        file.ino(),
        file.size(),
        file.mtime().cast_unsigned(),
        file.mtime_nsec().cast_unsigned(),
    ];
    let digest = Sha256::new_with_prefix(numbers.map(u64::to_le_bytes).as_flattened())
        .chain_update(path.as_os_str().as_bytes())
        .finalize();
    digest.first_chunk().copied().unwrap_or_default()
}
