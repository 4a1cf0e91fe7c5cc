//! Submits one job or a batch of jobs.
//!
//! The state machine knows of a finished job only whether it succeeded. So the API checks that the
//! caller may see every parent, and adds to the command what else it needs of finished ones.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::{
    BatchSubmitRequest, BatchSubmitResponse, DEFAULT_CPU, DEFAULT_MEMORY_BYTES, JobRequest,
    SubmitResponse,
};
use api_types::problem::FieldError;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::command::{Command, IdempotencyKey, ObjectKind, Rejection, Reply, SubmitJobs};
use model::jobs::dependency::{After, FinishedParent};
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::limits::{
    CONDITIONS_MAX, NAME_BYTES_MAX, PURGED_RANGES_MAX, SUBMIT_BATCH_MAX, SUBMIT_CONDITIONS_MAX,
};
use model::projects::{DEFAULT, Queue};
use model::since;
use model::store::{CommitResult, StoreError};
use model::users::{Role, Scope, User, UserName};
use model::{EntryMeta, JobId, LogIndex, Millis, State, Timestamp};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::record::StoredJob;
use super::{image_checks, request};
use crate::admission::Turn;
use crate::convert;
use crate::front_end::extract::{Json, Query};
use crate::limits::{BATCH_BYTES_MAX, FIELD_ERRORS_MAX, SPEC_BYTES_MAX, SUBMISSION_BYTES_MAX};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot, blocking};

/// Minimum number of jobs in a batch that is converted on a blocking thread.
const LARGE_BATCH_JOBS: usize = 100;
/// Ranges of task indices in a batch. A short list with steps can expand to a thousand.
const BATCH_RANGES_MAX: usize = 100_000;
/// Maximum of [`JobRequest::begin_delay_seconds`]: ten years.
const BEGIN_DELAY_SECONDS_MAX: u64 = 3_650 * 86_400;

/// Proposals of one submission while the parents of its `after` and `aftercorr` conditions finish.
const PROPOSALS_MAX: usize = 5;
/// Ranges of unsuccessful tasks in all parents of a submission. They must fit into a log entry.
const PARENT_RANGES_MAX: usize = 200_000;

/// Size of the finished parents that one submission reads from disk.
const PARENT_MIB_MAX: usize = 128;

/// The fields of a request that a rejection may refer to.
pub(crate) struct ErrorFields {
    references: References,
    licenses: String,
}

/// The first field of a request that refers to each volume and secret.
type References = HashMap<(ObjectKind, String), String>;

/// The jobs of a submission with their conditions, by parent.
type Dependents<'a> = BTreeMap<JobId, Vec<(After, &'a JobSpec)>>;

/// Submit a job.
///
/// Responds once the job is on disk on a quorum of the heads. Retries with the same
/// `Idempotency-Key` and the same body return the same job for 24 hours, with status 200.
#[utoipa::path(
    post, path = "/jobs", tag = "jobs",
    params(
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes"),
        ("GoDocker-Follow" = Option<String>, Header,
            description = "With any value: submit only if the token may also read the job"),
        SubmitQuery,
    ),
    request_body = JobRequest,
    responses(
        (status = 201, body = SubmitResponse, headers(("Location" = String))),
        (status = 200, body = SubmitResponse, description = "The key was used before"),
    ),
)]
pub(crate) async fn submit_job(
    caller: Caller,
    headers: HeaderMap,
    Query(query): Query<SubmitQuery>,
    Json(request): Json<JobRequest>,
) -> Result<Response, Error> {
    let key = key_in_headers(&headers);
    if headers.contains_key(api_types::header::FOLLOW) {
        caller.require_reading()?;
    }
    let submitted = caller
        .submit_linked(caller.name(), key, request, query)
        .await?;
    let id = submitted.id;
    let replayed = submitted.replayed;
    Ok(submission_response(id, replayed, axum::Json(submitted)))
}

