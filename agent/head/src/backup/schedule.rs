//! Backups on a schedule. The names of the files in the directory say when the next one is due, so
//! the schedule survives restarts, and heads may share a directory.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api::backend::files::Blobs;
use api_types::cluster::snapshot::parse_passphrase;
use futures_util::StreamExt;
use model::cluster::alarm;
use model::command::{AuditedAction, SetAlarm};
use model::history::accounting::{Actor, AuditResult};
use model::store::ReplicatedStore;
use model::{Bytes, Command, State, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::kept::{KeptDir, lasting_blobs};
use super::scrub::Scrubber;
use super::{Backups, Prepared, cluster_cipher, read_keys, utc};

/// Longest time between two checks whether a backup is due, and before a failed one is repeated.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Delay before the next check while there is no leader.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
/// Acts in the audit events of scheduled backups. Not a valid user name.
const SCHEDULE_USER: &str = "(schedule)";
const EXTENSION: &str = ".snap";
/// Precedes the extension of a backup that lacks uploads or history.
const INCOMPLETE: &str = ".incomplete";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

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
    /// Number of complete backups of this cluster to keep in the directory.
    pub keep: usize,
    /// Space in MiB that backups leave free on the disk of the directory. On the disk of the data
    /// directory, they also leave the reserves of `[raft]` and `[storage]` free.
    pub min_free_mib: u64,
}

/// A backup in the directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Saved {
    /// In whole seconds.
    taken_at: Timestamp,
    is_complete: bool,
}

