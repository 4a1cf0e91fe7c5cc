//! Backups of the cluster: state, history, uploads and the cluster's keys in one encrypted file.
//!
//! [`api_types::cluster::snapshot`] has the format. The first block has the keys, the next are
//! those of [`raft::Export`]. Then each blob has a block that names it, and one with its content.
//! A scheduled backup only lists the blobs of kept jobs and images, which lie beside it.

mod kept;
mod schedule;
mod scrub;
mod stored;

use crate::uploads::Uploads;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::backend::files::Blobs;
use api::backend::{BackendError, SnapshotStream};
use api_types::cluster::snapshot::{Manifest, Reader, Writer};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use model::files::census::backed_up_blobs;
use model::files::upload::describe;
use model::store::{ReplicatedStore, StoreError};
use model::{Command, Timestamp};
use tokio::sync::{OwnedRwLockReadGuard, Semaphore, mpsc};
use tokio::task::spawn_blocking;
use transport::tls::{Ca, PassphraseCipher, SecretCipher};

use kept::KeptDir;
pub use schedule::BackupConfig;
pub use stored::BackupBlobs;

/// Where [`unpack`] puts the blobs of uploads, below its directory.
pub const UNPACKED_UPLOADS: &str = "uploads";
/// Begins the block with the owner of a blob. Other blocks begin with a version, which is not 0.
const BLOB_PREFIX: &[u8] = b"\0blob of ";
/// Begins a block that lists blobs in the [`KeptDir`].
const BESIDE_PREFIX: &[u8] = b"\0beside ";
const LISTED_BLOBS_MAX: usize = 4_096;
/// Pieces of a file that wait for their reader; each has about a mebibyte.
const PIECES_MAX: usize = 4;
/// Concurrent downloads from one head. Each keeps a copy of the databases.
const DOWNLOADS_MAX: usize = 1;
/// Time in which the cause of a failure reaches the client, before its connection is aborted.
const ABORT_DELAY: Duration = Duration::from_secs(1);
/// The files of the keys that belong to one node begin with this. They are never copied.
const NODE_FILE_PREFIX: &str = "node.";

/// The files of the cluster's keys, by name.
pub type Keys = Vec<(String, Vec<u8>)>;

/// Takes the backups of one head.
pub struct Backups {
    raft: raft::RaftNode,
    uploads: Arc<Uploads>,
    keys_dir: PathBuf,
    downloads: Arc<Semaphore>,
}

/// A backup that is ready to be written.
struct Prepared {
    manifest: Manifest,
    keys: Keys,
    export: raft::Export,
    /// The blobs to write.
    blobs: Blobs,
    /// The blobs that lie beside the file.
    beside: Blobs,
    /// The uploads that it lacks and does not record as lost, and why.
    gap: Option<String>,
    _keep_blobs: OwnedRwLockReadGuard<()>,
}

impl Backups {
    /// Creates the service. `keys_dir` has the keys of the cluster and of this node.
    pub fn new(raft: raft::RaftNode, uploads: Arc<Uploads>, keys_dir: PathBuf) -> Arc<Backups> {
        Arc::new(Backups {
            uploads,
            raft,
            keys_dir,
            downloads: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
        })
    }

    /// Takes a backup for a client. A complete one counts as the last backup once all of it has
    /// been read.
    pub(crate) async fn download(
        self: Arc<Self>,
        passphrase: String,
        allow_incomplete: bool,
    ) -> Result<SnapshotStream, BackendError> {
        let permit = self.downloads.clone().try_acquire_owned();
        let permit = permit.map_err(|_| StoreError::Overloaded)?;
        let failed = |error: io::Error| BackendError::Failed(format!("backup: {error}"));
        let taken_at = self.raft.now();
        let prepared = self.prepare(taken_at).await.map_err(failed)?;
        if let Some(gap) = prepared.gap.as_ref().filter(|_| !allow_incomplete) {
            return Err(BackendError::Rejected(format!("the backup lacks {gap}")));
        }
        let is_complete = prepared.manifest.lacks().is_none();
        let content = self.start(prepared, passphrase);
        let record = stream::once(async move {
            drop(permit);
            if is_complete
                && let Err(error) = self.raft.propose(Command::RecordBackup(taken_at)).await
            {
                tracing::warn!(%error, "cannot record the time of a backup");
            }
            None
        });
        let content = content.then(move |piece| async move {
            if let Err(error) = &piece {
                tracing::error!(%error, "cannot finish a backup");
                tokio::time::sleep(ABORT_DELAY).await;
            }
            Some(piece.map_err(failed))
        });
        let pieces = content.chain(record).filter_map(std::future::ready);
        Ok(Box::pin(pieces))
    }

