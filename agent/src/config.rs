//! Configuration of one node, `goagent.toml`.
//!
//! Every key has a default, `GODOCKER_SECTION__KEY` in the environment overrides the file, and an
//! unknown key is an error. Cluster-wide policies are replicated and not part of this file.

mod certificate_files;
mod runtime_choice;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use head::BucketConfig;
use head::backup::BackupConfig;
use head::{ImageCacheConfig, InfluxConfig};
use serde::{Deserialize, Serialize};
use worker::{Hooks, ProxyConfig};

pub use certificate_files::CertificateFiles;
pub use runtime_choice::RuntimeChoice;

/// Default path of the file.
pub const DEFAULT_PATH: &str = "/etc/godocker/goagent.toml";
/// Prefix of the environment variables that override a key.
pub const ENV_PREFIX: &str = "GODOCKER_";

/// The whole file.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// `[node]`: name, data directory and addresses.
    pub node: NodeConfig,
    /// `[runtime]`: container runtime and capacity.
    pub runtime: RuntimeConfig,
    /// `[storage]`: job directories.
    pub storage: StorageConfig,
    /// `[hooks]`: prolog, epilog and health program.
    pub hooks: Hooks,
    /// `[proxy]`: the HTTP proxy through which this node reaches the internet.
    pub proxy: ProxyConfig,
    /// `[image_cache]`: pulling images through the heads.
    pub image_cache: ImageCacheConfig,
    /// `[raft]`: elections, snapshots and disk space; heads only.
    pub raft: RaftConfig,
    /// `[backup]`: backups on a schedule; heads only.
    pub backup: BackupConfig,
    /// `[bucket]`: an S3 bucket for kept results; heads only.
    pub bucket: BucketConfig,
    /// `[log]`: logging.
    pub log: LogConfig,
    /// `[influxdb]`: metrics export by the leader; heads only.
    pub influxdb: InfluxConfig,
}

/// `[node]`: name, data directory and addresses.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// Node name, used when it joins; the host name if empty.
    pub name: String,
    /// Data directory: identity, state database and, on heads, the Raft log.
    pub data_dir: PathBuf,
    /// Address for other nodes (QUIC over UDP); heads only.
    pub peer_listen: SocketAddr,
    /// Address of the REST API (HTTPS over TCP); heads only.
    pub api_listen: SocketAddr,
    /// Address of the SSH gateway into jobs (TCP); empty: no gateway. Heads only.
    pub ssh_listen: String,
    /// Host name or address that others connect to, if it differs from the listen address. Jobs on
    /// several nodes find it in their host file.
    pub advertise: String,
    /// Additional host names and addresses in the node's certificate, besides `advertise`.
    pub tls_names: Vec<String>,
    /// Certificates of the site for HTTPS, each as `{ chain = "FILE", key = "FILE" }` in PEM. They
    /// are read again when they change. Heads only.
    pub site_certificates: Vec<CertificateFiles>,
    /// Directory of the programs and PAM services that identity providers may use. They run as root
    /// on heads, so only root may add them, not a cluster administrator.
    pub identity_programs: PathBuf,
    /// Directory of the programs that the scheduling policy `exec:PATH` may name. They run on the
    /// leader as `nobody`. Only root may add them, not a cluster administrator.
    pub scheduler_programs: PathBuf,
}

