//! The client of the Docker Engine API. Every call has a timeout and returns a named error.
//!
//! Makes no decisions: returns what the engine answered, or that it did not answer.

mod compatibility;

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use agent_core::cpu_set::{self, CpuSet};
use agent_core::error_chain::error_chain;
use agent_core::runtime_error::{RuntimeError, first_line};
use bollard::Docker;
use bollard::auth::DockerCredentials;
use bollard::errors::Error;
use bollard::models::ContainerUpdateBody;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ImageSummary, NetworkCreateRequest,
};
use bollard::query_parameters as query;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use model::MilliCpus;
use safepath::Kind;
use tokio::time::timeout;
use transport::message::RegistryCredentials;

use super::archive::{FILE_BYTES_MAX, TAR_BLOCK_BYTES, first_file};
use super::config::Timeouts;
use super::responses::{EngineInfo, Image};

/// Network option with the name of the bridge on the host.
pub(super) const BRIDGE_OPTION: &str = "com.docker.network.bridge.name";

/// Timeout of the HTTP client, above all timeouts used here so that it never fires.
const CLIENT_TIMEOUT_SECONDS: u64 = 24 * 3600;

/// Bit of a symbolic link in the engine's file modes, those of Go.
const MODE_LINK: u32 = 1 << 27;
/// Bit of a directory in them.
const MODE_DIRECTORY: u32 = 1 << 31;
/// Docker Hub's server address in credentials.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// A connection to one engine.
#[derive(Clone)]
pub(super) struct Engine {
    docker: Docker,
    omits_version: Arc<std::sync::atomic::AtomicBool>,
    timeouts: Timeouts,
    /// See [`super::pull_progress::Layers`].
    pub(super) pull_changes: Arc<AtomicUsize>,
}

/// Why an API call failed.
#[derive(Debug)]
pub(super) enum ApiError {
    /// The engine answered with an error status.
    Status {
        /// The HTTP status.
        status: u16,
        /// The engine's message.
        reason: String,
    },
    /// The engine did not answer, or not with valid HTTP.
    Transport(RuntimeError),
}

impl ApiError {
    /// Converts to an error of the runtime; `call` names the API call.
    pub(super) fn into_runtime_error(self, call: &'static str) -> RuntimeError {
        match self {
            ApiError::Status { reason, .. } => RuntimeError::Unavailable { call, reason },
            ApiError::Transport(error) => error,
        }
    }
}

/// Progress of a pull, as the engine reports it.
#[derive(Debug)]
pub(super) struct PullProgress {
    /// The layer's short id, or the tag.
    pub(super) layer: Option<String>,
    /// Its current operation.
    pub(super) status: Option<String>,
    /// How far that is.
    pub(super) offset: Option<i64>,
}

pub(super) type ApiResult<T> = Result<T, ApiError>;

impl Engine {
    /// Connects to the engine at `socket` and negotiates an API version.
    pub(super) async fn connect(socket: &str, timeouts: Timeouts) -> Result<Engine, RuntimeError> {
        let call = "connect";
        let docker =
            Docker::connect_with_unix(socket, CLIENT_TIMEOUT_SECONDS, bollard::API_DEFAULT_VERSION)
                .map_err(|error| api_error(call, &error).into_runtime_error(call))?;
        let (docker, omits_version) =
            with_timeout(call, timeouts.call, compatibility::negotiate(docker))
                .await
                .map_err(|error| error.into_runtime_error(call))?;
        Ok(Engine {
            docker,
            omits_version,
            timeouts,
            pull_changes: Arc::default(),
        })
    }

    /// Adapts to an engine that was upgraded. The next call reports any failure.
    pub(super) async fn check_version(&self) {
        let checked = compatibility::check_version(&self.docker, &self.omits_version);
        let _ = tokio::time::timeout(std::time::Duration::from_secs(1), checked).await;
    }