/// Submit several jobs: all or none.
///
/// The jobs get consecutive IDs, in the given order.
#[utoipa::path(
    post, path = "/jobs:batch", tag = "jobs",
    params(("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes")),
    request_body = BatchSubmitRequest,
    responses(
        (status = 201, body = BatchSubmitResponse, headers(("Location" = String))),
        (status = 200, body = BatchSubmitResponse, description = "The key was used before"),
    ),
)]
pub(crate) async fn submit_batch(
    caller: Caller,
    headers: HeaderMap,
    Json(mut batch): Json<BatchSubmitRequest, BATCH_BYTES_MAX>,
) -> Result<Response, Error> {
    let key = key_in_headers(&headers);
    let large = batch.jobs.len() >= LARGE_BATCH_JOBS;
    let state = caller.service.state();
    let now = caller.service.now();
    let submitter = caller.clone();
    let convert = move || {
        let mut requests = batch.jobs.iter();
        requests.try_for_each(|request| submitter.check_options(request))?;
        let files = std::mem::take(&mut batch.scripts);
        let file = batch.file.take().filter(|_| state.has(since::STUDIES));
        let (key, mut specs) = prepare(submitter.name(), key, batch, &state, now)?;
        let has_room = |specs: &[JobSpec]| check_sizes(specs, no_prefix).is_ok();
        let warning = super::script_digests::record(&mut specs, files, file, has_room)?;
        Ok::<_, Error>((key, specs, warning))
    };
    let (key, specs, warning) = blocking::run_if(large, convert).await??;
    let of_results = Box::pin(caller.check_new_currency(key.as_ref(), &specs)).await?;
    let mut submitted = caller
        .submit_specs(caller.name(), key, specs, prefix)
        .await?;
    submitted.warnings.extend(of_results);
    submitted.warnings.extend(warning);
    let first = submitted.first;
    let replayed = submitted.replayed;
    Ok(submission_response(first, replayed, axum::Json(submitted)))
}

impl Caller {
    /// Submits a job.
    ///
    /// Returns once the job is on disk on a quorum of the heads. Retries with the same idempotency
    /// key and the same request return the same job for 24 hours.
    pub(crate) async fn submit_job(
        &self,
        key: Option<String>,
        request: JobRequest,
    ) -> Result<SubmitResponse, Error> {
        self.submit_job_for(self.name(), key, request).await
    }

    /// The current account of a user for whom the caller may submit jobs: their own, or any for
    /// administrators.
    pub(crate) async fn job_owner(&self, name: &str) -> Result<User, Error> {
        if self.name().0 == name {
            return Ok(self.user.clone());
        }
        self.require(Scope::Admin, Role::Admin)?;
        let state = self.service.linearizable_snapshot().await?.data;
        let user = state.user(name).filter(|user| !user.disabled);
        let user = user.ok_or_else(|| Error::unknown("user", name))?;
        match self.service.sync_user(&state, user.clone()).await {
            Err(error) if error.code == Code::Unauthenticated => Err(Error::unknown("user", name)),
            result => result,
        }
    }

    /// Submits a job of [`Caller::job_owner`], with the permissions and quotas of that user.
    pub(crate) async fn submit_job_for(
        &self,
        owner: &UserName,
        key: Option<String>,
        request: JobRequest,
    ) -> Result<SubmitResponse, Error> {
        self.submit_linked(owner, key, request, SubmitQuery::default())
            .await
    }

    async fn submit_linked(
        &self,
        owner: &UserName,
        key: Option<String>,
        request: JobRequest,
        query: SubmitQuery,
    ) -> Result<SubmitResponse, Error> {
        let key = idempotency_key(key, "job", &request)?;
        self.check_options(&request)?;
        let mut spec = self.service.single_spec(owner, request)?;
        let mut warnings = Vec::new();
        let earlier = query.rerun_of.map(model::JobId);
        let is_exact = query.exact == Some(true);
        if query.resume == Some(true) {
            warnings = Box::pin(self.resume(&mut spec, earlier)).await?;
        }
        warnings.extend(Box::pin(self.add_lineage(&mut spec, query)).await?);
        let name = spec.name.clone();
        let auto_memory = spec.reruns_for_memory();
        let specs = vec![spec];
        if !is_exact {
            warnings.extend(Box::pin(self.check_new_currency(key.as_ref(), &specs)).await?);
        }
        let submission = self.submit_specs(owner, key, specs, no_prefix).await?;
        Ok(SubmitResponse {
            id: submission.first,
            name,
            replayed: submission.replayed,
            auto_memory,
            warnings: [warnings, submission.warnings].concat(),
        })
    }

    pub(crate) async fn submit_specs(
        &self,
        owner: &UserName,
        key: Option<IdempotencyKey>,
        specs: Vec<JobSpec>,
        prefix: fn(usize) -> String,
    ) -> Result<BatchSubmitResponse, Error> {
        let mut command = self.submission(key, specs);
        command.by = owner.clone();
        self.submit_command(command, prefix).await
    }

