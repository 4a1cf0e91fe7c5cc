//! Environments: turns a file that lists packages into the job that installs them.
//!
//! The tools never read the user's file. They read lists that are written here, from the parts of
//! it that were understood and allowed.

mod conda;
mod cost;
mod pixi_lock;
mod recipe;
mod requirements;
mod sources;
mod uv_lock;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::apps::PackageFile;
use api_types::files::staging::Input;
use api_types::files::upload::{EnvironmentRequest, Upload};
use api_types::jobs::request::{JobRequest, Network, VolumeMount};
use model::command::UploadChange;
use model::files::upload::{BUILD_DIRECTORY, Digest, ENVIRONMENT_PATH, SoftwarePolicy};
use model::jobs::execution::WorkMount;
use model::jobs::image;
use model::jobs::spec::JobSpec;
use model::limits::INPUT_CONTENT_BYTES_MAX;
use model::{Millis, State};
use sha2::{Digest as _, Sha256};

use self::recipe::{FileError, Recipe};
use crate::apps::catalog;
use crate::front_end::extract::Json;
use crate::jobs::submit::default_image;
use crate::service::caller::Caller;
use crate::service::error::Error;

const SCRIPT: &str = include_str!("environments/build.sh");
/// What a build job requests, unless its queue, quotas or nodes allow less.
const BUILD_MEMORY_BYTES_MIN: u64 = 4 << 30;
const BUILD_MEMORY_BYTES_MAX: u64 = 32 << 30;
const BUILD_TIME_LIMIT: Millis = Millis::seconds(4 * 3_600);
/// The driver that the conda solver assumes for jobs with GPUs. The build job has none.
const CUDA_VERSION: &str = "12";
const FILE_NAME_BYTES_MAX: usize = 255;
/// Bytes of a file that is not a lock file.
const LIST_BYTES_MAX: usize = 1 << 20;

/// Create an environment from a file that lists packages.
///
/// Submits a job that installs them, unless the caller has an environment with the same packages,
/// image, constraints and use of GPUs that is complete or being built. Jobs can name its ID at
/// once.
#[utoipa::path(
    post, path = "/environments", tag = "files",
    request_body = EnvironmentRequest,
    responses((status = 200, body = Upload)),
)]
pub(crate) async fn create_environment(
    caller: Caller,
    Json(mut request): Json<EnvironmentRequest>,
) -> Result<Json<Upload>, Error> {
    let name = request.name.clone();
    if !(1..=FILE_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        let message = format!("must be one line of 1 to {FILE_NAME_BYTES_MAX} bytes");
        return Err(Error::invalid("name", message, "use the name of the file"));
    }
    let state = caller.service.linearizable_snapshot().await?.data;
    let policy = state.policy().software.clone();
    request.image = request.image.or_else(|| default_image(&state));
    let app = request
        .app
        .as_ref()
        .map(|name| catalog::find(&state, name))
        .transpose()?;
    let work = move || {
        let mut recipe = read_file(&request.name, &request.content, &policy)?;
        if let Some(file) = app.and_then(|app| app.packages) {
            recipe.add_app(read_file(&file.name, &file.content, &policy)?);
        }
        Ok::<_, Error>((id_of(&request, &recipe, &policy), request, recipe))
    };
    // A turn limits the threads and the time that the files of one user take.
    let (id, request, recipe) = caller.simulation_turn().await?.run(work).await??;
    let mut spec = Box::new(caller.single_spec(build_request(&state, request, recipe))?);
    // Not part of the request, which may have mounts only with an image.
    Arc::make_mut(spec.execution.get_or_insert_default()).mounts = vec![WorkMount {
        path: BUILD_DIRECTORY.into(),
        target: ENVIRONMENT_PATH.into(),
    }];
    let existing = state.uploads().get(caller.name(), id);
    if !existing.is_some_and(|upload| upload.is_complete) {
        check_site(&state, &caller, &spec.project)?;
        fit(&state, &caller, &mut spec)?;
    }
    let state = caller
        .change_upload(id, UploadChange::Build { name, spec })
        .await?;
    Ok(Json(caller.show_upload(&state, &id.hex())?))
}

/// Checks that the packages of an app can be installed beside those of any user.
pub(crate) fn check_app_packages(file: &PackageFile, policy: &SoftwarePolicy) -> Result<(), Error> {
    if read_file(&file.name, &file.content, policy)?.is_list() {
        return Ok(());
    }
    Err(Error::invalid(
        "packages",
        "a lock file leaves no room for the packages of users",
        "use requirements.txt or environment.yml",
    ))
}

fn read_file(name: &str, content: &str, policy: &SoftwarePolicy) -> Result<Recipe, Error> {
    let text = content
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    read(name, &text, policy).map_err(|error| error.in_file(name, &text))
}

/// Reads a file of the kind that its name says, or else its content.
fn read(name: &str, text: &str, policy: &SoftwarePolicy) -> Result<Recipe, FileError> {
    let name = name.to_ascii_lowercase();
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    let others = [
        ".toml",
        "poetry.lock",
        "pdm.lock",
        "pipfile",
        "pipfile.lock",
        "renv.lock",
        "conda-lock.yml",
    ];
    if others.iter().any(|end| name.ends_with(end)) || has_line("@EXPLICIT") {
        let hint = "use requirements.txt, environment.yml, uv.lock or pixi.lock";
        return Err(FileError::new("this kind of file is not supported", hint));
    }
    let too_large = || FileError::new("it lists too much", "remove packages that jobs do not need");
    let recipe = if name.ends_with("uv.lock") {
        uv_lock::read(text, policy)
    } else if name.ends_with("pixi.lock") || has_line("environments:") {
        pixi_lock::read(text, policy)
    } else if has_line("[[package]]") {
        uv_lock::read(text, policy)
    } else if text.len() > LIST_BYTES_MAX {
        Err(too_large())
    } else if name.ends_with(".yml") || name.ends_with(".yaml") || has_line("dependencies:") {
        conda::read(text, policy)
    } else {
        requirements::read(text, policy)
    }?;
    if recipe.files.values().map(String::len).sum::<usize>() > INPUT_CONTENT_BYTES_MAX {
        return Err(too_large());
    }
    Ok(recipe)
}