/// `[runtime]`: container runtime and capacity.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuntimeConfig {
    /// `docker`, `process`, `mock`, `none` (no jobs) or `auto` (docker; but process on a node that
    /// had no Docker installed when it was upgraded from 0.4.0 or earlier).
    /// `exec:PATH` runs containers with a plugin. `mock` simulates jobs and is not included in
    /// released packages.
    pub kind: RuntimeChoice,
    /// With a plugin: refuse an image of which it reports no digest, unless the job names one.
    pub require_digests: bool,
    /// Socket of the Docker engine.
    pub docker_socket: String,
    /// Docker network of jobs with network access. The default `godocker` is created by the node
    /// and isolates containers from each other.
    pub docker_network: String,
    /// Host port range for published container ports, `first-last`; empty: the engine chooses.
    pub docker_port_range: String,
    /// Longest time for Docker to pull one image. A pull without progress ends much earlier.
    pub pull_timeout_minutes: u32,
    /// Disk usage of the engine, in percent, above which unused images are removed; 100: never.
    pub image_gc_high_percent: u8,
    /// Disk usage, in percent, at which the image removal stops.
    pub image_gc_low_percent: u8,
    /// CPUs offered to jobs; 0: all of the machine, or those in `cpuset`.
    pub cpus: f64,
    /// The CPUs of which jobs get their own: `auto` (all that goagent may use), a list such as
    /// `2-63`, or `none` (jobs share all, with a quota). It is `none` if `cpus` is more than these.
    pub cpuset: String,
    /// Mebibytes of memory offered to jobs; 0: 90 % of the machine.
    pub memory_mib: u64,
    /// People also work on this node directly: jobs do not get the CPUs and memory that they use.
    pub shared: bool,
    /// With `shared`: the CPUs that other processes may use before jobs get fewer.
    pub system_cpus: f64,
    /// With `shared`: the mebibytes that other processes may use before jobs get less.
    pub system_memory_mib: u32,
    /// GPUs offered to jobs: `auto` (those that `nvidia-smi` lists), `indices` (the same, named by
    /// index), `none`, or indices or UUIDs with their models and optionally their memory, as in
    /// `0:a100,1:a100:80G`.
    pub gpus: String,
    /// A GPU is used outside once other processes compute on it with this many mebibytes. 0: GPUs
    /// are given out even if they are used outside or faulty.
    pub gpu_busy_mib: u32,
    /// The kind of CDI devices by which Docker knows the GPUs, such as `amd.com/gpu`. Empty: the
    /// kind that the engine lists them under, or else its `nvidia` driver.
    pub gpu_cdi_kind: String,
    /// Devices for jobs on the host network, such as `["/dev/infiniband"]`. With any, those jobs
    /// may also lock all their memory.
    pub rdma_devices: Vec<String>,
    /// User id of jobs whose owner has none.
    pub default_uid: u32,
    /// Group id of jobs whose owner has none.
    pub default_gid: u32,
    /// Interval at which the resource usage of a running attempt is sampled, in milliseconds.
    pub usage_interval_ms: u64,
    /// File to which the `mock` runtime appends a line at each start and exit; empty: none.
    pub mock_trace: String,
}

/// `[storage]`: job directories.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageConfig {
    /// Mount point of storage shared by the nodes; empty: job directories are on the local disk.
    pub shared_dir: PathBuf,
    /// Days for which the directories of finished attempts are kept.
    pub retention_days: u64,
    /// Mebibytes to keep free in the file system of the job directories. Below it, the node gets no
    /// new jobs, and removes the directories that have a verified kept copy. 0: no limit.
    pub min_free_mib: u64,
    /// Hours for which the directory of a finished attempt is kept even then.
    pub retention_min_hours: u64,
    /// Whether a node below `min_free_mib` also removes results that have no copy, oldest first.
    pub evict_unkept: bool,
    /// Mebibytes of scratch space offered to jobs; 0: none. The disk needs 9 % more than that.
    pub scratch_mib: u64,
    /// Directory on a local disk for the scratch space; empty: the data directory.
    pub scratch_dir: PathBuf,
}

impl Default for StorageConfig {
    fn default() -> Self {
        StorageConfig {
            shared_dir: PathBuf::new(),
            retention_days: 30,
            min_free_mib: 1_024,
            retention_min_hours: 24,
            evict_unkept: false,
            scratch_mib: 0,
            scratch_dir: PathBuf::new(),
        }
    }
}

