//! Identity of this node in its data directory: `node.json`, key, certificate, CA certificate and,
//! on heads, the CA key.
//!
//! The directory has mode 0700: the Raft log and the state database beside the keys contain
//! password hashes and job environments. Files are written to a temporary name, synced and renamed.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use model::nodes::NodeRole;
use model::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use transport::message::HeadAddr;

/// Mode of directories that only their owner may access.
const PRIVATE_MODE: u32 = 0o700;

/// Error reading or writing the node identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file cannot be read or written.
    #[error("{path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file is malformed.
    #[error("{path}: {reason}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
}

/// The data directory of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataDir(pub PathBuf);

/// Content of `node.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Cluster id, 32 hexadecimal digits.
    pub cluster: String,
    /// Node id.
    pub node: u64,
    /// Node name.
    pub name: String,
    /// True for a head.
    pub head: bool,
    /// Id and address of each head, as last known.
    pub heads: Vec<(u64, String)>,
}

impl DataDir {
    /// Creates the directory, and sets mode 0700 on an existing one.
    ///
    /// # Errors
    /// [`IdentityError::File`].
    pub fn create(&self) -> Result<(), IdentityError> {
        let mut dirs = [self.0.clone(), self.tls(), self.attempts()].into_iter();
        dirs.try_for_each(|dir| make_private(&dir))?;
        if !self.is_initialized() {
            write(&self.auto_runtime(), b"docker\n", 0o644)?;
        }
        Ok(())
    }

    /// Names the runtime for which `auto` stands. The nodes of 0.4.0 and earlier lack this file.
    pub fn auto_runtime(&self) -> PathBuf {
        self.0.join("auto-runtime")
    }

    /// True if the directory contains a node.
    pub fn is_initialized(&self) -> bool {
        self.node_file().exists()
    }

    fn node_file(&self) -> PathBuf {
        self.0.join("node.json")
    }

    /// Directory of the keys and certificates.
    pub fn tls(&self) -> PathBuf {
        self.0.join("tls")
    }

    /// Node certificate.
    pub fn certificate(&self) -> PathBuf {
        self.tls().join("node.crt")
    }

    /// Node key.
    pub fn key(&self) -> PathBuf {
        self.tls().join("node.key")
    }

    /// CA certificate.
    pub fn ca(&self) -> PathBuf {
        self.tls().join("ca.crt")
    }

    /// Keys of the CA and of the cluster; heads only.
    pub fn ca_key(&self) -> PathBuf {
        self.tls().join("ca.key")
    }

    /// Directory of the Raft log and state machine; heads only.
    pub fn raft_dir(&self) -> PathBuf {
        self.0.clone()
    }

    /// While this file exists, the node does not start as a head. It contains the reason.
    pub fn fenced(&self) -> PathBuf {
        self.0.join("fenced")
    }

    /// While this file exists, the node does not start: it is a copy of another one.
    pub fn duplicate(&self) -> PathBuf {
        self.0.join("duplicate")
    }

    /// Tells whether the machine has booted, or the directory was copied, since the last start.
    pub fn instance(&self) -> PathBuf {
        self.0.join("instance")
    }

    /// The time by which old results were last removed.
    pub fn trusted_time(&self) -> PathBuf {
        self.0.join("trusted-time")
    }

    /// The jobs whose results must stay, as a head has last named them.
    pub fn needed_results(&self) -> PathBuf {
        self.0.join("needed-results.json")
    }

    /// What the service last knew about upgrades, for the scripts of the packages.
    pub fn upgrade_state(&self) -> PathBuf {
        self.0.join("upgrade.json")
    }

    /// State database.
    pub fn state_db(&self) -> PathBuf {
        self.0.join("state.redb")
    }

    /// Parent of the local job directories.
    pub fn attempts(&self) -> PathBuf {
        self.0.join("attempts")
    }

    /// Record of the images that were pulled with credentials.
    pub fn private_images(&self) -> PathBuf {
        self.0.join("private-images")
    }

    /// Default directory of a head's image cache.
    pub fn image_cache(&self) -> PathBuf {
        self.0.join("image-cache")
    }

    /// The blobs of uploads, on a head.
    pub fn uploads(&self) -> PathBuf {
        self.0.join("uploads")
    }

    /// The blobs and environments that the attempts of this node have used.
    pub fn upload_cache(&self) -> PathBuf {
        self.0.join("upload-cache")
    }

    /// Record of the images that this node has pulled.
    pub fn pulled_images(&self) -> PathBuf {
        self.0.join("pulled-images")
    }

    /// The executable of the shim, and the files of running shims.
    pub fn shims(&self) -> PathBuf {
        self.0.join("shims")
    }

    /// The CPUs of the running attempts.
    pub fn cores(&self) -> PathBuf {
        self.0.join("cores")
    }

