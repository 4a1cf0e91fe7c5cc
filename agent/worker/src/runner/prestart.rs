//! Prestart steps: create the attempt's directory, mount its volumes and its secrets.

use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, AttemptRef};
use runtime::blocking;

use super::shared::{RunnerOptions, Shared};
use crate::files::arrays::ArrayFiles;

/// Creates the attempt's directory.
pub(super) async fn create_dirs(
    shared: Arc<Shared>,
    attempt_dir: AttemptDir,
    assignment: Arc<Assignment>,
    array: Option<Arc<ArrayFiles>>,
) -> Result<(), RuntimeError> {
    blocking("create directory", move || {
        let RunnerOptions {
            storage,
            default_ids,
            ..
        } = &shared.options;
        // After an error, the usual way reports what is wrong with the disk.
        if array.is_some_and(|array| array.create_dir(&attempt_dir).is_ok()) {
            return Ok(());
        }
        storage.create(&attempt_dir, &assignment, *default_ids)
    })
    .await
}

/// Fails if the directory of a root job was given to its user, which an interrupted finalization
/// has done. No further step may run there, and [`create_dirs`] would remove the earlier results.
pub(super) async fn ensure_closed(
    shared: Arc<Shared>,
    attempt_dir: AttemptDir,
) -> Result<(), RuntimeError> {
    blocking("read metadata", move || {
        let meta = shared.options.storage.read_meta(attempt_dir.attempt);
        let path = attempt_dir.dir;
        let meta = meta.map_err(|source| RuntimeError::Io { path, source })?;
        if meta.is_some_and(|meta| meta.closed) {
            return Ok(());
        }
        let reason = "a step could not start before goagent was restarted".into();
        Err(RuntimeError::InvalidRequest { reason })
    })
    .await
}

/// Mounts on the host what an automounter provides in the attempt's volumes. Returns warnings.
pub(super) async fn mount_automounts(shared: &Shared, assignment: &Arc<Assignment>) -> Vec<String> {
    match &shared.options.watcher {
        Some(watcher) => {
            watcher
                .mount_automounts(assignment, shared.options.default_ids)
                .await
        }
        None => Vec::new(),
    }
}

/// Mounts the attempt's volumes and the parts of its working directory. Repeated before each start,
/// because a container survives a reboot of the machine and its mounts do not.
pub(super) async fn mount_volumes(
    shared: Arc<Shared>,
    attempt_dir: AttemptDir,
    assignment: Arc<Assignment>,
) -> Result<Assignment, RuntimeError> {
    let environment = shared
        .options
        .uploads
        .as_ref()
        .and_then(|uploads| uploads.environment_mount(&assignment));
    let scratch = (assignment.spec.resources.scratch.0 > 0)
        .then(|| shared.options.scratch.mount(assignment.attempt));
    if assignment.mounts.is_empty()
        && environment.is_none()
        && scratch.is_none()
        && assignment.spec.execution().mounts.is_empty()
    {
        return Ok(Assignment::clone(&assignment));
    }
    blocking("mount volumes", move || {
        let ids = assignment.runs_as(shared.options.default_ids);
        let volumes = &shared.options.volumes;
        let mut mounted = volumes.mount(&attempt_dir, &assignment, &ids)?;
        let parts = &assignment.spec.execution().mounts;
        (mounted.mounts).extend(volumes.mount_work(&attempt_dir, parts, &ids)?);
        mounted.mounts.extend(environment);
        mounted.mounts.extend(scratch);
        Ok(mounted)
    })
    .await
}

/// Requests the attempt's secrets from the heads and mounts them. Repeated after each restart of
/// `goagent`, because secrets are never persisted.
pub(super) async fn mount_secrets(
    shared: Arc<Shared>,
    attempt_dir: AttemptDir,
    mut assignment: Assignment,
) -> Result<Assignment, RuntimeError> {
    if assignment.spec.secrets.is_empty() {
        return Ok(assignment);
    }
    let attempt_ref = assignment.attempt_ref();
    let files = shared.options.secrets.files(attempt_ref).await?;
    let owner = match assignment.spec.run_as_root {
        true => (0, 0),
        false => {
            let ids = assignment.runs_as(shared.options.default_ids);
            (ids.uid, ids.gid)
        }
    };
    let mounted = blocking("mount secrets", move || {
        shared
            .options
            .volumes
            .mount_secrets(&attempt_dir, &files, owner)
    });
    assignment.mounts.push(mounted.await?);
    Ok(assignment)
}

/// Requests what the heads must contribute to a start: the encrypted variables, an uploaded entry,
/// and for an attempt from before the boot, that it is still assigned. The disk may be a copy or an
/// old snapshot.
pub(super) async fn ask_heads(
    shared: &Shared,
    attempt: AttemptRef,
    mut assignment: Assignment,
) -> Result<Assignment, RuntimeError> {
    let secrets = &shared.options.secrets;
    if assignment.spec.encrypted_env.is_some() {
        Arc::make_mut(&mut assignment.spec).env = secrets.variables(attempt).await?;
    } else if shared.before_boot.contains(&attempt) {
        secrets.files(attempt).await?;
    }
    if assignment.spec.attachments().entries.is_some() {
        let invalid = |reason| RuntimeError::InvalidRequest { reason };
        let uploads = shared
            .options
            .uploads
            .as_ref()
            .ok_or_else(|| invalid("this node cannot fetch uploads".into()))?;
        let entry = Box::pin(uploads.entry(&assignment))
            .await
            .map_err(|error| invalid(format!("entries: {error}")))?;
        assignment.array.get_or_insert_default().entry = Some(entry);
    }
    Ok(assignment)
}
