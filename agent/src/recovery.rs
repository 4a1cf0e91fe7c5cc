//! Disaster recovery on a stopped node: `goagent recover` and `goagent restore` make it the only
//! head of its cluster, and `goagent reconnect` tells another node where that head is.
//!
//! The new databases are built beside the old ones, which are moved aside and never deleted.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use api_types::cluster::snapshot::{Manifest, parse_passphrase};
use clap::Args;
use futures_util::future::join_all;
use head::backup::{Keys, load_ca};
use model::cluster::recovery::{RECOVERY_USER, Recover};
use model::files::upload::describe;
use model::nodes::NodeRole;
use model::{EntryMeta, JobId, NodeId, Reply, State};
use raft::Recovery;
use transport::message::HeadAddr;
use transport::tls::NodeKey;
use transport::{Endpoint, Identity, Protocol};
use worker::{StateDb, StateDbError};

use crate::bootstrap;
use crate::config::Config;
use crate::identity::{self, DataDir, NodeRecord};

/// Job ids that a recovery skips at least, because the lost log may have assigned them.
const SKIPPED_JOBS_MIN: u64 = 1_000_000;
/// Further ids that it skips for each second since the last entry that is left.
const SKIPPED_JOBS_PER_SECOND: u64 = 100;
/// Lists the jobs that only a recovery holds, in the data directory.
const HELD_JOBS_FILE: &str = "held-jobs";
/// Lists the jobs that a user had held before a recovery did, in the data directory.
const ALREADY_HELD_JOBS_FILE: &str = "already-held-jobs";

/// Arguments of `goagent recover`.
#[derive(Args)]
pub struct RecoverArgs {
    /// ID of the next job [default: a million above the last known one, and 100 for each second
    /// since]
    #[arg(long, value_name = "ID")]
    next_job_id: Option<u64>,
    /// Confirm that all other heads are stopped or lost, and will be excluded for good
    #[arg(long, short)]
    yes: bool,
    /// Continue even if uploads or environments are neither on this head nor in the backup
    #[arg(long)]
    lose_uploads: bool,
}

/// Arguments of `goagent restore`.
#[derive(Args)]
pub struct RestoreArgs {
    /// A backup from `goctl admin snapshot save`, or from the schedule
    file: PathBuf,
    /// File with the passphrase of the backup
    #[arg(long, value_name = "FILE")]
    passphrase_file: PathBuf,
    /// Only decrypt and load the backup; possible while the node runs
    #[arg(long, conflicts_with_all = ["yes", "next_job_id", "lose_uploads"])]
    check: bool,
    /// With --check: keep the history of the backup as history.restored in the data directory
    #[arg(long, requires = "check")]
    extract_history: bool,
    #[command(flatten)]
    recover: RecoverArgs,
}

/// A directory for the new databases, which is removed when dropped.
pub(crate) struct Staging(pub(crate) PathBuf);

impl Staging {
    fn create(dir: &DataDir, name: &str) -> anyhow::Result<Staging> {
        dir.create()?;
        let path = dir.0.join(name);
        if path.exists() {
            fs::remove_dir_all(&path).with_context(|| path.display().to_string())?;
        }
        fs::create_dir(&path).with_context(|| path.display().to_string())?;
        Ok(Staging(path))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, path = %self.0.display(), "cannot remove a directory");
        }
    }
}

/// What the cluster continues from.
struct Source {
    recovery: Recovery,
    staging: Staging,
    keys: Keys,
    /// The node in the data directory, if there is one.
    node: Option<NodeRecord>,
    /// For the audit log.
    request: String,
}

/// Makes this surviving head the only one. Returns the text to print.
///
/// # Errors
/// If the node runs or is no head, its data is damaged, or another head responds.
pub async fn recover(config: &Config, args: &RecoverArgs) -> anyhow::Result<String> {
    let dir = DataDir(config.node.data_dir.clone());
    let node = dir.load()?;
    ensure!(node.head, "{} is a worker: run this on a head", node.name);
    let _lock = lock(&dir)?;
    let staging = Staging::create(&dir, "recovery.part")?;
    let source = Source {
        recovery: Recovery::of_head(NodeId(node.node), &dir.raft_dir(), &staging.0).await?,
        staging,
        keys: head::backup::read_keys(&dir.tls()).context("read the keys")?,
        request: format!("goagent recover on {}", node.name),
        node: Some(node),
    };
    continue_from(source, config, args).await
}

