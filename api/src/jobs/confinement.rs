//! What a confined job may do through the API (`docs/adr/0053-confined-jobs.md`).
//!
//! Operations and options are denied unless they are listed here. The state machine checks the
//! values of the options (`model::jobs::confinement`).

use std::collections::BTreeSet;

use api_types::cluster::policy::JobPolicy;
use api_types::jobs::request::{JobRequest, Network};
use api_types::jobs::{Attempt, Job};
use api_types::projects::AccessList;
use axum::RequestExt;
use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use model::files::upload::{Digest, Upload};
use model::jobs::confinement::refusal;
use model::jobs::spec::{JobSpec, VolumeMount};
use model::{Credential, JobId, State};

use self::Reach::{Any, OwnJobs};
use crate::app::AppState;
use crate::files::uploads::upload_id;
use crate::front_end::extract::JobIdPath;
use crate::peer;
use crate::peer::JobPeer;
use crate::service::caller::Caller;
use crate::service::error::Error;

const HINT: &str = "submit the calling job with what it needs, or with --full-api";

/// Which objects an operation may name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Any that its user may. The operation returns nothing private, or checks that itself.
    Any,
    /// `{id}` is the job itself or one of its descendants.
    OwnJobs,
}

/// The operations of a confined job, besides the checks of [`crate::v1::authz`].
const OPERATIONS: &[(&str, &str, Reach)] = &[
    ("GET", "/cluster", Any),
    ("GET", "/livez", Any),
    ("GET", "/readyz", Any),
    ("GET", "/openapi.json", Any),
    ("GET", "/whoami", Any),
    ("GET", "/can-i", Any),
    ("POST", "/jobs", Any),
    ("POST", "/jobs:batch", Any),
    ("POST", "/jobs:check", Any),
    ("POST", "/jobs:cancel", Any),
    ("POST", "/jobs/{id}/cancel", Any),
    ("POST", "/jobs:update", Any),
    ("POST", "/jobs:suspend", Any),
    ("POST", "/jobs:resume", Any),
    ("POST", "/jobs:requeue", Any),
    ("GET", "/jobs", Any),
    ("GET", "/job-counts/{by}", Any),
    ("GET", "/jobs/{id}", Any),
    ("GET", "/jobs/{id}/wait", Any),
    ("GET", "/jobs/{id}/tasks", Any),
    ("GET", "/jobs/{id}/why", Any),
    ("GET", "/jobs/{id}/priority", Any),
    ("GET", "/events", Any),
    ("GET", "/jobs/{id}/diagnosis", OwnJobs),
    ("GET", "/jobs/{id}/provenance", OwnJobs),
    ("GET", "/jobs/{id}/scripts", OwnJobs),
    ("POST", "/jobs/{id}/reruns", OwnJobs),
    ("GET", "/jobs/{id}/logs", OwnJobs),
    ("GET", "/jobs/{id}/session", OwnJobs),
    ("GET", "/jobs/{id}/files", OwnJobs),
    ("GET", "/jobs/{id}/files/content", OwnJobs),
    ("PUT", "/jobs/{id}/files/content", OwnJobs),
    ("DELETE", "/jobs/{id}/files/content", OwnJobs),
    ("GET", "/jobs/{id}/files/archive", OwnJobs),
    ("GET", "/jobs/{id}/tasks/files", OwnJobs),
    ("DELETE", "/jobs/{id}/tasks/files", OwnJobs),
    ("GET", "/jobs/{id}/tasks/archive", OwnJobs),
    ("GET", "/jobs/{id}/image", OwnJobs),
    ("POST", "/jobs/{id}/kept", OwnJobs),
    ("GET", "/jobs/{id}/usage", OwnJobs),
    ("GET", "/jobs/{id}/usage/series", OwnJobs),
    ("GET", "/jobs/{id}/usage/stream", OwnJobs),
    ("GET", "/jobs/{id}/progress", OwnJobs),
    ("GET", "/jobs/{id}/summary", OwnJobs),
    ("POST", "/uploads", Any),
    ("GET", "/uploads/{id}", Any),
    ("PUT", "/upload-parts/{digest}", Any),
    ("POST", "/environments", Any),
    ("POST", "/environments:check", Any),
    ("POST", "/sheets:read", Any),
    ("GET", "/volumes", Any),
    ("GET", "/volumes/{name}", Any),
    ("GET", "/volumes/{name}/files", Any),
    ("GET", "/volumes/{name}/files/content", Any),
    ("PUT", "/volumes/{name}/files/content", Any),
    ("GET", "/images", Any),
    ("GET", "/nodes", Any),
    ("GET", "/nodes/{node}", Any),
    ("GET", "/reservations", Any),
    ("GET", "/reservations/{name}", Any),
    ("GET", "/licenses", Any),
    ("GET", "/projects", Any),
    ("GET", "/projects/{name}", Any),
    ("GET", "/projects/{name}/quota", Any),
    ("GET", "/users/{name}/quota", Any),
    ("GET", "/queues", Any),
    ("GET", "/queues/{name}", Any),
    ("GET", "/policy", Any),
    ("GET", "/policy/software", Any),
    ("GET", "/usage", Any),
    ("GET", "/fairshare", Any),
];

