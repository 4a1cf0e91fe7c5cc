//! Environments: turns a file that lists packages into the job that installs them.
//!
//! A file is read here to check its sources, and to give equal lists one ID (ADR 57). What its
//! packages mean is left to uv and micromamba.

mod conda;
mod cost;
mod manifests;
mod pixi_lock;
mod recipe;
mod requirements;
mod sources;
mod uv_lock;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::apps::PackageFile;
use api_types::files::staging::Input;
use api_types::files::upload::{EnvironmentCheck, EnvironmentRequest, Upload};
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
use self::sources::Sources;
use crate::apps::catalog;
use crate::front_end::extract::Json;
use crate::jobs::submit::default_image;
use crate::service::caller::Caller;
use crate::service::error::Error;

const SCRIPT: &str = include_str!("environments/build.sh");
/// The files that the script reads.
const PROGRAMS: [(&str, &str); 3] = [
    ("conda.sh", include_str!("environments/conda.sh")),
    ("python.sh", include_str!("environments/python.sh")),
    (
        "image_packages.py",
        include_str!("environments/image_packages.py"),
    ),
];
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
    let snapshot = state.clone();
    let user = caller.name().clone();
    request.image = request.image.or_else(|| default_image(&state));
    let app = request
        .app
        .as_ref()
        .map(|name| catalog::find(&state, name))
        .transpose()?;
    let work = move || {
        let policy = &snapshot.policy().software;
        let mut recipe = read_file(&request.name, &request.content, &request.beside, policy)?;
        if let Some(path) = recipe
            .local
            .values()
            .next()
            .filter(|_| request.local_files.is_none())
        {
            let message = format!("{}: `{path:.200}` is a path on your computer", request.name);
            return Err(Error::invalid(
                "content",
                message,
                "submit with a current goctl, or from Python",
            ));
        }
        if let Some(file) = app.and_then(|app| app.packages) {
            recipe.add_app(read_file(
                &file.name,
                &file.content,
                &BTreeMap::new(),
                policy,
            )?);
        }
        Ok((id_of(&request, &recipe, &snapshot, &user), request, recipe))
    };
    // A turn limits the threads and the time that the files of one user take.
    let (id, request, recipe) = caller.simulation_turn().await?.run(work).await??;
    let mut spec = Box::new(caller.single_spec(build_request(&state, request, recipe))?);
    // Not part of the request, which may have mounts only with an image.
    Arc::make_mut(spec.execution.get_or_insert_default()).mounts = vec![WorkMount {
        path: BUILD_DIRECTORY.into(),
        target: ENVIRONMENT_PATH.into(),
    }];
    for upload in &spec.attachments().files {
        caller.check_upload(&state, *upload)?;
    }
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

/// Check a file that lists packages, and name the local paths that it needs.
#[utoipa::path(
    post, path = "/environments:check", tag = "files",
    request_body = EnvironmentRequest,
    responses((status = 200, body = EnvironmentCheck)),
)]
pub(crate) async fn check_environment(
    caller: Caller,
    Json(request): Json<EnvironmentRequest>,
) -> Result<Json<EnvironmentCheck>, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let is_ignored = request.beside.contains_key(".python-version")
        && manifests::python_version(&request.beside).is_none();
    let name = format!("{:.FILE_NAME_BYTES_MAX$}", request.name);
    let work = move || {
        read_file(
            &name,
            &request.content,
            &request.beside,
            &state.policy().software,
        )
    };
    let mut recipe = caller.simulation_turn().await?.run(work).await??;
    if is_ignored {
        recipe.append(
            "note.txt",
            "note: .python-version is ignored: it names no plain CPython from 3.8",
        );
    }
    let notes = recipe.files.remove("note.txt").unwrap_or_default();
    Ok(Json(EnvironmentCheck {
        local_paths: recipe.local,
        notes: notes.lines().map(String::from).collect(),
    }))
}

/// Checks that the packages of an app can be installed beside those of any user.
pub(crate) fn check_app_packages(file: &PackageFile, policy: &SoftwarePolicy) -> Result<(), Error> {
    if read_file(&file.name, &file.content, &BTreeMap::new(), policy)?.is_list() {
        return Ok(());
    }
    Err(Error::invalid(
        "packages",
        "a lock file leaves no room for the packages of users",
        "use requirements.txt or environment.yml",
    ))
}

fn read_file(
    name: &str,
    content: &str,
    beside: &BTreeMap<String, String>,
    policy: &SoftwarePolicy,
) -> Result<Recipe, Error> {
    let text = model::encoding::decode(content.as_bytes())
        .text
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    let sources = Sources::new(policy.clone());
    let recipe = read(&name.to_ascii_lowercase(), &text, beside, &sources);
    let (mut errors, local) = sources.finish();
    match recipe {
        Ok(recipe) if errors.is_empty() => return Ok(Recipe { local, ..recipe }),
        recipe => errors.extend(recipe.err()),
    }
    Err(FileError::in_file(&errors, name, &text))
}