/// Makes this machine the only head of the cluster in a backup. Returns the text to print.
///
/// # Errors
/// If the backup is damaged, the node runs or is none of its heads, or another head responds.
pub async fn restore(config: &Config, args: &RestoreArgs) -> anyhow::Result<String> {
    let dir = DataDir(config.node.data_dir.clone());
    if args.check {
        let staging = Staging::create(&dir, "check.part")?;
        let (manifest, keys, recovery) = unpack(args, &staging)?;
        load_ca(&keys)?;
        if dir
            .load()
            .is_ok_and(|node| node.cluster == manifest.cluster)
            && !args.extract_history
        {
            check_ca_is_current(&dir, &keys, &recovery.state())?;
        }
        let gap = gap_of_backup(&manifest, &recovery.state(), &staging)?;
        let (name, index) = (manifest.cluster_name, recovery.applied());
        drop(recovery);
        if args.extract_history {
            let to = dir.0.join("history.restored");
            fs::rename(staging.0.join("history"), &to).with_context(|| to.display().to_string())?;
        }
        let backup = format!("backup of cluster {name} at log entry {index}");
        return match gap {
            None => Ok(format!("The {backup} can be restored.\n")),
            Some(gap) if args.extract_history => Ok(format!("The {backup} lacks {gap}.\n")),
            Some(gap) => bail!("the {backup} is incomplete: it loads, but lacks {gap}"),
        };
    }
    let node = dir.is_initialized().then(|| dir.load()).transpose()?;
    let _lock = node.as_ref().map(|_| lock(&dir)).transpose()?;
    let staging = Staging::create(&dir, "recovery.part")?;
    let (manifest, keys, recovery) = unpack(args, &staging)?;
    if let Some(node) = &node {
        let is_known = recovery.state().node(NodeId(node.node)).is_some();
        ensure!(
            node.head && node.cluster == manifest.cluster && is_known,
            "{} contains node {}, which is not a head in the backup: move the directory away",
            dir.0.display(),
            node.name
        );
        check_ca_is_current(&dir, &keys, &recovery.state())?;
    }
    let source = Source {
        recovery,
        staging,
        keys,
        node,
        request: format!("goagent restore of the backup of {}", manifest.taken_at),
    };
    continue_from(source, config, &args.recover).await
}

/// Replaces the heads that this node knows by the one at `addr`. Returns the text to print.
///
/// # Errors
/// If no head of the node's cluster responds there.
pub async fn reconnect(config: &Config, addr: String) -> anyhow::Result<String> {
    let dir = DataDir(config.node.data_dir.clone());
    let mut file = dir.load()?;
    let endpoint = Endpoint::dialer(&dir.identity(&file)?)?;
    let connection = endpoint.connect(&addr, None, Protocol::Worker).await?;
    let node = connection.peer().context("the head has no identity")?.node;
    connection.close("done");
    let text = format!("Found head {node} at {addr}.\nNext: systemctl restart goagent\n");
    file.set_heads(&[HeadAddr { node, addr }]);
    dir.save(&file)?;
    Ok(text)
}

/// Opens the state database, which a running `goagent` keeps locked.
fn lock(dir: &DataDir) -> anyhow::Result<StateDb> {
    match StateDb::open(&dir.state_db()) {
        Ok((db, _)) => Ok(db),
        Err(StateDbError::Database { path, reason }) => {
            let path = path.display();
            bail!("stop goagent first: cannot open {path}: {reason}")
        }
        Err(error) => Err(error.into()),
    }
}

fn unpack(args: &RestoreArgs, staging: &Staging) -> anyhow::Result<(Manifest, Keys, Recovery)> {
    let text = identity::read(&args.passphrase_file)?;
    let passphrase = parse_passphrase(&text).map_err(anyhow::Error::msg)?;
    let unpacked = head::backup::unpack(&args.file, passphrase, &staging.0);
    let (manifest, keys) = unpacked.with_context(|| args.file.display().to_string())?;
    Ok((manifest, keys, Recovery::open(&staging.0)?))
}

/// What an unpacked backup lacks. Its state says so, also if its manifest does not.
fn gap_of_backup(
    manifest: &Manifest,
    state: &State,
    staging: &Staging,
) -> anyhow::Result<Option<String>> {
    let store = blobs::Store::open(staging.0.join(head::backup::UNPACKED_UPLOADS), 0)?;
    let uploads = state.uploads();
    let lacking = uploads.complete_with(|user, blob| !store.has(user, blob));
    let lacking = lacking.filter(|(_, upload)| upload.is_backed_up());
    let lacking = describe(lacking.chain(uploads.recently_lost(state.now())));
    let segments = Some(manifest.missing_segments).filter(|count| *count > 0);
    let segments = segments.map(|count| format!("{count} of the segments of the history"));
    Ok(lacking
        .into_iter()
        .chain(segments)
        .reduce(|first, second| format!("{first} and {second}")))
}

