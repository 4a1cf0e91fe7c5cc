//! Configuration files: contexts with the URLs and the CA certificate of each cluster.
//!
//! `config.toml` contains no secrets; tokens are in `credentials.toml` next to it, readable only by
//! the user. Both are replaced atomically, so that a crash leaves the old or the new version. A
//! configuration with another name has its own credentials.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::environment::Environment;
use crate::error::CliError;
use crate::limits::{CONFIG_BYTES_MAX, LOCK_RETRY_INTERVAL, LOCK_TIMEOUT, REMEMBERED_COPIES_MAX};
use crate::local_files::write_errors;

/// The variable with the user's home directory.
pub const HOME_VARIABLE: &str = if cfg!(windows) { "USERPROFILE" } else { "HOME" };

/// Contents of `config.toml`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Name of the current context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// Contexts by name.
    #[serde(default)]
    pub context: BTreeMap<String, Context>,
}

/// A context: how to connect to a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// URLs of the heads, `https://host:port`.
    pub heads: Vec<String>,
    /// CA certificate of the cluster (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// File with the CA certificate, instead of `ca`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// SHA-256 of the CA certificate, 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_sha256: Option<String>,
    /// User of the last login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The heads may also have a certificate of the site, which the operating system trusts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub system_roots: bool,
    /// URL of the HTTP proxy through which the heads are reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// Contents of `credentials.toml`: credentials by context name.
pub type Credentials = BTreeMap<String, Credential>;

/// Credentials for a context.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    /// The bearer token.
    pub token: String,
    /// Device token: proves at the next login that this user has logged in from here before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credential(…)")
    }
}

/// Paths of the configuration files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigFiles {
    /// `config.toml`.
    pub config: PathBuf,
}

/// Contents of `copies.toml`: the copies that have created their destinations, the newest first.
#[derive(Default, Serialize, Deserialize)]
struct Copies {
    keys: Vec<String>,
}

impl ConfigFiles {
    /// Uses `GOCTL_CONFIG`, or `goctl/config.toml` in the user's configuration directory.
    ///
    /// # Errors
    /// Returns an error if no variable names the file or that directory.
    pub fn of(environment: &Environment) -> Result<ConfigFiles, CliError> {
        if let Some(path) = environment.get("GOCTL_CONFIG") {
            return Ok(ConfigFiles {
                config: path.into(),
            });
        }
        // Unlike APPDATA, this directory is not copied to a server with a roaming profile.
        let (variable, below) = if cfg!(windows) {
            ("LOCALAPPDATA", "")
        } else {
            ("HOME", ".config")
        };
        let home = environment
            .get(variable)
            .map(|home| Path::new(home).join(below));
        let base = environment
            .get("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or(home);
        match base {
            Some(base) => Ok(ConfigFiles {
                config: base.join("goctl").join("config.toml"),
            }),
            None => Err(CliError::failed(format!("{variable} is not set"))
                .hint("set GOCTL_CONFIG to a path")),
        }
    }

    fn credentials(&self) -> PathBuf {
        self.sibling("credentials")
    }

    fn last_heads(&self) -> PathBuf {
        self.sibling("last-heads")
    }

    fn copies(&self) -> PathBuf {
        self.sibling("copies")
    }

    /// Returns the path of another file of this configuration: `credentials.toml` for
    /// `config.toml`, `credentials-ann.toml` for `ann.toml` in the same directory.
    fn sibling(&self, name: &str) -> PathBuf {
        let config = self.config.file_name().unwrap_or_default();
        if config == "config.toml" {
            return self.config.with_file_name(format!("{name}.toml"));
        }
        let mut file_name = OsString::from(format!("{name}-"));
        file_name.push(config);
        self.config.with_file_name(file_name)
    }

    /// Reads the configuration; empty if the file does not exist.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is invalid.
    pub fn read_config(&self) -> Result<Config, CliError> {
        read(&self.config)
    }

    /// Reads the credentials; empty if the file does not exist.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is invalid.
    pub fn read_credentials(&self) -> Result<Credentials, CliError> {
        read(&self.credentials())
    }

    /// Updates both files under a lock, so that concurrent updates are not lost.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or result, the lock times out, or `change` fails;
    /// in the latter two cases nothing is result.
    pub fn change<T>(
        &self,
        update: impl FnOnce(&mut Config, &mut Credentials) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let lock = self.lock()?;
        let (mut config, mut credentials) = (self.read_config()?, self.read_credentials()?);
        let done = update(&mut config, &mut credentials)?;
        write(&self.credentials(), &credentials)?;
        write(&self.config, &config)?;
        drop(lock);
        Ok(done)
    }

    /// Locks both files until the returned file is dropped.
    fn lock(&self) -> Result<File, CliError> {
        let path = self.config.with_extension("lock");
        let invalid =
            |error: std::io::Error| CliError::failed(format!("{}: {error}", path.display()));
        create_parent_dir(&path).map_err(invalid)?;
        let file = private_file().open(&path).map_err(invalid)?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    std::thread::sleep(LOCK_RETRY_INTERVAL);
                }
                Err(TryLockError::WouldBlock) => {
                    let message = format!("{} is locked by another goctl process", path.display());
                    return Err(CliError::failed(message).hint("terminate it if it is suspended"));
                }
                // Some network file systems do not support locks. Concurrent updates are rare.
                Err(TryLockError::Error(_)) => return Ok(file),
            }
        }
    }

    /// Returns the head of a context that responded last, if known.
    pub fn last_head(&self, context: &str) -> Option<String> {
        let heads: BTreeMap<String, String> = read(&self.last_heads()).ok()?;
        heads.get(context).cloned()
    }

    /// Saves the head that responded last. Errors are ignored, because it is only a hint.
    pub fn remember_head(&self, context: &str, head: &str) {
        let mut heads: BTreeMap<String, String> = read(&self.last_heads()).unwrap_or_default();
        if heads.insert(context.into(), head.into()).as_deref() != Some(head) {
            drop(write(&self.last_heads(), &heads));
        }
    }

    /// True if the copy with this key has created its destination.
    pub fn has_copy(&self, key: &str) -> bool {
        let copies: Copies = read(&self.copies()).unwrap_or_default();
        copies.keys.iter().any(|known| known == key)
    }

    /// Saves that a copy creates its destination. Errors are ignored, because an unknown copy is
    /// refused where it could be nested.
    pub fn remember_copy(&self, key: &str) {
        let Ok(_lock) = self.lock() else { return };
        let mut copies: Copies = read(&self.copies()).unwrap_or_default();
        copies.keys.retain(|known| known != key);
        copies.keys.insert(0, key.into());
        copies.keys.truncate(REMEMBERED_COPIES_MAX);
        drop(write(&self.copies(), &copies));
    }
}