/// Reads a file of the kind that its name says, or else its content.
fn read(
    name: &str,
    text: &str,
    beside: &BTreeMap<String, String>,
    sources: &Sources,
) -> Result<Recipe, FileError> {
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    let others = [
        "pixi.toml",
        "pylock.toml",
        "poetry.lock",
        "pdm.lock",
        "pipfile",
        "pipfile.lock",
        "renv.lock",
        "conda-lock.yml",
    ];
    if others.iter().any(|end| name.ends_with(end)) {
        let hint = "use requirements.txt, pyproject.toml, environment.yml, uv.lock or pixi.lock";
        return Err(FileError::new("this kind of file is not supported", hint));
    }
    let too_large = || FileError::new("it lists too much", "remove packages that jobs do not need");
    let mut recipe = if name.ends_with("uv.lock") {
        uv_lock::read(text, sources)
    } else if name.ends_with("pixi.lock") || has_line("environments:") {
        let mut recipe = pixi_lock::read(text, sources)?;
        manifests::add_pixi_activation(beside, sources, &mut recipe).map(|()| recipe)
    } else if has_line("[[package]]") {
        uv_lock::read(text, sources)
    } else if text.len() > LIST_BYTES_MAX {
        Err(too_large())
    } else if name.ends_with(".toml") {
        manifests::read_pyproject(text, beside, sources)
    } else if has_line("@EXPLICIT") {
        conda::read_explicit(text, sources)
    } else if name.ends_with(".yml") || name.ends_with(".yaml") || has_line("dependencies:") {
        conda::read(text, sources)
    } else {
        let has_build =
            |(_, line): &(_, String)| !line.contains("==") && line.matches('=').count() == 2;
        match requirements::read(text, sources) {
            Err(_)
                if has_line("# platform:")
                    || requirements::logical_lines(text).iter().all(has_build) =>
            {
                conda::read_list(text, sources)
            }
            recipe => recipe,
        }
    }?;
    let has_conda = recipe.files.keys().any(|name| name.contains("conda."));
    let python = manifests::python_version(beside).filter(|_| !has_conda);
    recipe
        .additions
        .extend(python.map(|version| ("python-version".into(), version.into())));
    if recipe.files.values().map(String::len).sum::<usize>() > INPUT_CONTENT_BYTES_MAX {
        return Err(too_large());
    }
    Ok(recipe)
}

/// The script is not part of the ID, so that an upgrade of the cluster changes no versions. For the
/// same reason, an environment of release 0.2.0 keeps its ID, unless it has the wrong Python.
fn id_of(
    request: &EnvironmentRequest,
    recipe: &Recipe,
    state: &State,
    user: &model::users::UserName,
) -> Digest {
    let policy = &state.policy().software;
    let digest = |key: &serde_json::Value| Digest(Sha256::digest(key.to_string()).into());
    // Each version of a stored image gets an environment of its own.
    let image = request.image.as_deref().map(image::normalize);
    let image = image.map(|name| {
        state
            .stored_image(&name)
            .map_or(name.clone(), |(id, _)| format!("{name} {id}"))
    });
    let key = serde_json::json!([
        recipe.files,
        image,
        BTreeSet::from_iter(&request.constraints),
        request.gpus,
        policy.package_indexes,
        policy.conda_channels,
    ]);
    let python = recipe
        .additions
        .get("python-version")
        .and_then(|version| version.split('.').nth(1));
    let old = state
        .uploads()
        .get(user, digest(&key))
        .filter(|old| old.is_complete || old.lost_at.is_some());
    let packages = old.and_then(|old| Some(&old.environment()?.installed.packages));
    if packages.is_some_and(|list| {
        python.is_none_or(|minor| {
            list.lines()
                .any(|line| line.starts_with(&format!("python=3.{minor}.")))
        })
    }) {
        return digest(&key);
    }
    digest(&serde_json::json!([
        key,
        recipe.additions,
        request.local_files
    ]))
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
    let programs = PROGRAMS.map(|(name, text)| (name.into(), text.into()));
    let inputs = recipe
        .files
        .into_iter()
        .chain(recipe.additions)
        .chain(programs)
        .map(|(path, content)| Input {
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
        uploads: Vec::from_iter(request.local_files),
        image: request.image,
        project: request.project,
        queue: request.queue,
        constraints: request.constraints,
        ..JobRequest::default()
    }
}

/// True if build jobs have a network, or a source that needs none.
pub(crate) fn can_reach_packages(policy: &SoftwarePolicy) -> bool {
    let mut sources = policy.package_indexes.iter().chain(&policy.conda_channels);
    policy.build_network != Network::None || sources.any(|url| url.starts_with("file:"))
}

/// Fails if the policy lets no build succeed.
fn check_site(state: &State, caller: &Caller, project: &str) -> Result<(), Error> {
    let policy = &state.policy().software;
    if !can_reach_packages(policy) {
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
