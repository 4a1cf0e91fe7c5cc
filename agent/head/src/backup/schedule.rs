//! Backups on a schedule. The files in the directory say when the next one is due, so the schedule
//! survives restarts, and heads may share a directory.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api_types::cluster::snapshot::parse_passphrase;
use futures_util::StreamExt;
use model::cluster::alarm;
use model::command::{AuditedAction, SetAlarm};
use model::history::accounting::{Actor, AuditResult};
use model::store::ReplicatedStore;
use model::{Command, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

use super::{Backups, utc};

/// Longest time between two checks whether a backup is due, and before a failed one is repeated.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Delay before the next check while there is no leader.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
/// Acts in the audit events of scheduled backups. Not a valid user name.
const SCHEDULE_USER: &str = "(schedule)";
const EXTENSION: &str = ".snap";

/// `[backup]`: backups on a schedule; heads only.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BackupConfig {
    /// Existing directory in which this head saves backups; empty: it saves none.
    pub dir: PathBuf,
    /// File with the passphrase that encrypts them. Keep a copy elsewhere.
    pub passphrase_file: PathBuf,
    /// Seconds between two backups.
    pub interval_seconds: u64,
    /// Number of backups of this cluster to keep in the directory.
    pub keep: usize,
}

impl Default for BackupConfig {
    fn default() -> Self {
        BackupConfig {
            dir: PathBuf::new(),
            passphrase_file: "/etc/godocker/backup.passphrase".into(),
            interval_seconds: 21_600,
            keep: 28,
        }
    }
}

impl BackupConfig {
    /// True if this head saves backups.
    pub fn is_enabled(&self) -> bool {
        !self.dir.as_os_str().is_empty()
    }

    /// Returns the first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        let (path, number) = ("must be an absolute path", "must be at least 1");
        let is_relative = self.is_enabled() && self.dir.is_relative();
        let checks = [
            ("backup.dir", is_relative, path),
            (
                "backup.interval_seconds",
                self.interval_seconds == 0,
                number,
            ),
            ("backup.keep", self.keep == 0, number),
        ];
        let invalid = checks.into_iter().find(|(_, is_invalid, _)| *is_invalid);
        invalid.map(|(field, _, reason)| (field, reason.into()))
    }
}

impl Backups {
    /// Saves backups on the schedule, until dropped. A failure raises the alarm `backup`.
    pub async fn run_schedule(self: Arc<Self>, config: BackupConfig) {
        let interval = Duration::from_secs(config.interval_seconds);
        loop {
            // A head without a quorum would replace good backups by outdated ones.
            if self.raft.barrier().await.is_err() {
                sleep(LEADER_INTERVAL).await;
                continue;
            }
            match self.save_if_due(&config, interval).await {
                Ok(None) => {}
                Ok(Some((path, taken_at))) => self.record(&path, taken_at).await,
                Err(error) => {
                    let state = self.raft.read();
                    let head = state.node(self.raft.status().node);
                    let head = head.map(|head| head.name.clone()).unwrap_or_default();
                    drop(state);
                    let dir = config.dir.display().to_string();
                    tracing::error!(%error, dir, "cannot save a backup");
                    let message = format!("{head} cannot save a backup in {dir}: {error}");
                    self.set_alarm(Some(message)).await;
                }
            }
            sleep(interval.min(CHECK_INTERVAL_MAX)).await;
        }
    }

    async fn save_if_due(
        &self,
        config: &BackupConfig,
        interval: Duration,
    ) -> io::Result<Option<(PathBuf, Timestamp)>> {
        let prefix = format!(
            "godocker-{:.8}-",
            self.raft.read().meta().cluster.to_string()
        );
        let earlier = list(&config.dir, &prefix).await?;
        let path_at = |time: Timestamp| {
            let time = utc(time).strftime("%Y%m%dT%H%M%SZ").to_string();
            config.dir.join(format!("{prefix}{time}{EXTENSION}"))
        };
        let (taken_at, node) = (self.raft.now(), self.raft.status().node);
        // Nodes do not trust a cluster that is restored from before the last rotation of the CA.
        let rotated = self.rotated_at().filter(|at| *at <= taken_at).map(path_at);
        let has_current_ca = |path: &&PathBuf| rotated.as_ref().is_none_or(|it| *path > it);
        if let Some(newest) = earlier.last().filter(has_current_ca) {
            let age = fs::metadata(newest).await?.modified()?.elapsed();
            // The clock of a file server may be ahead.
            if age.unwrap_or_else(|ahead| ahead.duration()) < interval {
                return Ok(None);
            }
        }
        let path = path_at(taken_at);
        let unfinished = config.dir.join(format!(".{prefix}{node}.part"));
        let written = self.write_file(config, &unfinished, taken_at).await;
        if written.is_err() {
            // It may not have been created.
            let _ = fs::remove_file(&unfinished).await;
        }
        written?;
        fs::rename(&unfinished, &path).await?;
        File::open(&config.dir).await?.sync_all().await?;
        let earlier = earlier.iter().rev().filter(|earlier| **earlier != path);
        for expired in earlier
            .skip(config.keep.saturating_sub(1))
            .collect::<Vec<_>>()
        {
            remove(expired).await?;
        }
        Ok(Some((path, taken_at)))
    }

    /// When the last rotation of the CA has finished.
    fn rotated_at(&self) -> Option<Timestamp> {
        let state = self.raft.read();
        state.authority().rotation.as_ref()?.finished_at
    }

    async fn write_file(
        &self,
        config: &BackupConfig,
        path: &Path,
        taken_at: Timestamp,
    ) -> io::Result<()> {
        let name = config.passphrase_file.display().to_string();
        let invalid = |reason: String| io::Error::other(format!("{name}: {reason}"));
        let text = fs::read_to_string(&config.passphrase_file).await;
        let text = text.map_err(|error| invalid(error.to_string()))?;
        let passphrase = parse_passphrase(&text).map_err(invalid)?.to_owned();
        remove(path).await?;
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(path).await?;
        let mut content = pin!(self.start(taken_at, passphrase).await?);
        while let Some(piece) = content.next().await {
            file.write_all(&piece?).await?;
        }
        file.flush().await?;
        file.sync_all().await
    }

    async fn record(&self, path: &Path, taken_at: Timestamp) {
        tracing::info!(path = %path.display(), "saved a backup");
        let action = AuditedAction {
            actor: Actor {
                user: SCHEDULE_USER.into(),
                ..Actor::default()
            },
            request: format!("save {}", path.display()),
            result: AuditResult::Done,
        };
        self.propose(Command::RecordActions(vec![action])).await;
        self.propose(Command::RecordBackup(taken_at)).await;
        self.set_alarm(None).await;
    }

    async fn set_alarm(&self, message: Option<String>) {
        let name = alarm::BACKUP.to_owned();
        let is_raised = self.raft.read().alarms().any(|alarm| alarm.name == name);
        if is_raised || message.is_some() {
            self.propose(Command::SetAlarm(SetAlarm { name, message }))
                .await;
        }
    }

    async fn propose(&self, command: Command) {
        if let Err(error) = self.raft.propose(command).await {
            tracing::warn!(%error, "cannot record the result of a backup");
        }
    }
}

/// Lists the backups with this prefix, oldest first.
async fn list(dir: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let (mut entries, mut paths) = (fs::read_dir(dir).await?, Vec::new());
    while let Some(entry) = entries.next_entry().await? {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(prefix) && name.ends_with(EXTENSION) {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

/// Succeeds if there is no such file: another head may have removed it.
async fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
