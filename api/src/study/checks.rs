//! Refuses the studies whose results could differ from those of a fresh run.

use std::collections::BTreeSet;

use api_types::jobs::request::JobRequest;
use api_types::studies::{StudyRequest, StudyStep};
use model::files::staging::Location;
use model::files::staging::rows::braced_names;
use model::jobs::dependency::{After, Condition, Parent};
use model::jobs::spec::{JobSpec, PullPolicy};
use model::jobs::study::{STEPS_MAX, Study};
use model::since;
use model::users::UserName;
use model::{JobId, State};
use primitives::Network;

use crate::service::error::{Code, Error};

/// The files of its uploads that a step names.
const FILES_MAX: usize = 2_000;
/// The bytes of the name of each.
const FILE_NAME_BYTES_MAX: usize = 8 << 10;
/// The paths that a step watches.
const WATCHED_MAX: usize = 1_000;

/// An error in a step.
pub(super) fn invalid(step: &str, message: impl Into<String>, hint: &str) -> Error {
    Error::invalid(format!("step {step:.128}"), message.into(), hint)
}

pub(super) fn refuse_running(state: &State, name: &str, study: &Study) -> Result<(), Error> {
    let Some(job) = state.active_step(study) else {
        return Ok(());
    };
    let detail = format!("study {name} is running: job {job} has not finished");
    let hint =
        format!("use `goctl study wait {name}`, or stop it with `goctl study cancel {name}`");
    Err(Error::new(Code::Conflict, detail, hint))
}

/// Checks the names of the steps, and the options that no study can have.
pub(crate) fn check_request(
    state: &State,
    name: &str,
    request: &StudyRequest,
) -> Result<(), Error> {
    if !model::name::is_valid_name(name) {
        let message = "the name of a study has only letters, digits, `.`, `_` and `-`";
        let hint = "choose a short one that begins with a letter";
        return Err(Error::invalid("study", message, hint));
    }
    if !state.has(since::STUDIES) {
        let detail = format!("studies need cluster version {}", since::STUDIES);
        let hint = "ask an administrator to complete the upgrade";
        return Err(Error::conflict(detail, hint));
    }
    if !(1..=STEPS_MAX).contains(&request.steps.len()) {
        let message = format!("a study has 1 to {STEPS_MAX} steps");
        let hint = "list one step for each program, and put the samples into its sheet";
        return Err(Error::invalid("jobs", message, hint));
    }
    let mut names = BTreeSet::new();
    for (position, step) in request.steps.iter().enumerate() {
        let Some(name) = step
            .request
            .name
            .as_ref()
            .filter(|name| names.insert(*name))
        else {
            let message = "a study recognises a step by its name, which no other may have";
            let field = format!("jobs[{position}].name");
            return Err(Error::invalid(field, message, "give it a `name`"));
        };
        check_options(name, &step.request)?;
        let mut files = step.files.iter().flatten();
        if files.clone().count() > FILES_MAX
            || files.any(|(name, _)| name.len() > FILE_NAME_BYTES_MAX)
            || step.watch.iter().flatten().count() > WATCHED_MAX
        {
            let message = format!("more than {FILES_MAX} `files` or {WATCHED_MAX} watched paths");
            return Err(invalid(name, message, "name their folders"));
        }
    }
    let orders = [
        ("accept", &request.accept),
        ("accept_inputs", &request.accept_inputs),
        ("force", &request.force),
    ];
    for (field, named) in orders {
        if let Some(name) = named.iter().find(|name| !names.contains(name)) {
            let message = format!("the study has no step {name:.128}");
            return Err(Error::invalid(field, message, "use the `name` of a step"));
        }
    }
    match request.force.iter().find(|it| request.accept.contains(it)) {
        Some(name) => Err(invalid(name, "is both accepted and forced", "choose one")),
        None => Ok(()),
    }
}

fn check_options(step: &str, request: &JobRequest) -> Result<(), Error> {
    if step.split('_').all(|part| part.parse::<u64>().is_ok()) {
        let message = "`results_of` would take its name for the number of a job";
        return Err(invalid(step, message, "begin the name with a letter"));
    }
    let outside = "do that in a job outside the study";
    let refused = [
        (
            request.only_tasks.is_some(),
            "only_tasks",
            "shorten the sheet",
        ),
        (request.compat.is_some(), "compat", outside),
        (request.hold, "hold", outside),
        (request.terminal.is_some(), "terminal", outside),
        (request.web_port.is_some(), "web_port", outside),
        (request.save_image.is_some(), "save_image", outside),
    ];
    let Some((_, option, hint)) = refused.into_iter().find(|(is_set, ..)| *is_set) else {
        return Ok(());
    };
    let message = format!("a step of a study cannot have `{option}`");
    Err(invalid(step, message, hint))
}