/// The complete uploads that are neither in the data directory nor in the backup.
fn uploads_to_lose(
    dir: &DataDir,
    state: &State,
    staging: &Staging,
) -> anyhow::Result<Option<String>> {
    let own = blobs::Store::open(dir.uploads(), 0)?;
    let unpacked = blobs::Store::open(staging.0.join(head::backup::UNPACKED_UPLOADS), 0)?;
    let is_lacking = |user: &_, blob| !own.has(user, blob) && !unpacked.has(user, blob);
    let lacking = state.uploads().complete_with(is_lacking);
    Ok(describe(
        lacking.filter(|(_, upload)| upload.is_backed_up()),
    ))
}

/// Refuses to replace the CA in the data directory by an older one, whose key may be stolen.
fn check_ca_is_current(dir: &DataDir, keys: &Keys, state: &State) -> anyhow::Result<()> {
    // Damaged keys are a reason to restore.
    let Ok(local) = head::backup::read_keys(&dir.tls()).and_then(|keys| load_ca(&keys)) else {
        return Ok(());
    };
    let local = local.signer().generation.max(local.trusted().generation);
    let of_state = state.authority().profile().signed_by;
    let restored = load_ca(keys)?.signer().generation.max(of_state);
    ensure!(
        local <= restored,
        "the backup has CA {restored}, which was replaced by CA {local}: use a later backup, or \
         `goagent recover`. To return to the old CA, move {} away; all nodes must then join again",
        dir.0.display()
    );
    Ok(())
}

async fn continue_from(
    source: Source,
    config: &Config,
    args: &RecoverArgs,
) -> anyhow::Result<String> {
    let dir = DataDir(config.node.data_dir.clone());
    let (state, at) = (source.recovery.state(), source.recovery.entry());
    let next_job = args.next_job_id.unwrap_or(next_job_id(&state, at)?);
    let (cluster, is_new) = (state.meta().cluster, source.node.is_none());
    let name = bootstrap::node_name(&config.node);
    let new = || NodeRecord::new(cluster, NodeId(at.index.0), name, true);
    let mut file = source.node.unwrap_or_else(new);
    let key = match is_new {
        true => NodeKey::generate()?,
        false => NodeKey::from_pem(&identity::read(&dir.key())?)?,
    };
    let identity = issue(config, &source.keys, &file, &state, &key)?;
    check_heads_are_stopped(&state, &file, &identity).await?;
    let (name, last) = (&state.meta().name, source.recovery.applied());
    let lost = uploads_to_lose(&dir, &state, &source.staging)?;
    if let Some(lost) = lost.as_ref().filter(|_| !args.lose_uploads) {
        bail!(
            "cluster {name} would continue from log entry {last} without {lost}: copy the folder \
             `uploads` of another head into {}, or confirm with --yes --lose-uploads",
            dir.0.display()
        );
    }
    ensure!(
        args.yes,
        "cluster {name} would continue from log entry {last} with {} as its only head, and later \
         changes would be lost: confirm with --yes",
        file.name
    );
    let (node, info) = (identity.node, bootstrap::node_info(config, NodeRole::Head));
    let addr = info.peer_addr.clone();
    let recover = Recover {
        head: node,
        name: file.name.clone(),
        info,
        key_hash: key.public_hash(),
        next_job: JobId(next_job),
        request: source.request,
    };
    if let Reply::Rejected(reason) = source.recovery.commit(recover).await? {
        bail!(bootstrap::rejection_message(&reason));
    }
    let mut text = format!(
        "{} at {addr} is now the only head of cluster {name}, from log entry {last}.\n\
         The next job gets the ID {next_job}.\n",
        file.name
    );
    let earlier = describe(state.uploads().recently_lost(state.now()));
    for uploads in lost.into_iter().chain(earlier) {
        writeln!(text, "Lost, until their owners send them again: {uploads}.")?;
    }
    file.set_heads(&[HeadAddr { node, addr }]);
    let previous = dir.0.join(format!("before-recovery-{}", at.time.0));
    let uploads = source.staging.0.join(head::backup::UNPACKED_UPLOADS);
    if uploads.exists() {
        blobs::Store::open(uploads.clone(), 0)?
            .move_to(dir.uploads())
            .context("restore the uploads")?;
        fs::remove_dir_all(uploads)?;
    }
    install(&dir, &source.staging.0, &previous, &source.keys, &identity)?;
    dir.save(&file)?;
    if previous.exists() {
        writeln!(text, "The previous data is in {}.", previous.display())?;
    }
    Ok(text + &list_held_jobs(&dir, &state)? + "Next: systemctl enable --now goagent\n")
}