impl StorageConfig {
    /// Root of the shared storage, if configured.
    pub fn shared_dir(&self) -> Option<PathBuf> {
        let named = !self.shared_dir.as_os_str().is_empty();
        named.then(|| self.shared_dir.clone())
    }
}

/// `[raft]`: elections, snapshots and disk space; heads only.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftConfig {
    /// Heartbeat interval of the Raft leader.
    pub heartbeat_interval_ms: u64,
    /// Minimum election timeout.
    pub election_timeout_min_ms: u64,
    /// Maximum election timeout.
    pub election_timeout_max_ms: u64,
    /// Log entries between two snapshots.
    pub snapshot_threshold: u64,
    /// Log entries kept after a snapshot, so that slow followers need no snapshot.
    pub trailing_logs: u64,
    /// Mebibytes to keep free on the disk of the data directory. Below it, this head accepts no new
    /// jobs while it is leader; the rest is reserved for running and finishing accepted ones.
    pub min_free_mib: u64,
}

/// `[log]`: logging on standard error.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogConfig {
    /// `error`, `warn`, `info`, `debug`, `trace`, or per-module directives of `tracing`.
    pub filter: String,
    /// Write one JSON object per line instead of text.
    pub json: bool,
}

impl NodeConfig {
    /// Address of the SSH gateway, unless it is turned off.
    pub fn ssh_address(&self) -> Option<SocketAddr> {
        self.ssh_listen.parse().ok()
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        NodeConfig {
            name: String::new(),
            data_dir: PathBuf::from("/var/lib/godocker"),
            peer_listen: SocketAddr::from(([0, 0, 0, 0], 8443)),
            api_listen: SocketAddr::from(([0, 0, 0, 0], 8443)),
            ssh_listen: "0.0.0.0:2222".into(),
            advertise: String::new(),
            tls_names: Vec::new(),
            site_certificates: Vec::new(),
            identity_programs: "/etc/godocker/identity".into(),
            scheduler_programs: "/etc/godocker/scheduler".into(),
        }
    }
}

impl Default for RuntimeConfig {
    fn default() -> Self {
        RuntimeConfig {
            kind: RuntimeChoice::Auto,
            require_digests: false,
            docker_socket: "unix:///var/run/docker.sock".into(),
            docker_network: "godocker".into(),
            docker_port_range: String::new(),
            pull_timeout_minutes: 240,
            image_gc_high_percent: 85,
            image_gc_low_percent: 80,
            cpus: 0.0,
            cpuset: "auto".into(),
            memory_mib: 0,
            shared: false,
            system_cpus: 0.5,
            system_memory_mib: 2_048,
            gpus: "auto".into(),
            gpu_busy_mib: 256,
            gpu_cdi_kind: String::new(),
            rdma_devices: Vec::new(),
            default_uid: 65_534,
            default_gid: 65_534,
            usage_interval_ms: 1_000,
            mock_trace: String::new(),
        }
    }
}

impl Default for RaftConfig {
    fn default() -> Self {
        RaftConfig {
            heartbeat_interval_ms: 50,
            election_timeout_min_ms: 150,
            election_timeout_max_ms: 300,
            snapshot_threshold: 50_000,
            trailing_logs: 20_000,
            min_free_mib: 512,
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            filter: "info".into(),
            json: false,
        }
    }
}

/// Error in the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file exists and cannot be read.
    #[error("cannot read {path}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The file has a syntax error, an unknown key or a value of the wrong type.
    #[error("{path}: {reason}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// Message with line and known keys.
        reason: String,
    },
    /// An environment variable that overrides a key is invalid.
    #[error("environment variable {name}: {reason}")]
    Variable {
        /// Name of the variable.
        name: String,
        /// The reason.
        reason: String,
    },
    /// A value is out of range.
    #[error("{field}: {reason}")]
    Invalid {
        /// The key, as `section.key`.
        field: &'static str,
        /// The reason, with the allowed values.
        reason: String,
    },
}

