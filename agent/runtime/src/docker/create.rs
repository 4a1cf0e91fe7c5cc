//! Creates the container of an attempt, and the files that it mounts.
//!
//! What is needed to start it is only in memory. A restarted agent replaces a container that was
//! not launched, which cannot have run anything.

use std::path::PathBuf;
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use bollard::models::ContainerCreateBody;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ContainerUse, StartInfo};

use super::engine::ApiError;
use super::read_only_mount::ReadOnlyMount;
use super::responses::Image;
use super::start_limit::Call;
use super::{DockerRuntime, container, exit_reason};
use crate::blocking::blocking;
use crate::container::{JOB_DIR, runs_as};
use crate::script;
use crate::shim::LaunchSpec;

/// Create requests before the name counts as taken.
const CREATE_TRIES: usize = 4;

/// A container that this process has created and not launched yet.
pub(super) struct CreatedContainer {
    /// The job's owner.
    pub(super) user: String,
    /// Its id and image.
    pub(super) start_info: StartInfo,
    pub(super) spec: LaunchSpec,
}

impl DockerRuntime {
    /// Creates the container with this fencing token; removes one with an older token.
    pub(super) async fn create_attempt(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let key = attempt_dir.attempt_ref();
        let shim = self.shims.shim(attempt_dir);
        if self.created(attempt_dir).is_some() || self.launched(attempt_dir)?.is_some() {
            return Ok(());
        }
        let image = self.ensure_image(assignment).await?;
        image.check_config()?;
        let argv = image.config().program(&assignment.spec)?;
        let reuse = self
            .create_warm_task(assignment, attempt_dir, &image)
            .await?;
        if reuse == Some(ContainerUse::Warm) {
            return Ok(());
        }
        let mounts = self.create_mounts(shim.container_dir(), assignment, &image);
        let mounts = mounts.await?;
        let parent = self.stats.parent(attempt_dir.attempt);
        // An upgrade of the engine or of a driver changes these.
        let cdi_devices = match assignment.gpus[..] {
            [] => Vec::new(),
            _ => Box::pin(self.engine.info()).await?.cdi_devices,
        };
        let context = container::HostContext {
            limits: container::HostLimits {
                cgroup_parent: parent.as_deref(),
                cpus: self.info.cpus,
                cdi_devices: &cdi_devices,
            },
            image: &image,
            mounts: &mounts,
        };
        let body = container::create_body(&self.config, context, assignment, attempt_dir);
        self.check_mount_points(&body, assignment, &image).await?;
        let id = self
            .create_or_replace(body, assignment, attempt_dir)
            .await?;
        // Not before, because the directory may belong to a container with another fencing token.
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid)).await?;
        let mut spec = LaunchSpec::in_container(assignment, argv, JOB_DIR.into());
        image.config().configure(&assignment.spec, &mut spec.launch);
        let created = CreatedContainer {
            user: assignment.owner.0.clone(),
            start_info: StartInfo {
                container: id,
                image_digest: image.id,
                reuse,
                ..StartInfo::default()
            },
            spec,
        };
        let mut local_state = self.local_state();
        local_state.created.insert(key, Arc::new(created));
        Ok(())
    }

    /// Creates `dir` with the executable of the shim, with `/etc/passwd` and `/etc/group` if the
    /// image lacks the job's user, and with `/etc/hosts` if it has no network. Returns their
    /// mounts.
    pub(super) async fn create_mounts(
        &self,
        dir: PathBuf,
        assignment: &Assignment,
        image: &Image,
    ) -> Result<Vec<ReadOnlyMount>, RuntimeError> {
        let ids = runs_as(assignment, self.config.default_ids);
        let user = (assignment.owner.0.as_str(), &ids);
        let accounts = self.accounts(image, assignment.attempt, user).await?;
        let (shims, hosts) = (
            self.shims.clone(),
            container::hosts(&self.config, assignment),
        );
        let owner = assignment.owner.clone();
        blocking("create", move || {
            shims.create_mount_source(&dir, Some(&owner))?;
            let accounts = accounts.map(|files| files.write(&dir)).transpose()?;
            let hosts =
                hosts.map(|it| ReadOnlyMount::of_text(dir.join("hosts"), "/etc/hosts", &it));
            let files = accounts.into_iter().flatten().chain(hosts.transpose()?);
            Ok(std::iter::once(ReadOnlyMount::of_shim(dir))
                .chain(files)
                .collect())
        })
        .await
    }

    /// Creates the container under the attempt's name, and returns its id.
    async fn create_or_replace(
        &self,
        body: ContainerCreateBody,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<String, RuntimeError> {
        let name = self.container_name(attempt_dir);
        for _ in 0..CREATE_TRIES {
            match Box::pin(self.create_container(&name, body.clone(), assignment)).await? {
                Some(id) => return Ok(id),
                None => self.free_name(&name, attempt_dir).await?,
            }
        }
        // An earlier request has reserved the name and is still being executed.
        Err(RuntimeError::Unavailable {
            call: "create",
            reason: format!("container name {name} is in use"),
        })
    }

    /// Creates a container for this assignment, and its network, within the start limit. Returns
    /// its id; `None` if the name is taken.
    pub(super) async fn create_container(
        &self,
        name: &str,
        body: ContainerCreateBody,
        assignment: &Assignment,
    ) -> Result<Option<String>, RuntimeError> {
        let network = container::network(&self.config, assignment);
        self.ensure_network(&network).await?;
        let create = Box::pin(self.engine.create(name, body));
        let user = &assignment.owner.0;
        match self.start_limit.run(user, Call::Create, create).await? {
            Ok(id) => Ok(Some(id)),
            Err(ApiError::Status { status: 409, .. }) => Ok(None),
            Err(ApiError::Status {
                status: 404,
                reason,
            }) => {
                // The image was removed after its inspection. The next try pulls it again.
                self.image_inspections.clear();
                let call = "create";
                Err(RuntimeError::Unavailable { call, reason })
            }
            Err(ApiError::Status { status, reason }) if status < 500 => {
                Err(RuntimeError::InvalidRequest { reason })
            }
            Err(error) => Err(exit_reason::classify_create_error(error)),
        }
    }

    /// Removes the container that has the name of an attempt which was not launched.
    async fn free_name(&self, name: &str, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let Some(info) = self.inspect_container(name).await? else {
            return Ok(());
        };
        let requested = attempt_dir.fencing_token;
        match info.fencing_token {
            Some(existing) if existing == requested => self.remove_container(&info.id).await,
            Some(existing) if existing < requested => {
                tracing::info!(
                    name,
                    %existing,
                    %requested,
                    "removing container of an older assignment"
                );
                let older = AttemptDir {
                    fencing_token: existing,
                    ..attempt_dir.clone()
                };
                self.remove_attempt(&older).await
            }
            Some(existing) => Err(RuntimeError::InvalidRequest {
                reason: format!("container {name} exists with newer fencing token {existing}"),
            }),
            None => Err(RuntimeError::InvalidRequest {
                reason: format!("container {name} exists and belongs to another cluster"),
            }),
        }
    }

    /// The attempt's container, if this process has created it and not launched it yet.
    pub(super) fn created(&self, attempt_dir: &AttemptDir) -> Option<Arc<CreatedContainer>> {
        let local_state = self.local_state();
        local_state.created.get(&attempt_dir.attempt_ref()).cloned()
    }
}
