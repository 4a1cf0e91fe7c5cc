//! The blobs of kept jobs and images, once for all scheduled backups, in a directory beside them.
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
use model::files::upload::{Blob, Digest};
use model::users::UserName;
use model::{NodeId, State, Timestamp};
use transport::tls::SecretCipher;

const LIST_SUFFIX: &str = ".list";
const DAMAGED_SUFFIX: &str = ".damaged";
const VERIFIED_SUFFIX: &str = ".verified";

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

    /// Adds missing and damaged blobs. `writer` tells the temporary files of heads apart.
    pub(super) fn save(
        &self,
        blobs: &Blobs,
        (taken_at, writer): (Timestamp, NodeId),
        cipher: &SecretCipher,
        read: impl Fn(&UserName, Blob) -> io::Result<Bytes>,
    ) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)?;
        let names = Vec::from_iter(blobs.iter().map(|(_, blob)| name_of(*blob)));
        let list = format!("{}{LIST_SUFFIX}", taken_at.0);
        self.replace_file(writer, &list, names.join("\n").as_bytes())?;
        for (user, blob) in blobs {
            if !self.has(*blob) || self.damage_mark(*blob).exists() {
                self.write(writer, *blob, &read(user, *blob)?, cipher)?;
            }
        }
        File::open(&self.0)?.sync_all()
    }

    /// True if the blob has a file that is long enough. Its content may be damaged.
    pub(super) fn has(&self, blob: Blob) -> bool {
        let file = self.0.join(name_of(blob)).metadata();
        file.is_ok_and(|file| file.len() > blob.size.into())
    }

    /// Creates or replaces the file of a blob.
    fn write(
        &self,
        writer: NodeId,
        blob: Blob,
        content: &[u8],
        cipher: &SecretCipher,
    ) -> io::Result<()> {
        let name = name_of(blob);
        let encrypted = cipher.encrypt_for(&name, content);
        let mut encrypted = encrypted.ok_or_else(|| io::Error::other("encryption failed"))?;
        encrypted.extend(blobs::blob_of(&encrypted).digest.0);
        self.replace_file(writer, &name, &encrypted)?;
        // Most blobs have none.
        let _ = fs::remove_file(self.damage_mark(blob));
        Ok(())
    }

    /// Makes each backup that needs this blob replace its file, or fail. The file stays until then,
    /// because it may be readable later.
    pub(super) fn mark_damaged(&self, blob: Blob) -> io::Result<()> {
        File::create(self.damage_mark(blob)).map(drop)
    }

    /// `None` if its file is missing or damaged.
    pub(super) fn read(&self, blob: Blob, cipher: &SecretCipher) -> Option<Vec<u8>> {
        let (encrypted, _) = self.read_parts(blob)?;
        cipher.decrypt_for(&name_of(blob), &encrypted)
    }

    /// Like [`KeptDir::read`], but also `None` if only the checksum at its end is damaged.
    pub(super) fn read_intact(&self, blob: Blob, cipher: &SecretCipher) -> Option<Vec<u8>> {
        let (encrypted, checksum) = self.read_parts(blob)?;
        if checksum != blobs::blob_of(&encrypted).digest.0 {
            return None;
        }
        cipher.decrypt_for(&name_of(blob), &encrypted)
    }

    /// The encrypted blob and its checksum.
    fn read_parts(&self, blob: Blob) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut file = fs::read(self.0.join(name_of(blob))).ok()?;
        let checksum = file.split_off(file.len().checked_sub(size_of::<Digest>())?);
        Some((file, checksum))
    }

    /// The blob at which this head has stopped verifying.
    pub(super) fn last_verified(&self, head: NodeId) -> Option<Digest> {
        let file = fs::read(self.0.join(format!(".{head}{VERIFIED_SUFFIX}"))).ok()?;
        file.try_into().ok().map(Digest)
    }

    pub(super) fn set_last_verified(&self, head: NodeId, digest: Digest) -> io::Result<()> {
        self.replace_file(head, &format!(".{head}{VERIFIED_SUFFIX}"), &digest.0)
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
            let _ = fs::remove_file(self.0.join(format!(".{name}{DAMAGED_SUFFIX}")));
        }
        Ok(())
    }

    fn damage_mark(&self, blob: Blob) -> PathBuf {
        self.0.join(format!(".{}{DAMAGED_SUFFIX}", name_of(blob)))
    }

    fn replace_file(&self, writer: NodeId, name: &str, content: &[u8]) -> io::Result<()> {
        let unfinished = self.0.join(format!(".{writer}.part"));
        let mut file = File::create(&unfinished)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&unfinished, self.0.join(name))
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

/// The blobs that never expire: those of images, and the results and uploads of kept jobs.
pub(super) fn lasting_blobs(state: &State) -> Blobs {
    let mut inputs = BTreeSet::new();
    for user in state.users() {
        for (_, kept) in state.kept_jobs_of(&user.name) {
            inputs.extend(kept.request.uploads.iter().map(|id| (&kept.owner, *id)));
        }
    }
    let mut lasting = Blobs::new();
    for (user, id, upload) in state.uploads().all() {
        if !upload.is_backed_up() {
            continue;
        }
        let is_input = inputs.contains(&(user, id));
        for blob in upload.blobs() {
            if is_input || state.uploads().is_only_kept(user, blob) {
                lasting.insert((user.clone(), blob));
            }
        }
    }
    lasting
}

fn name_of(blob: Blob) -> String {
    blob.digest.hex()
}