impl Default for BackupConfig {
    fn default() -> Self {
        BackupConfig {
            dir: PathBuf::new(),
            passphrase_file: "/etc/godocker/backup.passphrase".into(),
            interval_seconds: 21_600,
            keep: 28,
            min_free_mib: 1_024,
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
    /// Saves backups on the schedule, until dropped. A failed or incomplete one raises the alarm
    /// `backup`.
    pub async fn run_schedule(self: Arc<Self>, config: BackupConfig) {
        let interval = Duration::from_secs(config.interval_seconds);
        let mut verified_at = None;
        loop {
            // A head without a quorum would replace good backups by outdated ones.
            if self.raft.barrier().await.is_err() {
                sleep(LEADER_INTERVAL).await;
                continue;
            }
            let scrubbed = self.scrub_if_due(&config, interval, &mut verified_at).await;
            let dir = config.dir.display();
            if let Err(error) = self.save_if_due(&config, interval).await {
                self.raise_alarm(format!("cannot save a backup in {dir}: {error}"))
                    .await;
            } else if let Err(error) = scrubbed {
                self.raise_alarm(format!("cannot verify the files in {dir}: {error}"))
                    .await;
            }
            sleep(interval.min(CHECK_INTERVAL_MAX)).await;
        }
    }

    /// Restores lost blobs, and verifies the next ones if a backup is due.
    async fn scrub_if_due(
        &self,
        config: &BackupConfig,
        interval: Duration,
        verified_at: &mut Option<Instant>,
    ) -> io::Result<()> {
        if self.raft.read().uploads().lost_count() > 0 {
            self.scrub(&config.dir, Scrubber::restore_lost).await?;
        }
        let earlier = list(&config.dir, &self.file_prefix()).await?;
        let is_backup_due = is_due(&earlier, self.raft.now(), interval, self.rotated_at());
        // A failed backup is repeated far more often than blobs need to be read.
        if is_backup_due && verified_at.is_none_or(|at| at.elapsed() >= interval / 2) {
            *verified_at = Some(Instant::now());
            self.scrub(&config.dir, Scrubber::verify_next).await??;
        }
        Ok(())
    }

    fn file_prefix(&self) -> String {
        let cluster = self.raft.read().meta().cluster.to_string();
        format!("godocker-{cluster:.8}-")
    }

    async fn save_if_due(&self, config: &BackupConfig, interval: Duration) -> io::Result<()> {
        let prefix = self.file_prefix();
        let earlier = list(&config.dir, &prefix).await?;
        let (taken_at, node) = (self.raft.now(), self.raft.status().node);
        if !is_due(&earlier, taken_at, interval, self.rotated_at()) {
            return Ok(());
        }
        let unfinished = config.dir.join(format!(".{prefix}{node}.part"));
        let written = self.write_file(config, &unfinished, taken_at).await;
        if written.is_err() {
            // It may not have been created.
            let _ = fs::remove_file(&unfinished).await;
        }
        let lacks = written?;
        let new = Saved {
            taken_at: Timestamp(taken_at.0 - taken_at.0 % 1_000),
            is_complete: lacks.is_none(),
        };
        let path = config.dir.join(new.file_name(&prefix));
        fs::rename(&unfinished, &path).await?;
        File::open(&config.dir).await?.sync_all().await?;
        for old in displaced(earlier, new, config.keep) {
            remove(&config.dir.join(old.file_name(&prefix))).await?;
        }
        self.record(&path, taken_at, lacks).await;
        let oldest = list(&config.dir, &prefix)
            .await?
            .iter()
            .map(|saved| saved.taken_at)
            .min()
            .unwrap_or_default();
        let kept = KeptDir::new(&config.dir, &self.raft.read().meta().cluster.to_string());
        spawn_blocking(move || kept.remove_before(oldest)).await?
    }

    /// Runs a method of the scrubber for the backups in `dir`, on a thread that may block.
    async fn scrub<T: Send + 'static>(
        &self,
        dir: &Path,
        method: fn(&Scrubber, &State) -> T,
    ) -> io::Result<T> {
        let state = self.raft.read();
        let keys_dir = self.keys_dir.clone();
        let keys = spawn_blocking(move || read_keys(&keys_dir)).await??;
        let scrubber = Scrubber {
            dir: KeptDir::new(dir, &state.meta().cluster.to_string()),
            cipher: cluster_cipher(&keys)?,
            uploads: self.uploads.clone(),
            head: self.raft.status().node,
        };
        Ok(spawn_blocking(move || method(&scrubber, &state)).await?)
    }

    /// Moves the blobs that never expire from the file of a backup into the directory beside it.
    async fn save_kept(
        &self,
        prepared: &mut Prepared,
        dir: &Path,
        taken_at: Timestamp,
        reserve: u64,
    ) -> io::Result<()> {
        let state = prepared.export.state.clone();
        let lasting = spawn_blocking(move || lasting_blobs(&state)).await?;
        let blobs = Blobs::from_iter(prepared.blobs.extract_if(.., |blob| lasting.contains(blob)));
        if blobs.is_empty() {
            return Ok(());
        }
        prepared.beside = blobs.clone();
        let (kept, disk) = (
            KeptDir::new(dir, &prepared.manifest.cluster),
            File::open(dir).await?,
        );
        prepared.manifest.kept_list = Some(kept.list_path(taken_at));
        let (cipher, node) = (cluster_cipher(&prepared.keys)?, self.raft.status().node);
        let (uploads, runtime) = (self.uploads.clone(), tokio::runtime::Handle::current());
        spawn_blocking(move || {
            kept.save(&blobs, (taken_at, node), &cipher, |user, blob| {
                check_space(&disk, blob.size.into(), reserve)?;
                runtime
                    .block_on(uploads.read_any(user, blob))
                    .map_err(io::Error::other)
            })
        })
        .await?
    }

    /// When the last rotation of the CA has finished.
    fn rotated_at(&self) -> Option<Timestamp> {
        let state = self.raft.read();
        state.authority().rotation.as_ref()?.finished_at
    }

    /// Returns what the backup lacks.
    async fn write_file(
        &self,
        config: &BackupConfig,
        path: &Path,
        taken_at: Timestamp,
    ) -> io::Result<Option<String>> {
        let name = config.passphrase_file.display().to_string();
        let invalid = |reason: String| io::Error::other(format!("{name}: {reason}"));
        let text = fs::read_to_string(&config.passphrase_file).await;
        let text = text.map_err(|error| invalid(error.to_string()))?;
        let passphrase = parse_passphrase(&text).map_err(invalid)?.to_owned();
        remove(path).await?;
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(path).await?;
        let reserve = self.reserve(config).await?;
        check_space(&file, 0, reserve)?;
        let mut prepared = self.prepare(taken_at).await?;
        self.save_kept(&mut prepared, &config.dir, taken_at, reserve)
            .await?;
        check_space(&file, prepared.blob_bytes(), reserve)?;
        let lacks = prepared.manifest.lacks();
        let mut content = pin!(self.start(prepared, passphrase));
        while let Some(piece) = content.next().await {
            let piece = piece?;
            check_space(&file, piece.len() as u64, reserve)?;
            file.write_all(&piece).await?;
        }
        file.flush().await?;
        file.sync_all().await?;
        Ok(lacks)
    }

    /// The bytes that backups leave free.
    async fn reserve(&self, config: &BackupConfig) -> io::Result<u64> {
        let own = config.min_free_mib.saturating_mul(1 << 20);
        let data = fs::metadata(self.raft.dir()).await?;
        if fs::metadata(&config.dir).await?.dev() == data.dev() {
            return Ok(own.saturating_add(self.uploads.store().min_free()));
        }
        Ok(own)
    }

    async fn record(&self, path: &Path, taken_at: Timestamp, lacks: Option<String>) {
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
        if let Some(lacks) = lacks {
            let problem = format!("has saved an incomplete backup, which lacks {lacks}");
            return self.raise_alarm(problem).await;
        }
        self.propose(Command::RecordBackup(taken_at)).await;
        self.set_alarm(None).await;
    }

    /// The problem follows the name of this head.
    async fn raise_alarm(&self, problem: String) {
        tracing::error!("this head {problem}");
        let head = self.raft.status().node;
        let head = self.raft.read().node(head).map(|head| head.name.clone());
        let head = head.unwrap_or_default();
        self.set_alarm(Some(format!("{head} {problem}"))).await;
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

impl Prepared {
    fn blob_bytes(&self) -> u64 {
        let sizes = self.blobs.iter().map(|(_, blob)| u64::from(blob.size));
        sizes.sum()
    }
}

impl Saved {
    fn parse(name: &str, prefix: &str) -> Option<Saved> {
        let stem = name.strip_prefix(prefix)?.strip_suffix(EXTENSION)?;
        let time = stem.strip_suffix(INCOMPLETE);
        let parsed = jiff::civil::DateTime::strptime(TIME_FORMAT, time.unwrap_or(stem)).ok()?;
        let at = jiff::tz::Offset::UTC.to_timestamp(parsed).ok()?;
        Some(Saved {
            taken_at: Timestamp(u64::try_from(at.as_millisecond()).ok()?),
            is_complete: time.is_none(),
        })
    }

    fn file_name(&self, prefix: &str) -> String {
        let time = utc(self.taken_at).strftime(TIME_FORMAT);
        let mark = if self.is_complete { "" } else { INCOMPLETE };
        format!("{prefix}{time}{mark}{EXTENSION}")
    }
}

/// True unless a backup is within the interval of `now`. One that a wrong clock has dated far
/// ahead neither delays the next, nor makes it due at every check.
fn is_due(
    saved: &[Saved],
    now: Timestamp,
    interval: Duration,
    rotated_at: Option<Timestamp>,
) -> bool {
    // Nodes do not trust a cluster that is restored from before the last rotation of the CA.
    let rotated_at = rotated_at.filter(|at| *at <= now);
    !saved.iter().any(|backup| {
        Duration::from_millis(backup.taken_at.0.abs_diff(now.0)) < interval
            && rotated_at.is_none_or(|at| backup.taken_at > at)
    })
}

/// The backups to remove once `new` is saved: a complete one after `keep` newer complete ones, and
/// an incomplete one after `keep` newer ones. Those that are dated after `new` stay.
fn displaced(mut saved: Vec<Saved>, new: Saved, keep: usize) -> Vec<Saved> {
    saved.retain(|backup| *backup < new);
    saved.push(new);
    saved.sort();
    let mut newer_complete = 0;
    let mut displaced = Vec::new();
    for (newer, backup) in saved.into_iter().rev().enumerate() {
        let successors = if backup.is_complete {
            newer_complete
        } else {
            newer
        };
        newer_complete += usize::from(backup.is_complete);
        if successors >= keep {
            displaced.push(backup);
        }
    }
    displaced
}

/// Fails if `bytes` more would leave less than the reserve free.
fn check_space(file: &File, bytes: u64, reserve: u64) -> io::Result<()> {
    let disk = nix::sys::statvfs::fstatvfs(file)?;
    let free = disk.blocks_available().saturating_mul(disk.fragment_size());
    // Some file systems of object stores report no size.
    if disk.blocks() == 0 || free.saturating_sub(bytes) >= reserve {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "it would leave less than {} free: make room, or lower `backup.min_free_mib`",
        Bytes(reserve)
    )))
}

/// Lists the backups with this prefix.
async fn list(dir: &Path, prefix: &str) -> io::Result<Vec<Saved>> {
    let (mut entries, mut saved) = (fs::read_dir(dir).await?, Vec::new());
    while let Some(entry) = entries.next_entry().await? {
        saved.extend(Saved::parse(&entry.file_name().to_string_lossy(), prefix));
    }
    Ok(saved)
}

/// Succeeds if there is no such file: another head may have removed it.
async fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn at(hours: u64, is_complete: bool) -> Saved {
        Saved {
            taken_at: Timestamp(hours * HOUR),
            is_complete,
        }
    }