    /// Version and configuration of the engine, and the size of its host.
    pub(super) async fn info(&self) -> Result<EngineInfo, RuntimeError> {
        let info = with_timeout("info", self.timeouts.call, self.docker.info())
            .await
            .map_err(|error| error.into_runtime_error("info"))?;
        let to_u64 = |value: Option<i64>| u64::try_from(value.unwrap_or(0)).unwrap_or(0);
        let mut options = info.security_options.iter().flatten();
        Ok(EngineInfo {
            has_selinux: options.any(|option| option == "name=selinux"),
            containerd_dir: compatibility::containerd_dir(&info).await,
            version: info.server_version.unwrap_or_default(),
            api: self.docker.client_version().to_string(),
            cpus: MilliCpus(to_u64(info.ncpu).saturating_mul(1000)),
            memory: model::Bytes(to_u64(info.mem_total)),
            cgroup_version: info
                .cgroup_version
                .map(|v| v.to_string())
                .unwrap_or_default(),
            cgroup_driver: info
                .cgroup_driver
                .map(|v| v.to_string())
                .unwrap_or_default(),
            live_restore: info.live_restore_enabled.unwrap_or(false),
            root_dir: info.docker_root_dir.unwrap_or_default(),
            cdi_devices: info
                .discovered_devices
                .into_iter()
                .flatten()
                .filter_map(|device| device.id)
                .collect(),
        })
    }

    /// Inspects a container; `None` if it does not exist.
    pub(super) async fn inspect(
        &self,
        name: &str,
    ) -> Result<Option<ContainerInspectResponse>, RuntimeError> {
        let request = self.docker.inspect_container(name, None);
        match with_timeout("inspect", self.timeouts.call, request).await {
            Ok(response) => Ok(Some(response)),
            Err(ApiError::Status { status: 404, .. }) => Ok(None),
            Err(error) => Err(error.into_runtime_error("inspect")),
        }
    }

    /// The size of a container's writable layer, which the engine measures.
    pub(super) async fn layer_bytes(&self, name: &str) -> Result<u64, RuntimeError> {
        let options = query::InspectContainerOptionsBuilder::new().size(true);
        let request = self.docker.inspect_container(name, Some(options.build()));
        let response = with_timeout("inspect", self.timeouts.create, request)
            .await
            .map_err(|error| error.into_runtime_error("inspect"))?;
        Ok(u64::try_from(response.size_rw.unwrap_or(0)).unwrap_or(0))
    }

    /// Names and labels of all containers with all of these labels, running or not.
    pub(super) async fn list_by_label(
        &self,
        labels: Vec<String>,
    ) -> Result<Vec<(String, HashMap<String, String>)>, RuntimeError> {
        let filters = HashMap::from([("label", labels)]);
        let options = query::ListContainersOptionsBuilder::new()
            .all(true)
            .filters(&filters);
        let request = self.docker.list_containers(Some(options.build()));
        let containers = with_timeout("list", self.timeouts.call, request)
            .await
            .map_err(|error| error.into_runtime_error("list"))?;
        let containers = containers.into_iter().filter_map(|container| {
            let name = container.names?.into_iter().next()?;
            let name = name.trim_start_matches('/').to_owned();
            Some((name, container.labels.unwrap_or_default()))
        });
        Ok(containers.collect())
    }

    /// Creates a container, and returns its id.
    pub(super) async fn create(&self, name: &str, body: ContainerCreateBody) -> ApiResult<String> {
        let options = query::CreateContainerOptionsBuilder::new()
            .name(name)
            .build();
        let request = self.docker.create_container(Some(options), body);
        with_timeout("create", self.timeouts.create, request)
            .await
            .map(|response| response.id)
    }

    pub(super) async fn start(&self, name: &str) -> ApiResult<()> {
        let request = self.docker.start_container(name, None);
        with_timeout("start", self.timeouts.start, request)
            .await
            .map(drop)
    }

    pub(super) async fn kill(&self, name: &str, signal: &str) -> ApiResult<()> {
        let options = query::KillContainerOptionsBuilder::new()
            .signal(signal)
            .build();
        let request = self.docker.kill_container(name, Some(options));
        with_timeout("kill", self.timeouts.call, request).await
    }