/// The fields of a job request that a confined job may set, separated by white space.
const OPTIONS: &str = "
    name tags annotations compat project queue nice hold dependency begin_at begin_delay_seconds
    image pull script args argv entrypoint env workdir stdin stdout stderr append_output mounts
    init_steps terminal debug container_reuse no_api
    cpu memory_bytes auto_memory auto_time gpus gpu_model gpu_memory_bytes gpu_share_bytes
    scratch_bytes resources
    licenses time_limit_seconds grace_period_seconds signal output_limit_bytes disk_limit_bytes
    constraints preferences only_nodes excluded_nodes exclusive placement nodes first_node_only
    requeue retry retry_delay_seconds retry_memory_factor retry_memory_max_bytes
    array entries columns rows only_tasks max_running max_failures
    checkpoint checkpoint_time_seconds exit_after_signal allow_oom_kills output_on_failure
    volumes secrets network ports run_as_root inputs outputs notify mail_user webhook
    uploads entries_upload environment results_of allow_missing_results keep \
    allow_failed_results allow_empty_results allow_outdated_results pass_on_results keep_on";

/// Middleware of all routes of all front ends: denies a confined job what is not listed.
pub(crate) async fn check_operation(
    axum::extract::State(app): axum::extract::State<AppState>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let Some(peer) = request.extensions().get::<JobPeer>().copied() else {
        return Ok(next.run(request).await);
    };
    let (service, own) = (&app.service, peer.attempt.attempt.task.job);
    if !is_confined(&service.state(), own) {
        return Ok(next.run(request).await);
    }
    let info = peer::request_info(request.method(), request.uri(), request.extensions());
    let caller = service.job_caller(peer.attempt, info).await?;
    let checked = match reach_of(&request) {
        None => Err(Error::forbidden(
            refusal(own, "this operation"),
            "for jobs, files and schedules, submit the calling job with --full-api; \
             for accounts and the cluster, run the command outside of jobs",
        )),
        Some(Any) => Ok(()),
        Some(OwnJobs) => {
            let JobIdPath(id) = request.extract_parts_with_state(&app).await?;
            caller.check_own_job(id.job).await
        }
    };
    if let Err(error) = checked {
        // The audit log names the caller that the response has.
        let mut response = error.into_response();
        response.extensions_mut().insert(caller);
        return Ok(response);
    }
    Ok(next.run(request).await)
}

fn reach_of(request: &Request) -> Option<Reach> {
    let path = request.extensions().get::<MatchedPath>()?.as_str();
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    let method = request.method().as_str();
    find_reach(if method == "HEAD" { "GET" } else { method }, path)
}

fn find_reach(method: &str, path: &str) -> Option<Reach> {
    let mut operations = OPERATIONS.iter();
    let found = operations.find(|(listed, pattern, _)| (*listed, *pattern) == (method, path));
    found.map(|(_, _, reach)| *reach)
}

/// A job that has ended during its request counts as confined.
fn is_confined(state: &State, job: JobId) -> bool {
    (state.job(job)).is_none_or(|job| state.is_confined(&job.spec))
}