    /// Checks the jobs of a command, and proposes it.
    pub(crate) async fn submit_command(
        &self,
        mut command: SubmitJobs,
        prefix: fn(usize) -> String,
    ) -> Result<BatchSubmitResponse, Error> {
        let (owner, specs) = (&command.by, &command.specs);
        self.check_uploads(specs).await?;
        Box::pin(self.check_producers(specs)).await?;
        let mut warnings = self.check_rows(owner, specs, prefix).await?;
        // A repeated request would find the outputs of its own jobs.
        let is_repeated = command.key.as_ref().is_some_and(|key| {
            let state = self.service.state();
            state.idempotency_record(owner, &key.key).is_some()
        });
        if !is_repeated {
            warnings.extend(self.check_destinations(owner, specs, prefix).await?);
            image_checks::check(&self.service.state(), owner, specs, prefix)?;
        }
        let state = self.service.state();
        let fields = ErrorFields::new(&state, specs, prefix);
        drop(state);
        for spec in &mut command.specs {
            self.service.encrypt_env(owner, spec)?;
        }
        let committed = if command
            .specs
            .iter()
            .any(|spec| spec.parents().next().is_some())
        {
            Box::pin(self.propose_with_parents(command)).await?
        } else {
            self.propose(Command::SubmitJobs(command)).await?
        };
        Ok(BatchSubmitResponse {
            warnings,
            ..fields.response(committed.reply)?
        })
    }

    /// Submits jobs to a copy of the state. `read` gets that, the first job and the time.
    pub(crate) async fn try_submission<T: Send + 'static>(
        &self,
        turn: Turn,
        specs: Vec<JobSpec>,
        read: impl FnOnce(&State, JobId, Timestamp, Vec<String>) -> T + Send + 'static,
    ) -> Result<Snapshot<T>, Error> {
        let mut submit = self.submission(None, specs);
        Box::pin(self.check_producers(&submit.specs)).await?;
        self.check_uploads(&submit.specs).await?;
        let mut warnings = self
            .check_rows(self.name(), &submit.specs, no_prefix)
            .await?;
        warnings.extend(
            self.check_destinations(self.name(), &submit.specs, no_prefix)
                .await?,
        );
        if submit
            .specs
            .iter()
            .any(|spec| spec.parents().next().is_some())
        {
            submit.finished_parents = self.finished_parents(&submit.specs).await?;
        }
        let snapshot = self.service.linearizable_snapshot().await?;
        image_checks::check(&snapshot.data, self.name(), &submit.specs, no_prefix)?;
        let fields = ErrorFields::new(&snapshot.data, &submit.specs, no_prefix);
        let command = self.audited(Command::SubmitJobs(submit));
        let at = EntryMeta {
            index: LogIndex(snapshot.index.0 + 1),
            time: self.service.now(),
        };
        let mut state = State::clone(&snapshot.data);
        let work = move || {
            let (reply, _) = state.apply(at, command);
            let first = JobId(fields.response(reply)?.first);
            Ok::<_, Error>(read(&state, first, at.time, warnings))
        };
        Ok(snapshot.with(turn.run(work).await??))
    }

    /// See [`Service::single_spec`].
    pub(crate) fn single_spec(&self, request: JobRequest) -> Result<JobSpec, Error> {
        self.check_options(&request)?;
        self.service.single_spec(self.name(), request)
    }

    /// The command that submits jobs, without their finished parents.
    pub(crate) fn submission(
        &self,
        key: Option<IdempotencyKey>,
        specs: Vec<JobSpec>,
    ) -> SubmitJobs {
        SubmitJobs {
            by: self.name().clone(),
            key,
            specs,
            finished_parents: BTreeMap::new(),
            study: None,
        }
    }

    /// Proposes a submission with its finished parents.
    async fn propose_with_parents(&self, mut submit: SubmitJobs) -> Result<CommitResult, Error> {
        let mut proposals = 0;
        loop {
            submit.finished_parents = self.finished_parents(&submit.specs).await?;
            let committed = self.propose(Command::SubmitJobs(submit.clone())).await?;
            proposals += 1;
            let is_stale = matches!(committed.reply, Reply::Rejected(Rejection::Changed { .. }));
            if !is_stale || proposals == PROPOSALS_MAX {
                return Ok(committed);
            }
        }
    }

    /// What the state machine needs of the finished parents of these jobs.
    pub(crate) async fn finished_parents(
        &self,
        specs: &[JobSpec],
    ) -> Result<BTreeMap<JobId, FinishedParent>, Error> {
        let snapshot = self.service.linearizable_snapshot().await?;
        if snapshot.stale {
            // A parent that is missing here may exist.
            return Err(StoreError::NoLeader.into());
        }
        let mut parents = BTreeMap::new();
        let mut ranges = 0;
        let mut bytes = 0;
        for (id, dependents) in dependents_by_parent(specs)? {
            let Some((parent_spec, mut parent)) =
                self.find_parent(&snapshot.data, id, &dependents).await?
            else {
                continue;
            };
            bytes += parent_spec.heap_bytes();
            if bytes > PARENT_MIB_MAX << 20 {
                return Err(too_many("MiB of finished jobs", PARENT_MIB_MAX));
            }
            let mut needs_start = false;
            let mut needs_tasks = false;
            for (after, spec) in dependents {
                needs_start |= matches!(after, After::Start(_));
                if after == After::Corresponding {
                    needs_tasks = true;
                    let checked = spec.check_corresponds(&parent_spec);
                    checked
                        .map_err(|message| Error::invalid("dependency", message, "use afterok"))?;
                }
            }
            if !needs_tasks {
                parent.unsuccessful = IndexSet::default();
            }
            ranges += parent.unsuccessful.range_count();
            if ranges > PARENT_RANGES_MAX {
                return Err(too_many("ranges of unsuccessful tasks", PARENT_RANGES_MAX));
            }
            parents.extend((needs_start || needs_tasks).then_some((id, parent)));
        }
        Ok(parents)
    }

    /// Finds a parent that the caller may see, purged or not; `None` if it has not finished.
    async fn find_parent(
        &self,
        state: &State,
        id: JobId,
        dependents: &[(After, &JobSpec)],
    ) -> Result<Option<(Arc<JobSpec>, FinishedParent)>, Error> {
        match self.find_stored(state, id).await? {
            Some(StoredJob::Active(_)) => return Ok(None),
            Some(StoredJob::Finished(job)) => return Ok(Some((job.spec.clone(), job.as_parent()))),
            None => {}
        }
        let job = self.find_purged(state, id).await?;
        let job = job.ok_or_else(|| self.job_not_found(id).with_field("dependency"))?;
        let needs_tasks = dependents
            .iter()
            .any(|(after, _)| *after == After::Corresponding);
        if needs_tasks && job.is_truncated {
            let message = format!(
                "job {id} has been purged, and its tasks were more than {PURGED_RANGES_MAX} ranges"
            );
            return Err(Error::invalid("dependency", message, "use afterok"));
        }
        Ok(Some((Arc::new(job.spec()), job.parent)))
    }
}