    /// Bind mounts of the attempts' volumes.
    pub fn mounts(&self) -> PathBuf {
        self.0.join("mounts")
    }

    /// Reads `node.json`.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn load(&self) -> Result<NodeRecord, IdentityError> {
        let path = self.node_file();
        let text = read(&path)?;
        let parsed = serde_json::from_str(&text);
        parsed.map_err(|error| IdentityError::Malformed {
            path,
            reason: error.to_string(),
        })
    }

    /// Reads the cluster id.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn cluster(&self) -> Result<ClusterId, IdentityError> {
        self.load()?.cluster_id(&self.node_file())
    }

    /// Writes `node.json`.
    ///
    /// # Errors
    /// [`IdentityError::File`].
    pub fn save(&self, node: &NodeRecord) -> Result<(), IdentityError> {
        let path = self.node_file();
        let text =
            serde_json::to_string_pretty(node).map_err(|error| IdentityError::Malformed {
                path: path.clone(),
                reason: error.to_string(),
            })?;
        write(&path, text.as_bytes(), 0o644)
    }

    /// Reads the node's TLS identity.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn identity(&self, node: &NodeRecord) -> Result<transport::Identity, IdentityError> {
        let role = if node.head {
            NodeRole::Head
        } else {
            NodeRole::Worker
        };
        Ok(transport::Identity {
            cluster: node.cluster_id(&self.node_file())?,
            node: NodeId(node.node),
            role,
            cert_pem: read(&self.certificate())?,
            key_pem: read(&self.key())?,
            ca_pem: read(&self.ca())?,
        })
    }
}

impl NodeRecord {
    /// Creates the record of an admitted node, without head addresses.
    pub fn new(cluster: ClusterId, node: NodeId, name: String, head: bool) -> NodeRecord {
        NodeRecord {
            cluster: cluster.to_string(),
            node: node.0,
            name,
            head,
            heads: Vec::new(),
        }
    }

    /// Returns the heads' addresses as wire type.
    pub fn head_addrs(&self) -> Vec<HeadAddr> {
        let heads = self.heads.iter();
        heads
            .map(|(id, addr)| HeadAddr {
                node: NodeId(*id),
                addr: addr.clone(),
            })
            .collect()
    }

    /// Replaces the heads' addresses.
    pub fn set_heads(&mut self, heads: &[HeadAddr]) {
        self.heads = heads
            .iter()
            .map(|head| (head.node.0, head.addr.clone()))
            .collect();
    }

    fn cluster_id(&self, path: &Path) -> Result<ClusterId, IdentityError> {
        let number = u128::from_str_radix(&self.cluster, 16);
        number
            .map(|number| ClusterId(number.to_be_bytes()))
            .map_err(|error| IdentityError::Malformed {
                path: path.into(),
                reason: format!("cluster: {error}"),
            })
    }
}

/// Creates a directory with mode 0700, and sets that mode on an existing one.
fn make_private(dir: &Path) -> Result<(), IdentityError> {
    let created = DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_MODE)
        .create(dir)
        .and_then(|()| fs::set_permissions(dir, Permissions::from_mode(PRIVATE_MODE)));
    created.map_err(|source| IdentityError::File {
        path: dir.into(),
        source,
    })
}

/// Reads a text file. The error contains its path.
///
/// # Errors
/// [`IdentityError::File`].
pub fn read(path: &Path) -> Result<String, IdentityError> {
    fs::read_to_string(path).map_err(|source| IdentityError::File {
        path: path.into(),
        source,
    })
}

/// Replaces a file atomically; see [`runtime::write_atomically`]. The error contains its path.
///
/// # Errors
/// [`IdentityError::File`].
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), IdentityError> {
    runtime::write_atomically(path, bytes, mode).map_err(|source| IdentityError::File {
        path: path.into(),
        source,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn create_sets_private_mode_on_new_and_existing_directories() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir(dir.path().join("node"));
        fs::create_dir_all(data.attempts()).unwrap();
        for open in [&data.0, &data.attempts()] {
            fs::set_permissions(open, Permissions::from_mode(0o755)).unwrap();
        }
        data.create().unwrap();
        for private in [&data.0, &data.tls(), &data.attempts()] {
            assert_eq!(mode(private), 0o700, "{private:?}");
        }
    }

    #[test]
    fn secret_file_is_private_despite_a_leftover_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.key");
        let leftover = path.with_extension("new");
        fs::write(&leftover, "of an earlier crash").unwrap();
        fs::set_permissions(&leftover, Permissions::from_mode(0o666)).unwrap();
        write(&path, b"secret", 0o600).unwrap();
        assert_eq!(
            (mode(&path), fs::read(&path).unwrap()),
            (0o600, b"secret".to_vec())
        );
    }
}