    /// Removes the container and its anonymous volumes, even if it is running.
    pub(super) async fn remove(&self, name: &str) -> ApiResult<()> {
        let options = query::RemoveContainerOptionsBuilder::new()
            .force(true)
            .v(true)
            .build();
        let request = self.docker.remove_container(name, Some(options));
        with_timeout("remove", self.timeouts.create, request).await
    }

    /// Waits until the container is not running, at most for `at_most`.
    pub(super) async fn wait(&self, name: &str, at_most: Duration) -> Result<(), RuntimeError> {
        let options = query::WaitContainerOptionsBuilder::new()
            .condition("not-running")
            .build();
        let mut responses = Box::pin(self.docker.wait_container(name, Some(options)));
        match timeout(at_most, responses.next()).await {
            // Exit codes other than 0 are reported as an error.
            Err(_) | Ok(None | Some(Ok(_) | Err(Error::DockerContainerWaitError { .. }))) => Ok(()),
            Ok(Some(Err(error))) => Err(api_error("wait", &error).into_runtime_error("wait")),
        }
    }

    /// Inspects an image on this node; `None` if it does not exist.
    pub(super) async fn image(&self, name: &str) -> Result<Option<Image>, RuntimeError> {
        let request = Box::pin(compatibility::inspect_image(&self.docker, name));
        match with_timeout("inspect image", self.timeouts.call, request).await {
            Ok(response) => Ok(Some(Image::from(response))),
            Err(ApiError::Status { status: 404, .. }) => Ok(None),
            Err(error) => Err(error.into_runtime_error("inspect image")),
        }
    }

    /// What the configuration of an image says about its program.
    pub(super) async fn image_settings(
        &self,
        name: &str,
    ) -> Result<serde_json::Value, RuntimeError> {
        let request = Box::pin(compatibility::inspect_image(&self.docker, name));
        let image = with_timeout("inspect image", self.timeouts.call, request).await;
        Ok(serde_json::json!(
            image
                .map_err(|error| error.into_runtime_error("inspect image"))?
                .config
        ))
    }

    /// Commits a container as the image `name`, and writes the archive of that.
    pub(super) async fn export(
        &self,
        container: &str,
        name: &str,
        archive: &mut (dyn std::io::Write + Send),
    ) -> Result<(), RuntimeError> {
        let (repo, tag) = name.rsplit_once(':').unwrap_or((name, ""));
        let options = query::CommitContainerOptionsBuilder::new()
            .container(container)
            .repo(repo)
            .tag(tag);
        let settings = bollard::models::ContainerConfig {
            labels: Some([(model::files::stored_image::LABEL.into(), name.into())].into()),
            ..Default::default()
        };
        let export = async {
            self.docker
                .commit_container(options.build(), settings)
                .await?;
            let mut chunks = Box::pin(
                self.docker
                    .export_image(name, None::<query::ExportImageOptions>),
            );
            while let Some(chunk) = chunks.try_next().await? {
                archive.write_all(&chunk)?;
            }
            Ok(())
        };
        with_timeout("save", self.timeouts.pull, Box::pin(export))
            .await
            .map_err(|error| error.into_runtime_error("save"))
    }

    /// Writes the files of a container, without those of its mounts.
    pub(super) async fn export_files(
        &self,
        container: &str,
        archive: &mut (dyn std::io::Write + Send),
    ) -> Result<(), RuntimeError> {
        let chunks = self.docker.export_container(container);
        let export = chunks.try_for_each(|chunk| {
            std::future::ready(archive.write_all(&chunk).map_err(Into::into))
        });
        with_timeout("save", self.timeouts.pull, Box::pin(export))
            .await
            .map_err(|error| error.into_runtime_error("save"))
    }

    /// All images on this node.
    pub(super) async fn images(&self) -> Result<Vec<ImageSummary>, RuntimeError> {
        let request = self.docker.list_images(None::<query::ListImagesOptions>);
        with_timeout("list images", self.timeouts.call, request)
            .await
            .map_err(|error| error.into_runtime_error("list images"))
    }

