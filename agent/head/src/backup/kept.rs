//! The blobs of kept results, once for all scheduled backups, in a directory beside their files.
//!
//! A file has one blob, encrypted with the cluster's key, which each backup contains. `TIME.list`
//! names the files of a backup. It is written before them, because heads may share the directory.
//! Each file ends with the SHA-256 of the rest, which `goctl` verifies without the key.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use api::backend::files::Blobs;
use bytes::Bytes;
use model::Timestamp;
use model::files::upload::Blob;
use model::users::UserName;
use transport::tls::SecretCipher;

const LIST_SUFFIX: &str = ".list";

/// The directory of one cluster. All methods block.
pub(super) struct KeptDir(PathBuf);

impl KeptDir {
    pub(super) fn new(backups: &Path, cluster: &str) -> KeptDir {
        KeptDir(backups.join(format!("godocker-{cluster:.8}-kept")))
    }

    /// The list of a backup, relative to the directory of the backups.
    pub(super) fn list_path(&self, taken_at: Timestamp) -> String {
        format!(
            "{}/{}{LIST_SUFFIX}",
            self.0.file_name().unwrap_or_default().display(),
            taken_at.0
        )
    }

    /// Adds the blobs that it lacks. `writer` tells the temporary files of heads apart.
    pub(super) fn save(
        &self,
        blobs: &Blobs,
        (taken_at, writer): (Timestamp, model::NodeId),
        cipher: &SecretCipher,
        read: impl Fn(&UserName, Blob) -> io::Result<Bytes>,
    ) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)?;
        let unfinished = self.0.join(format!(".{writer}.part"));
        let write = |name: &str, content: &[u8]| {
            let mut file = File::create(&unfinished)?;
            file.write_all(content)?;
            file.sync_all()?;
            fs::rename(&unfinished, self.0.join(name))
        };
        let names = Vec::from_iter(blobs.iter().map(|(_, blob)| name_of(*blob)));
        write(
            &format!("{}{LIST_SUFFIX}", taken_at.0),
            names.join("\n").as_bytes(),
        )?;
        for ((user, blob), name) in blobs.iter().zip(names) {
            if !self
                .0
                .join(&name)
                .metadata()
                .is_ok_and(|file| file.len() > blob.size.into())
            {
                let encrypted = cipher.encrypt_for(&name, &read(user, *blob)?);
                let mut content = encrypted.ok_or_else(|| io::Error::other("encryption failed"))?;
                content.extend(blobs::blob_of(&content).digest.0);
                write(&name, &content)?;
            }
        }
        File::open(&self.0)?.sync_all()
    }

    /// `None` if its file is missing or damaged.
    pub(super) fn read(&self, blob: Blob, cipher: &SecretCipher) -> Option<Vec<u8>> {
        let name = name_of(blob);
        cipher.decrypt_for(
            &name,
            fs::read(self.0.join(&name))
                .ok()?
                .split_last_chunk::<32>()?
                .0,
        )
    }

    /// Removes what only backups before this time have needed.
    pub(super) fn remove_before(&self, oldest: Timestamp) -> io::Result<()> {
        let mut unneeded = self.names()?;
        // Listed again, so that the list of each of these files is among them.
        for name in self.names()? {
            let time = name
                .strip_suffix(LIST_SUFFIX)
                .and_then(|time| time.parse().ok());
            if time.is_some_and(|time: u64| time >= oldest.0) {
                for needed in fs::read_to_string(self.0.join(&name))?
                    .lines()
                    .chain([&*name])
                {
                    unneeded.remove(needed);
                }
            }
        }
        for name in unneeded.iter().filter(|name| !name.starts_with('.')) {
            // Another head may have removed it. Otherwise, the next backup tries again.
            let _ = fs::remove_file(self.0.join(name));
        }
        Ok(())
    }

    fn names(&self) -> io::Result<BTreeSet<String>> {
        match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            entries => entries?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into()))
                .collect(),
        }
    }
}

fn name_of(blob: Blob) -> String {
    blob.digest.hex()
}