fn denied(own: JobId, what: &str) -> Error {
    Error::forbidden(refusal(own, what), HINT)
}

impl Caller {
    /// The job that makes the request, if one does.
    pub(crate) fn calling_job(&self) -> Option<JobId> {
        match self.credential {
            Credential::Attempt(own) => Some(own.attempt.task.job),
            Credential::Token(_) | Credential::Password | Credential::SshKey(_) => None,
        }
    }

    /// The job that makes the request, if it is confined.
    pub(crate) fn confined_job(&self) -> Option<JobId> {
        let own = self.calling_job()?;
        is_confined(&self.service.state(), own).then_some(own)
    }

    /// True if the caller is confined, and may see only the [`status_of`] this job.
    pub(crate) fn sees_only_status(&self, id: JobId, spec: &JobSpec) -> bool {
        (self.confined_job()).is_some_and(|own| !spec.is_or_descends_from(id, own))
    }

    /// What the caller may see of a job with this spec.
    pub(crate) fn visible_part(&self, job: Job, spec: &JobSpec) -> Job {
        if self.sees_only_status(JobId(job.id), spec) {
            return status_of(job);
        }
        job
    }

    /// True if the caller is a job, and this job neither descends from it nor shares an ancestor.
    pub(crate) fn is_unrelated_job(&self, state: &State, id: JobId, spec: &JobSpec) -> bool {
        let Some(own) = self.calling_job() else {
            return false;
        };
        state.job(own).is_none_or(|job| {
            let mut lineage = job.spec.lineage(own);
            !lineage.any(|ancestor| spec.is_or_descends_from(id, ancestor))
        })
    }

