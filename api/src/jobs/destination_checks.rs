//! Names at the submission what would go wrong with the results of a job after its computing.
//!
//! Only `keep_on` is refused. Jobs with the options of earlier releases get warnings.

use std::collections::BTreeSet;
use std::time::Duration;

use model::files::staging::rows::{braced_names, names_column};
use model::files::staging::{Location, Output, VolumePath};
use model::jobs::spec::JobSpec;
use model::projects::DEFAULT;
use model::users::{FileRoot, UserName};
use model::{JobId, State};
use notation::format::size;
use tokio::time::{Instant, timeout_at};

use crate::BackendError;
use crate::backend::files::{FileError, FileRef};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The destinations of one submission that are examined, and how long that may take. Each node
/// tries them again before a start.
const DESTINATIONS_MAX: usize = 8;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// From this share on, the quota for kept results counts as full.
const FULL_PERCENT: u64 = 95;
/// Stands for a file whose name is not known yet.
const ANY_NAME: &str = "file";
const ALTERNATIVE: &str =
    "--keep PATH --keep-on VOLUME/PATH gives each job and sample its own folder";

/// The checks of one submission.
struct Checks<'a> {
    caller: &'a Caller,
    owner: &'a UserName,
    state: &'a State,
    deadline: Instant,
    examined: BTreeSet<String>,
    warnings: Vec<String>,
}

impl Caller {
    /// Refuses a `keep_on` that cannot be written. Returns warnings about outputs and the quota.
    pub(crate) async fn check_destinations(
        &self,
        owner: &UserName,
        specs: &[JobSpec],
        prefix: fn(usize) -> String,
    ) -> Result<Vec<String>, Error> {
        let state = &self.service.state();
        let mut checks = Checks {
            caller: self,
            owner,
            state,
            deadline: Instant::now() + PROBE_TIMEOUT,
            examined: BTreeSet::new(),
            warnings: Vec::from_iter(quota_warning(state, owner, specs)),
        };
        for (position, spec) in specs.iter().enumerate() {
            let Some(staging) = &spec.staging else {
                continue;
            };
            if let Some(message) = Box::pin(checks.keep_on(spec)).await {
                let field = format!("{}keep_on", prefix(position));
                let hint =
                    "name a folder in which you may write; goctl files ls VOLUME: lists them";
                return Err(Error::invalid(field, message, hint));
            }
            for output in staging.outputs.iter().take(DESTINATIONS_MAX) {
                Box::pin(checks.output(spec, output)).await;
            }
        }
        Ok(checks.warnings)
    }
}

impl Checks<'_> {
    /// Why the job cannot keep its results on its volume.
    async fn keep_on(&mut self, spec: &JobSpec) -> Option<String> {
        let destination = spec.keep_on()?.destination();
        if !self.is_new(&destination) {
            return None;
        }
        let file = format!("{destination}/{ANY_NAME}");
        let cause = self
            .obstacle(self.locate(spec, VolumePath::split(&file))?)
            .await?;
        Some(format!("{destination:.200}: {cause}"))
    }

    async fn output(&mut self, spec: &JobSpec, output: &Output) -> Option<()> {
        let location = output.location().ok()?;
        let shown = format!("{:.200}", output.destination.split('?').next()?);
        if !self.is_new(&shown) {
            return None;
        }
        let target = format!("{}{}", location.path(), output.appended_name());
        let is_per_job = braced_names(&target).any(|name| name == "job");
        let can_mix = !is_per_job && is_only_by_index(spec, &target);
        if can_mix {
            self.warnings.push(format!(
                "{{task}} in {shown} is the number of a row, so a later job with a sorted or \
                 longer sheet mixes the samples there; {ALTERNATIVE}"
            ));
        }
        let Location::Volume(place) = location else {
            return None;
        };
        let names = target.split('/').filter(|name| !name.is_empty());
        let fixed = Vec::from_iter(names.take_while(|name| !name.contains(['{', '*', '?'])));
        let mut file = self.locate(
            spec,
            VolumePath {
                path: &fixed.join("/"),
                ..place
            },
        )?;
        let files = self.caller.service.backend().files();
        let listed = timeout_at(self.deadline, files.list(file.clone(), None, 1))
            .await
            .ok()?;
        let is_file = matches!(listed, Err(BackendError::File(FileError::NotDirectory, _)));
        if !is_file {
            file.path = [&fixed[..], &[ANY_NAME]].concat().join("/");
        }
        let has_files = is_file || listed.is_ok_and(|list| !list.entries.is_empty());
        if let Some(cause) = self.obstacle(file).await {
            self.warnings
                .push(format!("the output to {shown} is likely to fail: {cause}"));
        } else if has_files && !is_per_job && !can_mix {
            self.warnings.push(format!(
                "the output to {shown} replaces files of the same names there, also if the job \
                 fails; {ALTERNATIVE}"
            ));
        }
        Some(())
    }

    fn is_new(&mut self, destination: &str) -> bool {
        self.examined.len() < DESTINATIONS_MAX && self.examined.insert(destination.into())
    }

    /// `None` if no node can be asked. A confined job must learn nothing about other volumes.
    fn locate(&self, spec: &JobSpec, place: VolumePath<'_>) -> Option<FileRef> {
        let Checks { state, owner, .. } = *self;
        let is_writable = state.volume(place.volume)?.writable;
        if state.meta().version < 4 || self.caller.confined_job().is_some() || !is_writable {
            return None;
        }
        let project = if spec.project.is_empty() {
            DEFAULT
        } else {
            &spec.project
        };
        Some(FileRef {
            requester: self.caller.name().clone(),
            attempt: JobId(0).task().attempt(0),
            node: state.nodes_with_volume(place.volume).next()?.id,
            owner: owner.clone(),
            path: place.path.into(),
            root: FileRoot::Volume {
                host_path: state.published_host_path(place.volume, (owner, project), owner)?,
                ids: state.user(&owner.0)?.ids.clone(),
            },
            is_published: false,
        })
    }

    /// Why a file cannot be created. Trouble of the node is no reason.
    async fn obstacle(&self, file: FileRef) -> Option<String> {
        let probe = self.caller.service.backend().files().probe(file);
        match timeout_at(self.deadline, probe).await.ok()?.err()? {
            BackendError::File(
                FileError::Denied | FileError::NotDirectory | FileError::NotFile,
                cause,
            ) => Some(cause),
            _ => None,
        }
    }
}

/// True if tasks have samples, and only their indices tell their destinations apart.
fn is_only_by_index(spec: &JobSpec, target: &str) -> bool {
    let has_samples = spec.attachments().entries.is_some()
        || spec.array.iter().any(|array| !array.entries.is_empty());
    has_samples
        && braced_names(target).any(|name| name == "task")
        && !names_column(target, spec.placeholder_columns())
}

fn quota_warning(state: &State, owner: &UserName, specs: &[JobSpec]) -> Option<String> {
    let needs_quota = |spec: &&JobSpec| !spec.attachments().lineage().keep.is_empty();
    specs.iter().find(needs_quota)?;
    let used = state.kept_usage(owner).0;
    let quota = state.keep_quota().0;
    if used < quota / 100 * FULL_PERCENT {
        return None;
    }
    Some(format!(
        "only {} of your quota of {} for kept results and logs are left, and more will wait \
         on its nodes; make room with goctl keep --remove JOB",
        size(quota.saturating_sub(used)),
        size(quota)
    ))
}
