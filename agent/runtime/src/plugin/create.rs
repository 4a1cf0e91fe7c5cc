//! Creates an attempt: provides its image, writes its files and describes its container.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::cluster::policy::Network;
use model::files::image_pin::ImagePin;
use model::files::mount::ENGINE_MOUNT_PATHS;
use model::files::upload::Digest;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ContainerUse, StartInfo};
use model::jobs::image::Reference;
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::spec::{JobSpec, PullPolicy};

use super::PluginRuntime;
use super::protocol::{Container, Image, InspectImage, Limits, Mount, User};
use crate::container::{self, JOB_DIR, PIDS_MAX, ROOT_CAPABILITIES};
use crate::nesting::check_nesting;
use crate::shim::{LaunchSpec, MOUNT_POINT, older_attempts};
use crate::{environment, script};

/// Timeout of pulling one image.
const PULL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// An attempt that can be started.
pub(super) struct CreatedAttempt {
    /// Without what [`PluginRuntime::run_container`] adds.
    pub(super) container: Container,
    /// Without the time and the container.
    pub(super) start_info: StartInfo,
    pub(super) spec: LaunchSpec,
    pub(super) owner: model::users::UserName,
    pub(super) cpus: tokio::sync::watch::Sender<agent_core::cpu_set::CpuSet>,
}

const NO_DIGEST: &str =
    "the runtime of the node cannot tell its builds apart: name the image by its digest";

impl PluginRuntime {
    /// Creates the attempt with this fencing token; removes one with an older token.
    pub(super) async fn create_attempt(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        for older in older_attempts(&self.attempts()?, attempt_dir)? {
            crate::Runtime::remove(self, &older).await?;
        }
        if self.status(attempt_dir.attempt_ref()).await?.is_some() {
            return Ok(());
        }
        let image = self.pinned_image(&assignment.spec).await?;
        let argv = image.config().program(&assignment.spec)?;
        let mut spec = LaunchSpec::in_container(assignment, argv, JOB_DIR.into());
        image.config().configure(&assignment.spec, &mut spec.launch);
        let variables = environment::variables(assignment, JOB_DIR, &image.env);
        spec.launch.env = variables.into_iter().collect();
        let container = describe(assignment, attempt_dir, &image, self.config.default_ids)?;
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid)).await?;
        let wants_reuse = AttemptPlan::of(assignment).warm_container != Reuse::Unwanted;
        let fresh = || ContainerUse::Fresh("the node uses a runtime plugin".into());
        let created = Arc::new(CreatedAttempt {
            container,
            start_info: StartInfo {
                image_digest: image.digest,
                reuse: wants_reuse.then(fresh),
                ..StartInfo::default()
            },
            spec,
            cpus: Default::default(),
            owner: assignment.owner.clone(),
        });
        let mut local_state = self.local_state();
        local_state
            .created
            .insert(attempt_dir.attempt_ref(), created);
        Ok(())
    }

    /// See [`crate::Runtime::resolve_image`]. `None` if the plugin reports no digest.
    pub(super) async fn find_pin(&self, spec: &JobSpec) -> Result<Option<ImagePin>, RuntimeError> {
        Ok(pin_of(&self.ensure_image(spec, spec.pull).await?))
    }

    async fn pinned_image(&self, spec: &JobSpec) -> Result<Image, RuntimeError> {
        let is_tag = !spec.image.contains('@');
        let Some(pin) = spec.image_pin() else {
            let image = self.ensure_image(spec, spec.pull).await?;
            if is_tag && self.config.requires_digests && pin_of(&image).is_none() {
                return Err(RuntimeError::Image {
                    image: spec.image.clone(),
                    reason: NO_DIGEST.into(),
                });
            }
            return Ok(image);
        };
        let mut cause = String::from("it has another build");
        let is_rerun = spec.attachments().lineage().rerun_of.is_some();
        for pull in [PullPolicy::Never, spec.pull] {
            match self.ensure_image(spec, pull).await {
                // The digest is optional in the protocol. A rerun may be exact, and needs it.
                Ok(image) if pin_of(&image).is_none() && pull == spec.pull => {
                    if !is_tag || !(is_rerun || self.config.requires_digests) {
                        return Ok(image);
                    }
                    cause = NO_DIGEST.into();
                }
                Ok(image)
                    if pin_of(&image)
                        .is_some_and(|own| pin.matches(&own) || pin.id == own.digest) =>
                {
                    return Ok(image);
                }
                Ok(_) => {}
                Err(RuntimeError::Image { reason, .. }) => cause = reason,
                Err(error) => return Err(error),
            }
        }
        Err(RuntimeError::LacksImage {
            image: spec.image.clone(),
            reason: cause,
        })
    }

    /// Provides the job's image, as the pull policy says. The plugin gets the full reference, never
    /// the user's text, which could be the id of an image that no policy has allowed.
    async fn ensure_image(
        &self,
        spec: &JobSpec,
        policy: PullPolicy,
    ) -> Result<Image, RuntimeError> {
        let image_error = |reason| RuntimeError::Image {
            image: spec.image.clone(),
            reason,
        };
        let parsed = Reference::parse(&spec.image).map_err(|reason| image_error(reason.into()))?;
        let reference = &parsed.to_string();
        let request = |pull| InspectImage { reference, pull };
        if policy != PullPolicy::Always {
            match self.call(&request(false)).await {
                Err(RuntimeError::Image { .. }) if policy == PullPolicy::Missing => {}
                result => return result,
            }
        }
        let _permit = self.pulls.acquire().await;
        match self.program.call(&request(true), PULL_TIMEOUT).await {
            Err(RuntimeError::TimedOut { seconds, .. }) => {
                Err(image_error(format!("not pulled within {seconds} s")))
            }
            result => result,
        }
    }
}