    async fn check_own_job(&self, id: JobId) -> Result<(), Error> {
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id.into()).await?;
        match self.confined_job() {
            Some(own) if self.sees_only_status(id, record.spec()) => {
                let what = format!("access to job {id}, which it has not submitted");
                Err(denied(own, &what))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Fails if the caller is confined, and the request has an option that is not listed.
    pub(crate) fn check_options(&self, request: &JobRequest) -> Result<(), Error> {
        let Some(own) = self.confined_job() else {
            return Ok(());
        };
        let fields = serde_json::json!(request);
        let mut names = fields.as_object().into_iter().flat_map(|set| set.keys());
        names.find(|name| !is_listed(name)).map_or(Ok(()), |name| {
            Err(denied(own, &format!("the option {name}")).with_field(name))
        })
    }

    /// Fails if the caller is confined, and a job has an upload that the caller cannot pass on.
    pub(crate) async fn check_uploads(&self, specs: &[JobSpec]) -> Result<(), Error> {
        if self.confined_job().is_none() {
            return Ok(());
        }
        let wanted = BTreeSet::from_iter(specs.iter().flat_map(uploads_of));
        if wanted.is_empty() {
            return Ok(());
        }
        let state = self.service.linearizable_snapshot().await?.data;
        (wanted.into_iter()).try_for_each(|id| self.check_upload(&state, id))
    }

    /// Fails if the caller is confined, unless it has, has created or could build this upload.
    pub(crate) fn check_upload(&self, state: &State, id: Digest) -> Result<(), Error> {
        let Some(own) = self.confined_job() else {
            return Ok(());
        };
        let spec = state.job(own).map(|job| &job.spec);
        let is_given = spec.is_some_and(|spec| uploads_of(spec).contains(&id));
        let upload = state.uploads().get(self.name(), id);
        let (is_own, what) = match upload {
            Some(upload) if upload.environment().is_some() => {
                let network = state.policy().software.build_network;
                let what = format!("environment {id}, or the network that builds it");
                (spec.is_some_and(|spec| spec.covers_network(network)), what)
            }
            _ => {
                let id_of = |it: &Upload| upload_id(&it.content, &it.parts, Some(own));
                (upload.map(id_of) == Some(id), format!("upload {id}"))
            }
        };
        if !is_given && !is_own {
            return Err(denied(own, &what).with_field("uploads"));
        }
        Ok(())
    }

    /// Fails if the caller is confined, and has not mounted all of this volume.
    pub(crate) fn check_volume(
        &self,
        state: &State,
        name: &str,
        project: &str,
        is_written: bool,
    ) -> Result<(), Error> {
        let Some(own) = self.confined_job() else {
            return Ok(());
        };
        let wanted = VolumeMount {
            name: name.into(),
            read_only: !is_written,
            sub_path: String::new(),
        };
        let job = state.job(own).ok_or_else(|| denied(own, "a volume"))?;
        let checked = state.check_own_volume(job, &wanted, project);
        checked.map_err(|what| denied(own, &what))
    }

    /// Leaves a confined caller only those defaults of `sbatch` that it can pass on.
    pub(crate) fn narrow_slurm_defaults(&self, state: &State, policy: &mut JobPolicy) {
        let Some(job) = self.confined_job().and_then(|own| state.job(own)) else {
            return;
        };
        policy.slurm_volumes.retain(|name| {
            let is_written = state.volume(name).is_some_and(|volume| volume.writable);
            (self.check_volume(state, name, &job.spec.project, is_written)).is_ok()
        });
        policy.slurm_network = (policy.slurm_network).filter(|own| job.spec.covers_network(*own));
        if !job.spec.covers_network(Network::Host) {
            policy.host_network_access = AccessList::default();
        }
    }
}

fn uploads_of(spec: &JobSpec) -> Vec<Digest> {
    spec.attachments().ids().collect()
}

fn is_listed(option: &str) -> bool {
    OPTIONS.split_whitespace().any(|listed| listed == option)
}

/// A job without its request and without what it has written. Names every field, so that a new one
/// needs a decision.
pub(crate) fn status_of(job: Job) -> Job {
    let attempts = job.attempts.into_iter().map(|attempt| Attempt {
        message: None,
        ..attempt
    });
    Job {
        id: job.id,
        task: job.task,
        array: job.array,
        parents: job.parents,
        producers: Vec::new(),
        name: job.name,
        tags: job.tags,
        owner: job.owner,
        project: job.project,
        queue: job.queue,
        state: job.state,
        image: job.image,
        cpu: job.cpu,
        memory_bytes: job.memory_bytes,
        gpus: job.gpus,
        time_limit_seconds: job.time_limit_seconds,
        submitted_at: job.submitted_at,
        started_at: job.started_at,
        suspended_seconds: job.suspended_seconds,
        idle_since: job.idle_since,
        finished_at: job.finished_at,
        node: job.node,
        attempt: job.attempt,
        exit_code: job.exit_code,
        signal: job.signal,
        oom_killed: job.oom_killed,
        reason: job.reason,
        reason_code: job.reason_code,
        cancel: job.cancel,
        usage: job.usage,
        attempts: attempts.collect(),
        environment_build: job.environment_build,
        schedule: job.schedule,
        submitted_by_job: job.submitted_by_job,
        kept_tasks: job.kept_tasks,
        entry: None,
        workdir: None,
        directory: None,
        message: None,
        result: None,
        has_summary: false,
        delivery_failures: Vec::new(),
        spec: None,
        request: None,
        last_line: None,
        fields: None,
        sizing: None,
        omitted_attempts: job.omitted_attempts,
        reuse_prevented: Default::default(),
        lineage: None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn document() -> Value {
        serde_json::from_str(&crate::v1::openapi_text()).unwrap()
    }

    #[test]
    fn listed_operations_exist() {
        let document = document();
        for (method, path, _) in OPERATIONS {
            let operations = &document["paths"][format!("{}{path}", api_types::PREFIX)];
            assert!(operations[method.to_lowercase()].is_object(), "{path}");
        }
    }

    #[test]
    fn only_three_options_are_denied() {
        let document = document();
        let fields = &document["components"]["schemas"]["JobRequest"]["properties"];
        let fields = fields.as_object().unwrap();
        let denied = Vec::from_iter(fields.keys().filter(|name| !is_listed(name)));
        assert_eq!(denied, ["full_api", "save_image", "web_port"]);
        assert_eq!(OPTIONS.split_whitespace().count() + 3, fields.len());
    }
}