impl Config {
    /// Reads the file, then the environment. A missing file is an error only if `required`.
    ///
    /// # Errors
    /// [`ConfigError`], with the name of the key.
    pub fn read(
        path: &Path,
        required: bool,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Config, ConfigError> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !required => {
                String::new()
            }
            Err(source) => {
                return Err(ConfigError::Unreadable {
                    path: path.into(),
                    source,
                });
            }
        };
        let malformed = |reason: String| ConfigError::Malformed {
            path: path.into(),
            reason,
        };
        let mut table: toml::Table = toml::from_str(&text).map_err(|e| malformed(e.to_string()))?;
        // Parsed alone first, so that errors have line numbers.
        let mut config: Config = toml::from_str(&text).map_err(|e| malformed(e.to_string()))?;
        for (name, value) in variables {
            override_key(&mut table, &name, &value)?;
            config =
                table
                    .clone()
                    .try_into()
                    .map_err(|e: toml::de::Error| ConfigError::Variable {
                        name,
                        reason: e.message().to_string(),
                    })?;
        }
        config.validate()?;
        Ok(config)
    }

    fn validate(&self) -> Result<(), ConfigError> {
        let raft = &self.raft;
        let invalid = |field, reason: String| Err(ConfigError::Invalid { field, reason });
        if raft.election_timeout_min_ms < raft.heartbeat_interval_ms.saturating_mul(2) {
            let reason = format!(
                "must be at least twice raft.heartbeat_interval_ms ({})",
                raft.heartbeat_interval_ms
            );
            return invalid("raft.election_timeout_min_ms", reason);
        }
        if raft.election_timeout_max_ms <= raft.election_timeout_min_ms {
            let reason = format!(
                "must be more than raft.election_timeout_min_ms ({})",
                raft.election_timeout_min_ms
            );
            return invalid("raft.election_timeout_max_ms", reason);
        }
        if !self.runtime.cpus.is_finite() || self.runtime.cpus < 0.0 {
            return invalid(
                "runtime.cpus",
                "must be a number of CPUs, or 0 for all".into(),
            );
        }
        // For -1, the kernel keeps the ID that a process has.
        for (field, id) in [
            ("runtime.default_uid", self.runtime.default_uid),
            ("runtime.default_gid", self.runtime.default_gid),
        ] {
            if id == u32::MAX {
                return invalid(field, format!("must be below {id}"));
            }
        }
        if !(0.0..1e6).contains(&self.runtime.system_cpus) {
            return invalid("runtime.system_cpus", "must be a number of CPUs".into());
        }
        if !crate::topology::is_valid(&self.runtime.cpuset) {
            return invalid(
                "runtime.cpuset",
                "use `auto`, `none`, or a list such as `0-3,8`".into(),
            );
        }
        if let Err(reason) = crate::gpus::parse(&self.runtime.gpus) {
            return invalid("runtime.gpus", reason);
        }
        let ports = &self.runtime.docker_port_range;
        if !ports.is_empty() && !is_port_range(ports) {
            let reason =
                format!("invalid port range `{ports}`: use the form `20000-29999`, or empty");
            return invalid("runtime.docker_port_range", reason);
        }
        if !self.runtime.gpu_cdi_kind.is_empty() && !self.runtime.gpu_cdi_kind.contains('/') {
            return invalid(
                "runtime.gpu_cdi_kind",
                "use VENDOR/CLASS, as in amd.com/gpu".into(),
            );
        }
        if self.storage.scratch_dir.is_relative() && self.storage.scratch_dir != PathBuf::new() {
            return invalid("storage.scratch_dir", "must be an absolute path".into());
        }
        if !self
            .runtime
            .rdma_devices
            .iter()
            .all(|path| path.starts_with("/dev/"))
        {
            return invalid("runtime.rdma_devices", "must be paths below /dev".into());
        }
        if self.runtime.pull_timeout_minutes == 0 {
            return invalid("runtime.pull_timeout_minutes", "must be at least 1".into());
        }
        let (low, high) = (
            self.runtime.image_gc_low_percent,
            self.runtime.image_gc_high_percent,
        );
        if high > 100 {
            return invalid(
                "runtime.image_gc_high_percent",
                "must be at most 100".into(),
            );
        }
        if low > high {
            let reason = format!("must be at most runtime.image_gc_high_percent ({high})");
            return invalid("runtime.image_gc_low_percent", reason);
        }
        if !self.node.data_dir.is_absolute() {
            let reason = format!("`{}` is not an absolute path", self.node.data_dir.display());
            return invalid("node.data_dir", reason);
        }
        if !self.node.ssh_listen.is_empty() && self.node.ssh_address().is_none() {
            let reason = "must be an IP address and a port, as in `0.0.0.0:2222`, or empty";
            return invalid("node.ssh_listen", reason.into());
        }
        let others = (self.image_cache.invalid_field())
            .or(self.backup.invalid_field())
            .or(self.bucket.invalid_field())
            .or(self.proxy.invalid_field())
            .or(self.hooks.invalid_field());
        if let Some((field, reason)) = self.influxdb.invalid_field().or(others) {
            return invalid(field, reason);
        }
        if let Some(shared) = self.storage.shared_dir()
            && (!shared.is_absolute() || shared.parent().is_none())
        {
            let reason = format!("`{}` is not a directory below `/`", shared.display());
            return invalid("storage.shared_dir", reason);
        }
        Ok(())
    }
}