    /// Gives an image another reference, which must have a tag.
    pub(super) async fn tag_image(&self, name: &str, new: &str) -> Result<(), RuntimeError> {
        let (repo, tag) = new.rsplit_once(':').unwrap_or((new, ""));
        let options = query::TagImageOptionsBuilder::new().repo(repo).tag(tag);
        let tagged = self.docker.tag_image(name, Some(options.build()));
        with_timeout("tag image", self.timeouts.create, tagged)
            .await
            .map_err(|error| error.into_runtime_error("tag image"))
    }

    /// Removes a reference, and the image with its last reference. Returns `false` if a container
    /// uses it.
    pub(super) async fn remove_image(&self, name: &str) -> Result<bool, RuntimeError> {
        let options = query::RemoveImageOptionsBuilder::new().build();
        let removed = self.docker.remove_image(name, Some(options), None);
        match with_timeout("remove image", self.timeouts.create, removed).await {
            Ok(_) | Err(ApiError::Status { status: 404, .. }) => Ok(true),
            Err(ApiError::Status { status: 409, .. }) => Ok(false),
            Err(error) => Err(error.into_runtime_error("remove image")),
        }
    }

    /// The kind of a path in a container; `None` if there is no such file. The engine fails without
    /// a reason if a parent is no directory, or a name is too long.
    pub(super) async fn kind(
        &self,
        container: &str,
        path: &str,
    ) -> Result<Option<Kind>, RuntimeError> {
        let options = query::ContainerArchiveInfoOptionsBuilder::new()
            .path(path)
            .build();
        let request = self
            .docker
            .get_container_archive_info(container, Some(options));
        match with_timeout("inspect file", self.timeouts.call, request).await {
            Ok(file) if file.file_mode & MODE_LINK != 0 => Ok(Some(Kind::Link)),
            Ok(file) if file.file_mode & MODE_DIRECTORY != 0 => Ok(Some(Kind::Directory)),
            Ok(_) => Ok(Some(Kind::File)),
            Err(ApiError::Status { status: 404, .. }) => Ok(None),
            Err(error) => Err(error.into_runtime_error("inspect file")),
        }
    }

    /// Reads a regular file of a container, running or not; `None` if there is no such file. Fails
    /// permanently if it is too large.
    pub(super) async fn file(
        &self,
        container: &str,
        path: &str,
    ) -> Result<Option<String>, RuntimeError> {
        let options = query::DownloadFromContainerOptionsBuilder::new()
            .path(path)
            .build();
        let archive = self
            .docker
            .download_from_container(container, Some(options));
        let read = async {
            let mut archive = std::pin::pin!(archive);
            let mut start = Vec::new();
            // Ends early: the path may be a large directory.
            while start.len() < TAR_BLOCK_BYTES + FILE_BYTES_MAX
                && let Some(chunk) = archive.try_next().await?
            {
                start.extend_from_slice(&chunk);
            }
            Ok::<_, Error>(start)
        };
        match with_timeout("read file", self.timeouts.call, read).await {
            Ok(archive) => first_file(&archive).map_err(|bytes| RuntimeError::InvalidRequest {
                reason: format!(
                    "{path} of the image has {bytes} bytes, at most {FILE_BYTES_MAX} are allowed: \
                     use an image with fewer accounts"
                ),
            }),
            Err(ApiError::Status { status: 404, .. }) => Ok(None),
            Err(error) => Err(error.into_runtime_error("read file")),
        }
    }

    /// Requests the image's manifest from its registry, to check access with these credentials.
    pub(super) async fn check_registry(
        &self,
        reference: &str,
        credentials: Option<&RegistryCredentials>,
    ) -> ApiResult<()> {
        let credentials = credentials.map(docker_credentials);
        let request = self.docker.inspect_registry_image(reference, credentials);
        with_timeout(
            "inspect registry image",
            self.timeouts.pull_progress,
            request,
        )
        .await
        .map(|_| ())
    }

    /// Pulls an image and streams the progress. The caller must set a timeout.
    pub(super) fn pull(
        &self,
        reference: &str,
        credentials: Option<&RegistryCredentials>,
    ) -> impl Stream<Item = ApiResult<PullProgress>> + Send + use<> {
        let options = query::CreateImageOptionsBuilder::new()
            .from_image(reference)
            .build();
        let progress =
            self.docker
                .create_image(Some(options), None, credentials.map(docker_credentials));
        progress.map(|step| match step {
            Ok(info) => Ok(PullProgress {
                layer: info.id,
                status: info.status,
                offset: info.progress_detail.and_then(|detail| detail.current),
            }),
            Err(error) => Err(api_error("pull", &error)),
        })
    }