impl Service {
    /// Encrypts the variables that sbatch has copied.
    pub(crate) fn encrypt_env(&self, owner: &UserName, spec: &mut JobSpec) -> Result<(), Error> {
        let is_copied =
            spec.compat == Some(model::jobs::spec::Compat::Slurm) && !spec.env.is_empty();
        if is_copied {
            let encoded = model::format::encode(&std::mem::take(&mut spec.env));
            let encrypted = self
                .backend()
                .encrypt_for(&JobSpec::env_aad(owner), &encoded);
            let encrypted =
                encrypted.ok_or_else(|| Error::internal("cannot encrypt the environment"))?;
            spec.encrypted_env = Some(encrypted.into());
        }
        Ok(())
    }

    /// Validates and converts the request for one job.
    pub(crate) fn single_spec(
        &self,
        owner: &UserName,
        request: JobRequest,
    ) -> Result<JobSpec, Error> {
        let spec = to_spec(owner, request, "", &self.state(), self.now());
        let spec = spec.map_err(Error::invalid_fields)?;
        check_sizes(std::slice::from_ref(&spec), no_prefix)?;
        Ok(spec)
    }
}

impl ErrorFields {
    pub(crate) fn new(state: &State, specs: &[JobSpec], prefix: fn(usize) -> String) -> Self {
        ErrorFields {
            references: references(specs, prefix),
            licenses: licenses_field(state, specs, prefix),
        }
    }