/// The script is not part of the ID, so that an upgrade of the cluster changes no versions.
fn id_of(request: &EnvironmentRequest, recipe: &Recipe, policy: &SoftwarePolicy) -> Digest {
    let key = serde_json::json!([
        recipe.files,
        request.image.as_deref().map(image::normalize),
        BTreeSet::from_iter(&request.constraints),
        request.gpus,
        policy.package_indexes,
        policy.conda_channels,
    ]);
    Digest(Sha256::digest(key.to_string()).into())
}

fn build_request(state: &State, request: EnvironmentRequest, recipe: Recipe) -> JobRequest {
    let policy = &state.policy().software;
    let tools = policy
        .build_volume
        .as_ref()
        .and_then(|name| state.volume(name));
    let cuda = if request.gpus { CUDA_VERSION } else { "" };
    let mut env = BTreeMap::from([("CONDA_OVERRIDE_CUDA".into(), cuda.into())]);
    env.extend(tools.map(|volume| ("BUILD_TOOLS".into(), volume.mount_path.clone())));
    let inputs = recipe.files.into_iter().map(|(path, content)| Input {
        path,
        content: Some(content),
        ..Input::default()
    });
    JobRequest {
        name: Some("build-environment".into()),
        script: Some(SCRIPT.into()),
        env,
        inputs: inputs.collect(),
        volumes: Vec::from_iter(tools.map(|volume| VolumeMount {
            name: volume.name.clone(),
            read_only: true,
            ..VolumeMount::default()
        })),
        network: Some(policy.build_network),
        memory_bytes: Some(
            request
                .memory_bytes
                .unwrap_or(0)
                .clamp(BUILD_MEMORY_BYTES_MIN, BUILD_MEMORY_BYTES_MAX),
        ),
        requeue: Some(true),
        image: request.image,
        project: request.project,
        queue: request.queue,
        constraints: request.constraints,
        ..JobRequest::default()
    }
}

/// Fails if the policy lets no build succeed.
fn check_site(state: &State, caller: &Caller, project: &str) -> Result<(), Error> {
    let policy = &state.policy().software;
    let mut sources = policy.package_indexes.iter().chain(&policy.conda_channels);
    if policy.build_network == Network::None && !sources.any(|url| url.starts_with("file:")) {
        return Err(Error::invalid(
            "environment",
            "jobs that build environments have no network on this cluster",
            "ask an administrator for `goctl admin policy set --build-network bridge`, or `host` \
             with the process runtime; see admin/software.md in the manual",
        ));
    }
    if let Some(name) = &policy.build_volume
        && !state
            .volume(name)
            .is_some_and(|volume| volume.access.allows(caller.name(), project))
    {
        let message = format!("volume {name} with the build tools is missing or not accessible");
        return Err(Error::invalid(
            "environment",
            message,
            "ask an administrator",
        ));
    }
    Ok(())
}

/// Reduces the request of a build job to what its queue, its quotas and the largest node allow.
fn fit(state: &State, caller: &Caller, spec: &mut JobSpec) -> Result<(), Error> {
    let nodes = state
        .nodes()
        .filter(|node| node.can_run(spec, &Default::default()));
    let capacities = nodes
        .map(|node| node.capacity())
        .filter(|capacity| capacity.cpu.0 > 0);
    let Some(largest) = capacities.max_by_key(|capacity| capacity.memory) else {
        let (kind, hint) = if spec.image.is_empty() {
            (
                "without an image",
                "name one with --image, or see `goctl nodes`",
            )
        } else {
            ("with an image", "see `goctl nodes`")
        };
        let message = format!("no node runs jobs {kind} and matches the constraints");
        return Err(Error::invalid("environment", message, hint));
    };
    let queue = state.queue(&spec.queue);
    let quota = state.quota_of(caller.name());
    let mut limits = vec![
        (Some(largest.cpu), Some(largest.memory)),
        (quota.cpu, quota.memory),
    ];
    limits.extend(queue.map(|queue| (queue.max_cpu, queue.max_memory)));
    limits.extend(
        state
            .project(&spec.project)
            .map(|found| (found.quota.cpu, found.quota.memory)),
    );
    let resources = &mut spec.resources;
    for (cpu, memory) in limits {
        // A quota of zero is left to reject the job with its own message.
        resources.cpu = cpu
            .into_iter()
            .filter(|max| max.0 > 0)
            .fold(resources.cpu, Ord::min);
        resources.memory = memory
            .into_iter()
            .filter(|max| max.0 > 0)
            .fold(resources.memory, Ord::min);
    }
    let time_max = queue.and_then(|queue| queue.max_time_limit);
    spec.time_limit = Some(time_max.map_or(BUILD_TIME_LIMIT, |max| max.min(BUILD_TIME_LIMIT)));
    Ok(())
}