    /// The bridge name of a network, empty if it has none; `None` if the network does not exist.
    pub(super) async fn bridge_of(&self, name: &str) -> Result<Option<String>, RuntimeError> {
        let request = self.docker.inspect_network(name, None);
        match with_timeout("inspect network", self.timeouts.call, request).await {
            Ok(network) => {
                let bridge = network.options.unwrap_or_default().remove(BRIDGE_OPTION);
                Ok(Some(bridge.unwrap_or_default()))
            }
            Err(ApiError::Status { status: 404, .. }) => Ok(None),
            Err(error) => Err(error.into_runtime_error("inspect network")),
        }
    }

    /// Changes the cpuset of a created or running container.
    pub(super) async fn set_cpus(&self, name: &str, cpus: &CpuSet) -> Result<(), RuntimeError> {
        let body = ContainerUpdateBody {
            cpuset_cpus: Some(cpu_set::format(cpus)),
            ..ContainerUpdateBody::default()
        };
        let request = Box::pin(self.docker.update_container(name, body));
        with_timeout("update", self.timeouts.call, request)
            .await
            .map_err(|error| error.into_runtime_error("update"))
    }

    pub(super) async fn create_network(&self, request: NetworkCreateRequest) -> ApiResult<()> {
        let request = self.docker.create_network(request);
        with_timeout("create network", self.timeouts.create, request)
            .await
            .map(|_| ())
    }

    /// Imports an empty image from an empty tar archive.
    pub(super) async fn import_empty(&self, image: &str) -> ApiResult<()> {
        let (repo, tag) = image.split_once(':').unwrap_or((image, "latest"));
        let options = query::CreateImageOptionsBuilder::new()
            .from_src("-")
            .repo(repo)
            .tag(tag)
            .build();
        let archive = bollard::body_full(Bytes::from_static(&[0; 1024]));
        let mut progress = self.docker.create_image(Some(options), Some(archive), None);
        while let Some(step) = progress.next().await {
            step.map_err(|error| api_error("import", &error))?;
        }
        Ok(())
    }
}

async fn with_timeout<T>(
    call: &'static str,
    limit: Duration,
    request: impl Future<Output = Result<T, Error>>,
) -> ApiResult<T> {
    match timeout(limit, request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(api_error(call, &error)),
        Err(_) => {
            let seconds = limit.as_secs();
            Err(ApiError::Transport(RuntimeError::TimedOut {
                call,
                seconds,
            }))
        }
    }
}

/// Converts an error of the client, the only source of engine messages. They may contain megabytes
/// from a registry or a user, so they become one line of limited length.
fn api_error(call: &'static str, error: &Error) -> ApiError {
    match error {
        Error::DockerResponseServerError {
            status_code,
            message,
        } => ApiError::Status {
            status: *status_code,
            reason: first_line(&message.replace('\n', " ")),
        },
        // Errors within the stream of a pull come from the registry, not from the engine.
        Error::DockerStreamError { error } => ApiError::Status {
            status: 500,
            reason: first_line(error),
        },
        other => ApiError::Transport(RuntimeError::Unavailable {
            call,
            reason: first_line(&error_chain(other)),
        }),
    }
}

/// Converts registry credentials to the engine's format.
fn docker_credentials(credentials: &RegistryCredentials) -> DockerCredentials {
    let (secret, is_token) = (credentials.secret(), credentials.is_identity_token());
    let server = match credentials.host.as_str() {
        "docker.io" => DOCKER_HUB.into(),
        host => host.to_owned(),
    };
    DockerCredentials {
        username: (!is_token).then(|| credentials.login.clone()),
        password: (!is_token).then(|| secret.clone()),
        identitytoken: is_token.then_some(secret),
        serveraddress: Some(server),
        ..DockerCredentials::default()
    }
}