    /// Converts the reply to a submission.
    pub(crate) fn response(self, reply: Reply) -> Result<BatchSubmitResponse, Error> {
        match reply {
            Reply::Submitted {
                first,
                count,
                replayed,
            } => Ok(BatchSubmitResponse {
                first: first.0,
                count,
                replayed,
                warnings: Vec::new(),
            }),
            Reply::Rejected(Rejection::Invalid { field, message }) if field == "licenses" => {
                let hint = "see GET /api/v1/policy (`goctl admin policy show`) for the licenses";
                Err(Error::invalid(self.licenses, message, hint))
            }
            Reply::Rejected(rejection) => Err(rejected(rejection, &self.references)),
            Reply::Done
            | Reply::Cancelled(_)
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_)
            | Reply::Updated(_) => Err(Error::internal("unexpected reply type")),
        }
    }
}

/// Validates and converts a batch.
pub(crate) fn prepare(
    owner: &UserName,
    key: Option<String>,
    mut batch: BatchSubmitRequest,
    state: &State,
    now: Timestamp,
) -> Result<(Option<IdempotencyKey>, Vec<JobSpec>), Error> {
    let key = idempotency_key(key, "batch", &batch)?;
    if batch.jobs.is_empty() || batch.jobs.len() > SUBMIT_BATCH_MAX {
        let message = format!("{} jobs; must be 1 to {SUBMIT_BATCH_MAX}", batch.jobs.len());
        return Err(Error::invalid("jobs", message, "split the batch"));
    }
    super::lineage::resolve_names(&mut batch.jobs)?;
    let mut specs = Vec::with_capacity(batch.jobs.len());
    let mut invalid_fields = Vec::new();
    let mut ranges = 0;
    for (index, request) in batch.jobs.into_iter().enumerate() {
        match to_spec(owner, request, &prefix(index), state, now) {
            Ok(spec) => {
                ranges += spec.array.as_ref().map_or(0, |array| array.range_count());
                specs.push(spec);
            }
            Err(errors) => invalid_fields.extend(errors),
        }
        if ranges > BATCH_RANGES_MAX {
            let message = format!("the arrays have more than {BATCH_RANGES_MAX} ranges of indices");
            return Err(Error::invalid("jobs", message, "split the batch"));
        }
        if invalid_fields.len() >= FIELD_ERRORS_MAX {
            break;
        }
    }
    if !invalid_fields.is_empty() {
        return Err(Error::invalid_fields(invalid_fields));
    }
    check_sizes(&specs, prefix)?;
    Ok((key, specs))
}

/// Converts a request that was received at `now`.
fn to_spec(
    owner: &UserName,
    mut request: JobRequest,
    prefix: &str,
    state: &State,
    now: Timestamp,
) -> Result<JobSpec, Vec<FieldError>> {
    request.project = request
        .project
        .or_else(|| state.user(&owner.0)?.default_project.clone());
    let queue = state.queue(request.queue.as_deref().unwrap_or(DEFAULT));
    if queue.is_some_and(|queue| queue.preemptible) {
        request.requeue.get_or_insert(true);
    }
    if let Some(delay) = request.begin_delay_seconds {
        if delay > BEGIN_DELAY_SECONDS_MAX || request.begin_at.is_some() {
            return Err(vec![FieldError {
                field: format!("{prefix}begin_delay_seconds"),
                message: format!("at most {BEGIN_DELAY_SECONDS_MAX} seconds, and no begin_at"),
                hint: "use either a shorter delay or a time".into(),
            }]);
        }
        request.begin_at = Some(convert::time(now.plus(Millis::seconds(delay))));
    }
    // A mistyped name would exclude nothing.
    if !request.excluded_nodes.is_empty() {
        let known = std::collections::BTreeSet::from_iter(state.nodes().map(|node| &node.name));
        if let Some(name) = request
            .excluded_nodes
            .iter()
            .find(|name| !known.contains(name))
        {
            return Err(vec![FieldError {
                field: format!("{prefix}excluded_nodes"),
                message: format!("there is no node {name:.64}"),
                hint: "`goctl nodes` shows the names".into(),
            }]);
        }
    }
    let omitted = super::sizing::Omitted::by(&request);
    if request.memory_bytes.is_none() {
        request.memory_bytes = queue.and_then(|queue| default_memory(queue, &request));
    }
    request.image = request.image.or_else(|| default_image(state));
    let mut spec = request::spec_from_api(request, prefix)?;
    if let Some(queue) = queue {
        omitted.apply(queue, &mut spec);
    }
    Ok(spec)
}