/// True if the text is a port range `first-last`.
fn is_port_range(text: &str) -> bool {
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    let range = text.split_once('-');
    let range = range.and_then(|(first, last)| port(first).zip(port(last)));
    range.is_some_and(|(first, last)| first <= last)
}

/// Applies one environment variable: `GODOCKER_NODE__DATA_DIR=/x` sets `data_dir` of `[node]`.
/// Variables without `__` are ignored.
fn override_key(table: &mut toml::Table, name: &str, value: &str) -> Result<(), ConfigError> {
    let Some(path) = name.strip_prefix(ENV_PREFIX) else {
        return Ok(());
    };
    let Some((section, key)) = path.split_once("__") else {
        return Ok(());
    };
    let (section, key) = (section.to_lowercase(), key.to_lowercase());
    let invalid = |reason: String| ConfigError::Variable {
        name: name.into(),
        reason,
    };
    let known = toml::Value::try_from(Config::default()).map_err(|e| invalid(e.to_string()))?;
    let Some(default) = known.get(&section).and_then(|section| section.get(&key)) else {
        return Err(invalid(format!(
            "unknown key `{key}` in section `[{section}]`"
        )));
    };
    let parsed = match default {
        toml::Value::String(_) => toml::Value::String(value.into()),
        _ => parse_value(value).ok_or_else(|| {
            invalid(format!(
                "`{value}` does not have the type of the default `{default}`"
            ))
        })?,
    };
    let parsed = match (default, parsed) {
        (toml::Value::Float(_), toml::Value::Integer(number)) =>
        {
            #[allow(clippy::cast_precision_loss, reason = "a number of CPUs is small")]
            toml::Value::Float(number as f64)
        }
        (_, parsed) => parsed,
    };
    if parsed.type_str() != default.type_str() {
        return Err(invalid(format!(
            "`{value}` must be a {}",
            default.type_str()
        )));
    }
    let entry = table
        .entry(section)
        .or_insert_with(|| toml::Value::Table(toml::Table::new()));
    if let Some(entry) = entry.as_table_mut() {
        entry.insert(key, parsed);
    }
    Ok(())
}

fn parse_value(value: &str) -> Option<toml::Value> {
    let line = format!("value = {value}");
    toml::from_str::<toml::Table>(&line).ok()?.remove("value")
}

#[cfg(test)]
mod tests;