/// Fails if a task of this step could get something that its key does not cover.
pub(super) fn check_step(state: &State, step: &StudyStep, spec: &JobSpec) -> Result<(), Error> {
    let name = &spec.name;
    if spec.pull == PullPolicy::Always && !step.always {
        let message = "with `pull: always`, finished tasks could have another image than new ones";
        return Err(invalid(
            name,
            message,
            "remove it, and use --update for a new image",
        ));
    }
    if step.indexed && !step.named_by.is_empty() {
        let message = "its folders have either indices or the names of `named_by`";
        return Err(invalid(name, message, "remove `indexed`"));
    }
    if let Some(cause) = unseen_reads(state, spec)
        && step.watch.is_none()
        && !step.always
    {
        let message = format!("it {cause}, so the study cannot see all that it reads");
        let hint = "list the paths that may change with `watch: [VOLUME/PATH]`, or none with \
                    `watch: []`; or run it each time with `always: true`. goctl run has \
                    --watch VOLUME/PATH and --watch none";
        return Err(invalid(name, message, hint));
    }
    let mut outputs = spec.staging.iter().flat_map(|staging| &staging.outputs);
    if outputs.any(|it| it.optional && matches!(it.location(), Ok(Location::Volume(_)))) {
        let message = "an optional output on a volume could be deleted, or left by an earlier run";
        let hint = "write it into a folder that is an output, or use `keep`";
        return Err(invalid(name, message, hint));
    }
    let has_index = spec.attachments().lineage().named_by().is_none();
    let is_refused = |it: &&str| matches!(*it, "job" | "number") || *it == "task" && !has_index;
    let mut placeholders = paths_of(step).into_iter().flat_map(|it| braced_names(it));
    let Some(placeholder) = placeholders.find(is_refused) else {
        return Ok(());
    };
    let message =
        format!("a path has {{{placeholder}}}, which may differ in the next run of the study");
    Err(invalid(name, message, "use {row.COLUMN}, or a fixed name"))
}

/// Why a study cannot see all that a job reads, if it cannot.
pub(crate) fn unseen_reads(state: &State, spec: &JobSpec) -> Option<&'static str> {
    let inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
    let mut sources = inputs.filter_map(|input| Location::parse(&input.source).ok());
    let unseen = [
        (!spec.volumes.is_empty(), "mounts a volume"),
        (sources.any(|it| it.volume().is_none()), "fetches a URL"),
        (network_of(state, spec) != Network::None, "has a network"),
        (spec.image.is_empty(), "has no image"),
    ];
    let (_, cause) = unseen.into_iter().find(|(applies, _)| *applies)?;
    Some(cause)
}

pub(super) fn network_of(state: &State, spec: &JobSpec) -> Network {
    let default = || state.policy().jobs.default_network(spec);
    spec.network.unwrap_or_else(default)
}

/// The positions of the steps for which the one at `position` waits.
pub(super) fn awaited_steps(position: usize, spec: &JobSpec) -> Result<Vec<usize>, Error> {
    let Some(dependency) = &spec.dependency else {
        return Ok(Vec::new());
    };
    let step_of = |condition: &Condition| match *condition {
        Condition::After(Parent::BatchIndex(step), After::Ok | After::Corresponding)
            if !dependency.any && (step as usize) < position =>
        {
            Ok(step as usize)
        }
        Condition::After(..) | Condition::Singleton => {
            let message = "a step can wait only for the success of earlier steps";
            Err(invalid(&spec.name, message, "use for example afterok:@0"))
        }
    };
    dependency.conditions.iter().map(step_of).collect()
}

/// True if a path of a step depends on the index of a task.
pub(super) fn has_index_in_paths(step: &StudyStep) -> bool {
    let mut placeholders = paths_of(step).into_iter().flat_map(|it| braced_names(it));
    placeholders.any(|name| name == "task")
}

/// The paths in which placeholders are replaced.
fn paths_of(step: &StudyStep) -> Vec<&String> {
    let request = &step.request;
    let streams = [
        &request.workdir,
        &request.stdin,
        &request.stdout,
        &request.stderr,
    ];
    let mut paths = Vec::from_iter(streams.into_iter().flatten());
    paths.extend(step.watch.iter().flatten());
    paths.extend(request.inputs.iter().flat_map(|it| [&it.source, &it.path]));
    for output in &request.outputs {
        paths.extend([&output.path, &output.destination, &output.pattern]);
    }
    paths
}

/// Refuses a repair or a correction of a step, which the keys of its study would not describe.
pub(crate) fn refuse_repetition(
    state: &State,
    user: &UserName,
    job: JobId,
    spec: &JobSpec,
) -> Result<(), Error> {
    let marked = spec.attachments().lineage().step.as_ref();
    let marked = marked.map(|step| step.study.as_str());
    let Some(study) = marked.or_else(|| state.study_that_adopted(user, job)) else {
        return Ok(());
    };
    let detail = format!("job {job} is a step of study {study}");
    let hint = "edit its file, and use `goctl study run FILE`, which also repeats what has failed";
    Err(Error::conflict(detail, hint))
}