    /// Copies the databases, and looks for the blobs of their uploads.
    async fn prepare(&self, taken_at: Timestamp) -> io::Result<Prepared> {
        let keep_blobs = self.uploads.keep_blobs().await;
        let (raft, keys_dir) = (self.raft.clone(), self.keys_dir.clone());
        let copy = spawn_blocking(move || copy(&raft, &keys_dir, taken_at));
        let (mut manifest, keys, export) = copy.await??;
        let state = export.state.clone();
        let mut needed = backed_up_blobs(&state);
        // The other files of a partly lost copy can still be read.
        for (user, _, batch) in state.uploads().lost_batches() {
            needed.extend(batch.blobs().map(|blob| (user.clone(), blob)));
        }
        let census = self.uploads.census_of_all(&state, needed.clone()).await;

        let uploads = state.uploads();
        let unheld =
            uploads.complete_with(|user, blob| census.unheld.contains(&(user.clone(), blob)));
        let unheld = Vec::from_iter(unheld);
        let missing = Vec::from_iter(
            unheld
                .iter()
                .copied()
                .chain(uploads.recently_lost(taken_at)),
        );
        manifest.missing_uploads = Some(missing.len() as u64);
        let silent = census.silent.iter().filter_map(|head| state.node(*head));
        let silent = Vec::from_iter(silent.map(|head| head.name.as_str())).join(", ");
        let cause = if silent.is_empty() {
            "which no head has".to_owned()
        } else {
            format!("which no head has that responds; no response from {silent}")
        };
        Ok(Prepared {
            manifest,
            keys,
            export,
            blobs: &needed - &census.unheld,
            beside: Blobs::new(),
            gap: describe(unheld.into_iter()).map(|uploads| format!("{uploads}, {cause}")),
            _keep_blobs: keep_blobs,
        })
    }

    /// Returns the content of the file. Dropping it ends the work.
    fn start(
        &self,
        prepared: Prepared,
        passphrase: String,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
        let uploads = self.uploads.clone();
        let writer = spawn_blocking(move || prepared.write(&passphrase, &uploads, Pipe(sender)));
        let error = stream::once(async move {
            let result = writer.await.unwrap_or_else(|error| Err(error.into()));
            result.err().map(Err)
        });
        let pieces = stream::poll_fn(move |context| pieces.poll_recv(context));
        pieces.map(Ok).chain(error.filter_map(std::future::ready))
    }
}

fn copy(
    raft: &raft::RaftNode,
    keys_dir: &Path,
    taken_at: Timestamp,
) -> io::Result<(Manifest, Keys, raft::Export)> {
    // Before the state, from which a head reads a newer CA.
    let keys = read_keys(keys_dir)?;
    load_ca(&keys)?;
    let export = raft.export()?;
    let (state, mut id) = (&export.state, [0; 16]);
    getrandom::fill(&mut id)?;
    let head = state.node(raft.status().node);
    let manifest = Manifest {
        id: format!("{:032x}", u128::from_be_bytes(id)),
        taken_at: format!("{:.3}", utc(taken_at)),
        cluster: state.meta().cluster.to_string(),
        cluster_name: state.meta().name.clone(),
        head: head.map(|head| head.name.clone()).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").into(),
        index: export.index.0,
        nodes: state.nodes().count() as u64,
        active_jobs: state.active_jobs() as u64,
        next_job: state.meta().next_job,
        history_bytes: export.history_bytes,
        missing_segments: export.missing_segments,
        missing_uploads: None,
        kept_list: None,
    };
    Ok((manifest, keys, export))
}

