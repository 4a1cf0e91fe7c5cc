//! Sets up the worker part of a node: state database, runtime, runner and head client.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::{Bytes, MilliCpus, Resources};
use runtime::disabled::DisabledRuntime;
use tokio::sync::mpsc;
use transport::Endpoint;
use worker::{
    AttemptDirs, HeadClient, HeadClientConfig, ImageClient, Lease, PersistHeads, Runner,
    RunnerOptions, SecretsClient, StateDb, StateDbError, Volumes,
};

use super::duplicate;
use super::retention::Retention;
use super::runtime_detection::{self, RegistryAccess, for_existing_attempts};
use crate::config::{Config, RuntimeConfig};
use crate::error::AgentError;
use crate::identity::{DataDir, NodeRecord};
use crate::{bootstrap, gpus};

/// Restores the persisted attempts and creates the client for the heads.
pub(super) async fn start(
    config: &Config,
    dir: &DataDir,
    file: NodeRecord,
    endpoint: Arc<Endpoint>,
    blobs: Arc<blobs::Client>,
    failed: mpsc::Sender<StateDbError>,
) -> Result<Arc<HeadClient>, AgentError> {
    let (state_db, mut restored) = StateDb::open(&dir.state_db())?;
    let owner = runtime_detection::NodeIdentity::of(&file, dir)?;
    let secrets_client = SecretsClient::new();
    let cached = config.image_cache.domains().map(|(domain, _)| domain);
    let images = ImageClient::new(endpoint.clone(), secrets_client.clone(), cached.collect());
    let registries = RegistryAccess {
        credentials: secrets_client.clone(),
        cache: Some(Arc::new(images)),
    };
    let retention = Retention::open(config, dir);
    let storage = AttemptDirs::new(dir.attempts(), owner.cluster)
        .with_shared(config.storage.shared_dir())
        .with_min_free(config.storage.min_free_mib.saturating_mul(1 << 20));
    let attempts = &restored.attempts;
    let runtime = for_existing_attempts(config, dir, owner, attempts, &registries).await?;
    if runtime.is_none() && !attempts.is_empty() {
        let count = attempts.len();
        let reason = format!("{count} attempts exist on this node, but runtime.kind is `none`");
        return Err(AgentError::Runtime { reason });
    }
    let (info, degraded) = node_info(config, &file, runtime.as_ref().map(|r| r.kind())).await;
    let (term, lease) = (restored.term, restored.lease);
    let runtime = runtime.unwrap_or_else(|| Arc::new(DisabledRuntime));
    let storage = match runtime.uses_workdir() {
        true => storage,
        false => storage.with_shared(None).with_min_free(0),
    };
    let mut options = options(config, dir, storage, secrets_client.clone(), blobs)?;
    options.calls = Some(worker::CallClient::new(
        endpoint.clone(),
        secrets_client.clone(),
    ));
    options.watcher = options
        .calls
        .clone()
        .filter(|_| info.capacity.is_some() && info.runtime != RuntimeKind::Mock)
        .map(|calls| {
            worker::Watcher::new(watch_config(&config.runtime, &info), runtime.clone(), calls)
        });
    options.hooks = runtime.shims().map(|_| config.hooks.clone());
    if runtime.shims().is_some()
        && let Some(topology) = crate::topology::read(&config.runtime.cpuset, &info).await
    {
        let cores = worker::Cores::open(topology, dir.cores());
        options.cores = Some(cores.map_err(AgentError::io("create the directory of cores"))?);
    }
    let is_launched = |attempt| {
        runtime
            .shims()
            .is_some_and(|shims| matches!(shims.shim_of(attempt).launched(), Ok(Some(_))))
    };
    state_db
        .fail_prefetched_after_reboot(&mut restored, is_launched)
        .await?;
    let runner = Arc::new(Runner::start(
        runtime,
        state_db.clone(),
        options,
        restored,
        failed.clone(),
    ));
    tokio::spawn(retention.run(Arc::downgrade(&runner)));
    let heads = file.head_addrs();
    let save_heads = persist_head_addrs(file, dir.clone());
    Ok(HeadClient::new(HeadClientConfig {
        endpoint,
        info,
        instance: duplicate::record_instance(dir),
        degraded,
        runner,
        state_db,
        lease: Lease::resume(lease),
        term,
        heads,
        save_heads,
        diagnostics: crate::telemetry::diagnostics(config),
        secrets: secrets_client,
        storage_errors: failed,
    }))
}