/// The image of jobs that name none. If a node runs jobs without images, such jobs are for it.
pub(crate) fn default_image(state: &State) -> Option<String> {
    let image = state.policy().software.default_image.clone()?;
    state
        .nodes()
        .all(|node| node.info.runtime != model::nodes::RuntimeKind::Process)
        .then_some(image)
}

/// The bytes that a queue gives to a job that requests no memory.
fn default_memory(queue: &Queue, request: &JobRequest) -> Option<u64> {
    let cpu = convert::milli_cpus(request.cpu.unwrap_or(DEFAULT_CPU))?;
    // An exclusive job gets all memory of its node, so a larger request would only exclude nodes.
    let if_exclusive = request.exclusive.then_some(DEFAULT_MEMORY_BYTES);
    let limits = if_exclusive
        .into_iter()
        .chain(request.retry_memory_max_bytes);
    Some(limits.fold(queue.default_memory(cpu)?.0, u64::min))
}

/// The prefix of the fields of a job that is not in a batch.
pub(crate) fn no_prefix(_index: usize) -> String {
    String::new()
}

/// The prefix of the fields of a job in a batch.
pub(crate) fn prefix(index: usize) -> String {
    format!("jobs[{index}].")
}

/// Rejects jobs that would not fit into a message between heads.
pub(crate) fn check_sizes(specs: &[JobSpec], prefix: fn(usize) -> String) -> Result<(), Error> {
    let mut total = 0;
    for (index, spec) in specs.iter().enumerate() {
        let bytes = model::format::encode(spec).len();
        total += bytes;
        if bytes > SPEC_BYTES_MAX {
            let prefix = prefix(index);
            let job = prefix.strip_suffix('.').unwrap_or("the job");
            let what = format!("{job} ({bytes} bytes)");
            let hint = "put data into a volume or the image, not into script, argv or env";
            return Err(Error::too_large(&what, SPEC_BYTES_MAX, hint));
        }
    }
    if specs.iter().map(JobSpec::condition_count).sum::<usize>() > SUBMIT_CONDITIONS_MAX {
        let message = format!("more than {SUBMIT_CONDITIONS_MAX} conditions in one submission");
        return Err(Error::invalid("dependency", message, "split the batch"));
    }
    if total > SUBMISSION_BYTES_MAX {
        let what = format!("the jobs ({total} bytes)");
        return Err(Error::too_large(
            &what,
            SUBMISSION_BYTES_MAX,
            "split the batch",
        ));
    }
    Ok(())
}

/// The field of the first job that requests more licenses than the cluster has.
fn licenses_field(state: &State, specs: &[JobSpec], prefix: fn(usize) -> String) -> String {
    let is_missing = |spec: &JobSpec| state.missing_licenses(spec, |_| 0).next().is_some();
    let job = specs.iter().position(is_missing).map(prefix);
    format!("{}licenses", job.unwrap_or_default())
}

fn references(specs: &[JobSpec], prefix: fn(usize) -> String) -> References {
    let mut fields = References::new();
    for (index, spec) in specs.iter().enumerate() {
        let mut add = |kind, position, name: &String| {
            let field = || format!("{}{kind}s[{position}].name", prefix(index));
            fields.entry((kind, name.clone())).or_insert_with(field);
        };
        for (position, volume) in spec.volumes.iter().enumerate() {
            add(ObjectKind::Volume, position, &volume.name);
        }
        for (position, secret) in spec.secrets.iter().enumerate() {
            add(ObjectKind::Secret, position, &secret.name);
        }
        let Some(staging) = &spec.staging else {
            continue;
        };
        let mut add = |kind, name: &str, list| {
            let field = || format!("{}{list}", prefix(index));
            fields.entry((kind, name.into())).or_insert_with(field);
        };
        if let Some(keep_on) = &staging.keep_on {
            add(ObjectKind::Volume, &keep_on.volume, "keep_on");
        }
        for (name, is_written) in staging.volumes() {
            add(
                ObjectKind::Volume,
                name,
                if is_written { "outputs" } else { "inputs" },
            );
        }
        let has_outputs = staging.outputs_need_secrets();
        for name in staging.secret_names() {
            let list = if has_outputs { "outputs" } else { "inputs" };
            add(ObjectKind::Secret, name, list);
        }
    }
    fields
}