impl Context {
    /// Returns the CA certificate (PEM), if any.
    ///
    /// # Errors
    /// Returns an error if `ca_file` cannot be read.
    pub fn ca_pem(&self) -> Result<Option<String>, CliError> {
        match (&self.ca, &self.ca_file) {
            (Some(pem), _) => Ok(Some(pem.clone())),
            (None, Some(path)) => read_text(path, CONFIG_BYTES_MAX).map(Some),
            (None, None) => Ok(None),
        }
    }
}

/// Reads a text file of at most `most` bytes.
///
/// # Errors
/// Returns an error with the path of the file.
pub fn read_text(path: &Path, most: u64) -> Result<String, CliError> {
    let invalid = |what: String| CliError::failed(format!("{}: {what}", path.display()));
    let size = std::fs::metadata(path)
        .map_err(|error| invalid(error.to_string()))?
        .len();
    if size > most {
        return Err(invalid(format!(
            "file too large: {size} bytes, maximum {most}"
        )));
    }
    std::fs::read_to_string(path).map_err(|error| invalid(error.to_string()))
}

fn read<T: DeserializeOwned + Default>(path: &Path) -> Result<T, CliError> {
    if !path.exists() {
        return Ok(T::default());
    }
    let text = read_text(path, CONFIG_BYTES_MAX)?;
    toml::from_str(&text).map_err(|error| {
        let line = error
            .span()
            .map_or(1, |span| text[..span.start].matches('\n').count() + 1);
        CliError::failed(format!("{}:{line}: {}", path.display(), error.message()))
    })
}

fn write<T: Serialize>(path: &Path, value: &T) -> Result<(), CliError> {
    let text = toml::to_string_pretty(value);
    let text = text.map_err(|error| CliError::failed(format!("{}: {error}", path.display())))?;
    write_text(path, &text)
}

/// Replaces a file atomically. Only the user can read it.
///
/// # Errors
/// Returns an error with the path if the file or its directory cannot be written.
pub fn write_text(path: &Path, text: &str) -> Result<(), CliError> {
    let invalid = |what: String| CliError::failed(format!("{}: {what}", path.display()));
    create_parent_dir(path).map_err(|error| invalid(error.to_string()))?;
    // Write through a symbolic link: some users keep their configuration elsewhere.
    let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned());
    // Renaming a file to /dev/null would replace the device.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(invalid("is not a regular file".into()));
    }
    let temp = path.with_extension(format!("new-{}", std::process::id()));
    let result = (|| {
        let mut file = private_file().truncate(true).open(&temp)?;
        file.write_all(text.as_bytes())?;
        write_errors::check_durable(&file)?;
        std::fs::rename(&temp, path)
    })();
    result.map_err(|error: std::io::Error| {
        drop(std::fs::remove_file(&temp));
        invalid(error.to_string())
    })
}

/// Options that create a file for the user alone. On Windows it inherits the access control list of
/// its directory, which is private within the user's profile.
fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).truncate(false);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Creates the parent directory of a file.
fn create_parent_dir(path: &Path) -> std::io::Result<()> {
    let parent = path.parent();
    let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
    parent.map_or(Ok(()), std::fs::create_dir_all)
}