/// Reads the keys of the cluster from the directory that also has those of the node. Follows
/// symbolic links.
///
/// # Errors
/// If a file cannot be read.
pub fn read_keys(dir: &Path) -> io::Result<Keys> {
    let mut keys = Keys::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !is_key_name(&name) {
            continue;
        }
        match fs::metadata(entry.path()) {
            Ok(metadata) if metadata.is_file() => keys.push((name, fs::read(entry.path())?)),
            // A restore must be able to replace a broken link.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(keys)
}

/// Loads the CA from the keys of the cluster. A backup without it cannot be restored.
///
/// # Errors
/// If its certificate or its key is missing or damaged.
pub fn load_ca(keys: &Keys) -> io::Result<Ca> {
    let text = |name: &str| {
        let file = keys.iter().find(|(found, _)| found == name);
        let text = file.and_then(|(_, bytes)| std::str::from_utf8(bytes).ok());
        text.ok_or_else(|| io::Error::other(format!("tls/{name} is missing or damaged")))
    };
    let ca = Ca::from_pem(text("ca.crt")?, text("ca.key")?);
    ca.map_err(|error| io::Error::other(format!("tls/ca.crt or tls/ca.key: {error}")))
}

fn cluster_cipher(keys: &Keys) -> io::Result<SecretCipher> {
    load_ca(keys)?
        .secret_cipher()
        .ok_or_else(|| io::Error::other("key derivation failed"))
}

/// False for the files of a node, for unfinished ones, and for paths.
fn is_key_name(name: &str) -> bool {
    let is_hidden = name.starts_with('.') || name.ends_with(".new");
    !is_hidden && !name.starts_with(NODE_FILE_PREFIX) && !name.contains('/')
}

fn utc(at: Timestamp) -> jiff::Timestamp {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX)
}

impl Prepared {
    fn write(mut self, passphrase: &str, uploads: &Uploads, output: impl Write) -> io::Result<()> {
        let (mut writer, salt) = Writer::new(BufWriter::new(output), &self.manifest)?;
        let mut cipher = cipher(passphrase, &salt)?;
        let write = |block| {
            let block = cipher.encrypt(block);
            writer.write_block(&block.ok_or_else(|| io::Error::other("encryption failed"))?)
        };
        match self.write_blocks(uploads, write) {
            Ok(()) => writer.finish(),
            Err(error) => writer.fail(&error.to_string()).and(Err(error)),
        }
    }