/// What the node reports about itself, and why that is not what is configured. Without a
/// runtime it runs no jobs.
async fn node_info(
    config: &Config,
    file: &NodeRecord,
    runtime: Option<RuntimeKind>,
) -> (NodeInfo, Option<String>) {
    let role = match file.head {
        true => NodeRole::Head,
        false => NodeRole::Worker,
    };
    let (gpus, fault) = match runtime {
        Some(_) if config.runtime.gpu_busy_mib == 0 => {
            gpus::offered_if_sound(&config.runtime.gpus).await
        }
        Some(_) => {
            gpus::offered_despite_faults(
                &config.runtime.gpus,
                &config.node.data_dir.join("gpus.json"),
            )
            .await
        }
        None => (Vec::new(), None),
    };
    let name = &config.node.name;
    let renamed = (!name.is_empty() && *name != file.name).then(|| {
        format!("node.name `{name}` is ignored: to rename the node, remove it and join again")
    });
    let degraded = fault.or(renamed);
    if let Some(reason) = &degraded {
        tracing::warn!(reason, "the node does not work as configured");
    }
    let info = NodeInfo {
        capacity: runtime.map(|_| Resources {
            scratch: Bytes(config.storage.scratch_mib.saturating_mul(1 << 20)),
            ..capacity(&config.runtime, gpus.len())
        }),
        gpus,
        runtime: runtime.unwrap_or_default(),
        ..bootstrap::node_info(config, role)
    };
    (info, degraded)
}

fn options(
    config: &Config,
    dir: &DataDir,
    storage: AttemptDirs,
    secrets: Arc<SecretsClient>,
    blobs: Arc<blobs::Client>,
) -> Result<RunnerOptions, AgentError> {
    let volumes = Volumes::new(&dir.mounts()).map_err(|error| AgentError::Runtime {
        reason: error.to_string(),
    })?;
    let uploads = worker::UploadCache::open(
        dir.upload_cache(),
        super::reserved_bytes(config),
        blobs,
        secrets.clone(),
    );
    Ok(RunnerOptions {
        uploads: Some(uploads.map_err(AgentError::io("read the cache of uploads"))?),
        storage,
        default_ids: (config.runtime.default_uid, config.runtime.default_gid),
        usage_interval: Duration::from_millis(config.runtime.usage_interval_ms.max(50)),
        secrets,
        volumes,
        cores: None,
        scratch: scratch(config, dir),
        calls: None,
        watcher: None,
        hooks: None,
        proxy: config.proxy.clone(),
    })
}

pub(crate) fn scratch(config: &Config, dir: &DataDir) -> worker::Scratch {
    // An absolute path replaces the data directory. Nodes of one host differ in their names.
    let images = dir
        .0
        .join(&config.storage.scratch_dir)
        .join(format!("godocker-scratch-{}", config.node.name).trim_end_matches('-'));
    worker::Scratch {
        images,
        mounts: dir.0.join("scratch"),
        reserved_bytes: super::reserved_bytes(config),
    }
}

/// Persists the heads' addresses in `node.json`.
fn persist_head_addrs(file: NodeRecord, dir: DataDir) -> PersistHeads {
    let file = Mutex::new(file);
    Box::new(move |heads| {
        let mut file = file.lock().unwrap_or_else(PoisonError::into_inner);
        file.set_heads(heads);
        if let Err(error) = dir.save(&file) {
            tracing::warn!(%error, "cannot save the heads' addresses");
        }
    })
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "validated as finite and not negative when the configuration was read"
)]
fn millicpus(cpus: f64) -> u64 {
    (cpus * 1000.0) as u64
}

/// See [`worker::WatchConfig::margin`].
fn margin(config: &RuntimeConfig) -> Option<Resources> {
    config.shared.then(|| Resources {
        cpu: MilliCpus(millicpus(config.system_cpus)),
        memory: Bytes::mebi(config.system_memory_mib.into()),
        ..Resources::ZERO
    })
}

fn watch_config(config: &RuntimeConfig, info: &NodeInfo) -> worker::WatchConfig {
    let is_nvidia = config.gpu_cdi_kind.is_empty() || config.gpu_cdi_kind.contains("nvidia");
    worker::WatchConfig {
        info: info.clone(),
        gpu_busy: Some(Bytes::mebi(config.gpu_busy_mib.into()))
            .filter(|busy| busy.0 > 0 && is_nvidia),
        margin: margin(config),
        usage_interval: Duration::from_millis(config.usage_interval_ms),
    }
}

/// Resources that the node offers to jobs: as configured, else those of the machine.
fn capacity(config: &RuntimeConfig, gpus: usize) -> Resources {
    let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let cpus = agent_core::cpu_set::parse(&config.cpuset).map_or(cpus, |set| set.len() as u64);
    let configured = millicpus(config.cpus);
    let cpu = if configured == 0 {
        cpus * 1000
    } else {
        configured
    };
    let memory = match config.memory_mib {
        0 => {
            let total = crate::machine::memory();
            (total / 10 * 9).min(total.saturating_sub(margin(config).unwrap_or_default().memory.0))
        }
        mebi => mebi.saturating_mul(1 << 20),
    };
    Resources {
        cpu: MilliCpus(cpu),
        memory: Bytes(memory),
        gpus: u32::try_from(gpus).unwrap_or(u32::MAX),
        ..Resources::default()
    }
}