/// A field refers to an object that does not exist or is not accessible.
fn reference_not_found(kind: ObjectKind, name: String, references: &References) -> Error {
    let message = format!("{kind} {name} does not exist or is not accessible");
    let hint = if kind == ObjectKind::Secret {
        "see GET /api/v1/secrets (`goctl secret ls`); `goctl secret set` creates one".into()
    } else {
        format!("see GET /api/v1/{kind}s (`goctl {kind}s`), or ask an administrator")
    };
    let field = references.get(&(kind, name)).cloned();
    let field = field.unwrap_or_else(|| kind.to_string());
    Error::invalid(field, message, hint).with_code(Code::ReferenceNotFound)
}

fn rejected(rejection: Rejection, references: &References) -> Error {
    match rejection {
        Rejection::NotFound {
            kind: ObjectKind::User,
            ..
        } => Error::unauthenticated("the account was disabled or removed"),
        Rejection::NotFound { kind, name } => reference_not_found(kind, name, references),
        Rejection::Invalid { field, message } if field == "resume" => {
            let hint = "resume the newest rerun of that job, if any, after its end; or omit \
                        --resume to start from the beginning";
            Error::invalid(field, message, hint)
        }
        Rejection::Invalid { field, message } => {
            let field = request::api_field(&field);
            Error::invalid(field, message, "correct the field")
        }
        Rejection::QuotaExceeded { field, message } => {
            let hint = match field.as_str() {
                "time_limit" => {
                    "set a shorter time limit, or ask an administrator. A job without one has the \
                     default of its queue, and quotas on hours also count the grace period"
                }
                "resources.memory" => {
                    "request less, or ask an administrator. A job that requests no memory has the \
                     default of its queue"
                }
                _ => "request less, or ask an administrator",
            };
            let field = request::api_field(&field);
            Error::invalid(field, message, hint).with_code(Code::QuotaExceeded)
        }
        other @ (Rejection::Conflict { .. }
        | Rejection::Changed { .. }
        | Rejection::LimitExceeded { .. }
        | Rejection::Forbidden { .. }
        | Rejection::InvalidToken
        | Rejection::FailedPrecondition { .. }) => {
            let is_conflict = matches!(other, Rejection::Conflict { .. });
            let error = Error::from(other);
            if is_conflict {
                error
                    .with_field(IDEMPOTENCY_KEY)
                    .with_hint("use a new idempotency key for a new request")
            } else {
                error
            }
        }
    }
}

/// The client's idempotency key, with a digest of the request in its canonical form: fields in the
/// order of the schema, without absent ones.
pub(crate) fn idempotency_key(
    key: Option<String>,
    kind: &str,
    request: &impl Serialize,
) -> Result<Option<IdempotencyKey>, Error> {
    let Some(key) = key else {
        return Ok(None);
    };
    if key.is_empty() || key.len() > NAME_BYTES_MAX {
        let message = format!("must be 1 to {NAME_BYTES_MAX} printable ASCII characters");
        let hint = "use a random key, for example a UUID";
        return Err(Error::invalid(IDEMPOTENCY_KEY, message, hint));
    }
    let mut hash = Sha256::new_with_prefix(kind);
    hash.update([0]);
    hash.update(serde_json::to_vec(request).unwrap_or_default());
    Ok(Some(IdempotencyKey {
        key,
        digest: hash.finalize().into(),
    }))
}

fn dependents_by_parent(specs: &[JobSpec]) -> Result<Dependents<'_>, Error> {
    let mut dependents = Dependents::new();
    for spec in specs {
        for (id, after) in spec.parents() {
            dependents.entry(id).or_default().push((after, spec));
        }
        if dependents.len() > CONDITIONS_MAX {
            return Err(too_many("jobs", CONDITIONS_MAX));
        }
    }
    Ok(dependents)
}

fn too_many(what: &str, max: usize) -> Error {
    let message = format!("the submission depends on more than {max} {what}");
    Error::invalid("dependency", message, "split the submission")
}

pub(crate) fn key_in_headers(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(IDEMPOTENCY_KEY)?;
    Some(value.to_str().unwrap_or_default().into())
}

/// 201 with the location of the first job, or 200 if the idempotency key was used before.
fn submission_response(first: u64, replayed: bool, body: impl IntoResponse) -> Response {
    let status = if replayed {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let location = format!("{}/jobs/{first}", api_types::PREFIX);
    (status, [(header::LOCATION, location)], body).into_response()
}