    #[test]
    fn name_has_the_time_and_the_completeness() {
        assert_eq!(at(25, true).file_name("a-"), "a-19700102T010000Z.snap");
        for backup in [at(25, true), at(25, false)] {
            assert_eq!(Saved::parse(&backup.file_name("a-"), "a-"), Some(backup));
        }
        assert_eq!(Saved::parse("a-mine.snap", "a-"), None);
    }

    #[test]
    fn incomplete_backup_displaces_no_complete_one() {
        let saved = vec![at(1, true), at(2, true), at(3, false), at(4, false)];
        assert_eq!(displaced(saved.clone(), at(5, false), 2), [at(3, false)]);
        assert_eq!(
            displaced(saved, at(5, true), 2),
            [at(3, false), at(1, true)]
        );
    }

    #[test]
    fn wrong_clock_neither_repeats_backups_nor_displaces_the_others() {
        let saved = vec![at(100, true), at(106, true), at(9_000, true)];
        let interval = Duration::from_millis(6 * HOUR);
        let is_due_at = |hours| is_due(&saved, Timestamp(hours * HOUR), interval, None);
        assert_eq!([107, 112, 9_001].map(is_due_at), [false, true, false]);
        assert_eq!(displaced(saved.clone(), at(112, true), 3), []);
        assert_eq!(displaced(saved, at(1, true), 1), []);
    }
}