/// The container of a job.
fn describe(
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
    image: &Image,
    default_ids: (u32, u32),
) -> Result<Container, RuntimeError> {
    let spec = &assignment.spec;
    let ids = container::runs_as(assignment, default_ids);
    let (name, home, capabilities) = match spec.run_as_root {
        true => ("root", "/root", ROOT_CAPABILITIES.into()),
        false => (assignment.owner.0.as_str(), JOB_DIR, Vec::new()),
    };
    let work = Mount {
        source: attempt_dir.work().to_string_lossy().into_owned(),
        target: JOB_DIR.into(),
        read_only: false,
    };
    let volumes = assignment.mounts.iter().map(|volume| Mount {
        source: volume.host_path.clone(),
        target: volume.mount_path.clone(),
        read_only: !volume.writable,
    });
    let mounts: Vec<Mount> = std::iter::once(work).chain(volumes).collect();
    Ok(Container {
        image: Some(image.id.clone()),
        user: User {
            name: name.into(),
            home,
            uid: ids.uid,
            gid: ids.gid,
            groups: ids.groups,
        },
        capabilities,
        limits: Limits {
            millicpus: spec.resources.cpu.0,
            memory_bytes: spec.resources.memory.0,
            pids: PIDS_MAX,
        },
        gpus: assignment.gpus.clone(),
        no_links: paths_without_links(&mounts)?,
        mounts,
        hostname: attempt_dir.name(),
        network: match spec.network.unwrap_or_default() {
            Network::None => "none",
            Network::Bridge => "bridge",
            Network::Host => "host",
        },
        ports: spec.ports.clone(),
        ..Container::default()
    })
}

/// The paths at which a link would let an image replace the shim, or create files in a writable
/// volume. Rejects a mount point inside of such a volume.
fn paths_without_links(mounts: &[Mount]) -> Result<Vec<String>, RuntimeError> {
    let writable = mounts.iter().filter(|mount| !mount.read_only);
    let writable: Vec<&Path> = writable.map(|mount| Path::new(&mount.target)).collect();
    let mut paths = BTreeSet::from([Path::new(MOUNT_POINT)]);
    if writable.iter().any(|path| *path != Path::new(JOB_DIR)) {
        let targets = mounts.iter().map(|mount| mount.target.as_str());
        for point in targets.chain(ENGINE_MOUNT_PATHS).map(Path::new) {
            check_nesting(point, writable.iter().copied())?;
            paths.extend(point.ancestors().filter(|path| path.parent().is_some()));
        }
    }
    Ok(paths.iter().map(|it| it.display().to_string()).collect())
}

/// The digest of a plugin may be that in the registry, or an ID.
fn pin_of(image: &Image) -> Option<ImagePin> {
    let digest = Some(Digest::parse(&image.digest)?);
    Some(ImagePin {
        digest,
        id: Digest::parse(&image.id)
            .or(Digest::from_hex(&image.id))
            .or(digest),
        ..ImagePin::default()
    })
}