    fn write_blocks(
        &mut self,
        uploads: &Uploads,
        mut write: impl FnMut(Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        write(model::format::encode(&self.keys))?;
        while let Some(block) = self.export.next_block()? {
            write(block)?;
        }
        for list in Vec::from_iter(&self.beside).chunks(LISTED_BLOBS_MAX) {
            write([BESIDE_PREFIX, &model::format::encode(&list)].concat())?;
        }
        let runtime = tokio::runtime::Handle::current();
        let mut blobs = self.blobs.iter();
        while let Some((user, blob)) = blobs.next() {
            let Ok(content) = runtime.block_on(uploads.read_any(user, *blob)) else {
                // The manifest is already written. Reading drops all damaged blobs, so that the
                // manifest of the next backup counts them.
                for (user, blob) in blobs {
                    uploads.store().read(user, *blob);
                }
                return Err(io::Error::other(format!(
                    "an upload of {user} is damaged, or the head that has it has stopped: \
                     save the backup again"
                )));
            };
            write([BLOB_PREFIX, user.0.as_bytes()].concat())?;
            write(content.into())?;
        }
        Ok(())
    }
}

fn cipher(passphrase: &str, salt: &[u8; 32]) -> io::Result<PassphraseCipher> {
    let cipher = PassphraseCipher::new(passphrase, salt);
    cipher.ok_or_else(|| io::Error::other("key derivation failed"))
}

/// Passes bytes from a blocking thread to a task.
struct Pipe(mpsc::Sender<Bytes>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts a backup into the empty directory `dir`, for [`raft::Recovery::open`]. Blocks.
///
/// # Errors
/// If the file is damaged, the passphrase is wrong, or a disk fails.
pub fn unpack(file: &Path, passphrase: &str, dir: &Path) -> io::Result<(Manifest, Keys)> {
    let unpacked = unpack_file(file, passphrase, dir)?;
    if !unpacked.listed.is_empty() {
        let cipher = cluster_cipher(&unpacked.keys)?;
        // A recovery names the uploads whose blobs are missing.
        for (user, blob) in unpacked.listed {
            if let Some(content) = unpacked.beside.read(blob, &cipher) {
                unpacked.blobs.write(&user, blob, &content)?;
            }
        }
    }
    Ok((unpacked.manifest, unpacked.keys))
}

/// Like [`unpack`], but the blobs beside the file are read only when they are needed.
///
/// # Errors
/// As [`unpack`].
pub fn open(file: &Path, passphrase: &str, dir: &Path) -> io::Result<BackupBlobs> {
    let unpacked = unpack_file(file, passphrase, dir)?;
    Ok(BackupBlobs {
        cipher: cluster_cipher(&unpacked.keys)?,
        unpacked: unpacked.blobs,
        beside: unpacked.beside,
    })
}

/// The content of the file of a backup.
struct Unpacked {
    manifest: Manifest,
    keys: Keys,
    blobs: blobs::Store,
    /// The blobs that lie in `beside`.
    listed: Blobs,
    beside: KeptDir,
}

fn unpack_file(file: &Path, passphrase: &str, dir: &Path) -> io::Result<Unpacked> {
    let open = || Reader::new(BufReader::new(File::open(file)?));
    // The checksum first: decryption cannot tell damage from a wrong passphrase.
    open()?.verify()?;
    let mut reader = open()?;
    let mut cipher = cipher(passphrase, &reader.salt)?;
    let beside = KeptDir::new(file.parent().unwrap_or(file), &reader.manifest.cluster);
    let wrong = || io::Error::other("wrong passphrase, or the snapshot was modified");
    let mut next = || -> io::Result<Option<Vec<u8>>> {
        let block = reader.next_block()?;
        (block.map(|block| cipher.decrypt(block).ok_or_else(wrong))).transpose()
    };
    let keys = model::format::decode::<Keys>(&next()?.unwrap_or_default());
    let mut keys = keys.map_err(io::Error::other)?;
    keys.retain(|(name, _)| is_key_name(name));
    let mut import = raft::Import::new(dir);
    let blobs = blobs::Store::open(dir.join(UNPACKED_UPLOADS), 0)?;
    let mut listed = Blobs::new();
    while let Some(block) = next()? {
        if let Some(list) = block.strip_prefix(BESIDE_PREFIX) {
            listed.extend(model::format::decode::<Blobs>(list).map_err(io::Error::other)?);
            continue;
        }
        let Some(user) = block.strip_prefix(BLOB_PREFIX) else {
            import.write_block(&block)?;
            continue;
        };
        let user = str::from_utf8(user).map_err(io::Error::other)?;
        let content = next()?.ok_or_else(wrong)?;
        blobs.write(&user.into(), blobs::blob_of(&content), &content)?;
    }
    import.finish()?;
    Ok(Unpacked {
        manifest: reader.manifest,
        keys,
        blobs,
        listed,
        beside,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linked_key_is_read_and_keys_without_a_ca_are_refused() {
        let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let ca = Ca::create(model::ClusterId([7; 16])).unwrap();
        let target = elsewhere.path().join("key");
        fs::write(dir.path().join("ca.crt"), ca.cert_pem()).unwrap();
        std::os::unix::fs::symlink(&target, dir.path().join("ca.key")).unwrap();
        let load = || load_ca(&read_keys(dir.path()).unwrap()).map(|ca| ca.key_pem());

        let error = load().unwrap_err().to_string();
        assert!(error.contains("ca.key is missing"), "{error}");
        fs::write(&target, "not a key").unwrap();
        assert!(load().is_err());
        fs::write(&target, ca.key_pem()).unwrap();
        assert_eq!(load().unwrap(), ca.key_pem());
    }
}