/// The time also separates the ids from those of an earlier recovery from the same backup.
fn next_job_id(state: &State, at: EntryMeta) -> anyhow::Result<u64> {
    ensure!(
        state.now().since(at.time) <= model::limits::CLOCK_SKEW_MAX,
        "the clock of this machine is behind the last log entry: set it first"
    );
    let seconds = at.time.since(state.now()).0 / 1_000;
    Ok(state.meta().next_job + SKIPPED_JOBS_MIN + seconds * SKIPPED_JOBS_PER_SECOND)
}

/// Issues a certificate for the configured addresses, which may be new.
fn issue(
    config: &Config,
    keys: &Keys,
    file: &NodeRecord,
    state: &State,
    key: &NodeKey,
) -> anyhow::Result<Identity> {
    let (ca, node, role) = (load_ca(keys)?, NodeId(file.node), NodeRole::Head);
    let names = bootstrap::certificate_names(&config.node);
    let lifetime = state.authority().lifetime;
    Ok(Identity {
        cluster: state.meta().cluster,
        node,
        role,
        cert_pem: ca.sign(&key.csr_pem()?, node, role, &names, lifetime)?,
        key_pem: key.pem(),
        ca_pem: ca.cert_pem(),
    })
}

/// Heads that run may have a quorum, or newer data. The recovered head would stop them.
async fn check_heads_are_stopped(
    state: &State,
    file: &NodeRecord,
    identity: &Identity,
) -> anyhow::Result<()> {
    let endpoint = Endpoint::dialer(identity)?;
    let heads = head::head_addresses(state).into_iter();
    let heads: Vec<HeadAddr> = heads.chain(file.head_addrs()).collect();
    let probes = (heads.iter()).map(|head| raft::is_head_running(&endpoint, &head.addr));
    let running = join_all(probes).await;
    match heads
        .iter()
        .zip(running)
        .find(|(_, is_running)| *is_running)
    {
        Some((head, _)) => bail!(
            "a head still runs at {}: stop goagent on all heads first",
            head.addr
        ),
        None => Ok(()),
    }
}

/// Replaces the databases and the keys. Until that is complete, the node does not start as a head.
fn install(
    dir: &DataDir,
    staging: &Path,
    previous: &Path,
    keys: &Keys,
    identity: &Identity,
) -> anyhow::Result<()> {
    let reason = format!(
        "a recovery was interrupted; earlier data may be in {}\n",
        previous.display()
    );
    identity::write(&dir.fenced(), reason.as_bytes(), 0o644)?;
    let replace = || {
        for name in raft::DATA_FILES {
            let path = dir.raft_dir().join(name);
            if path.exists() {
                fs::create_dir_all(previous.join("tls"))?;
                fs::rename(&path, previous.join(name))?;
            }
            fs::rename(staging.join(name), &path)?;
        }
        for (name, _) in head::backup::read_keys(&dir.tls())? {
            fs::create_dir_all(previous.join("tls"))?;
            fs::rename(dir.tls().join(&name), previous.join("tls").join(name))?;
        }
        fs::File::open(dir.raft_dir())?.sync_all()
    };
    replace().with_context(|| format!("replace the databases in {}", dir.0.display()))?;
    for (name, bytes) in keys {
        let mode = if name.ends_with(".crt") { 0o644 } else { 0o600 };
        identity::write(&dir.tls().join(name), bytes, mode)?;
    }
    identity::write(&dir.key(), identity.key_pem.as_bytes(), 0o600)?;
    identity::write(&dir.certificate(), identity.cert_pem.as_bytes(), 0o644)?;
    fs::remove_file(dir.fenced()).with_context(|| dir.fenced().display().to_string())
}

/// Writes the ids of the jobs that the recovery of this state holds. Returns the text to print.
fn list_held_jobs(dir: &DataDir, state: &State) -> anyhow::Result<String> {
    let (mut held, mut already_held) = (Vec::new(), Vec::new());
    for job in state.jobs() {
        let line = format!("{}\n", job.id);
        match job.held_by.as_ref().is_none_or(|it| it.0 == RECOVERY_USER) {
            true => held.push(line),
            false => already_held.push(line),
        }
    }
    let write = |name: &str, lines: &[String]| {
        let path = dir.0.join(name);
        identity::write(&path, lines.concat().as_bytes(), 0o644)?;
        anyhow::Ok(format!("{} in {}", lines.len(), path.display()))
    };
    Ok(format!(
        "Unfinished jobs may have run meanwhile, and start no task until `goctl release`: {}.\n\
         So do those that a user had held; ask before you release them: {}.\n",
        write(HELD_JOBS_FILE, &held)?,
        write(ALREADY_HELD_JOBS_FILE, &already_held)?
    ))
}
