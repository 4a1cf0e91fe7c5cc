//! What differs between the versions and the image stores of the engine.

use std::path::PathBuf;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerCreateBody, ImageInspect, SystemInfo};
use bollard::query_parameters::{ListImagesOptions, RemoveContainerOptionsBuilder};
use hyper::Uri;
use tokio::net::UnixStream;

/// The defaults of containerd.
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
const CONTAINERD_DIR: &str = "/var/lib/containerd";
/// The database that containerd keeps open in its data directory.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

/// Negotiates the API version, and names it in each request, which bollard omits. Without it an
/// engine responds in its newest format.
pub(super) async fn negotiate(docker: Docker) -> Result<Docker, Error> {
    let docker = docker.negotiate_version().await?;
    let version = docker.client_version();
    let versioned = docker.clone().with_request_modifier(move |mut request| {
        let mut parts = request.uri().clone().into_parts();
        let path = parts.path_and_query.take();
        let path = path.filter(|path| !path.as_str().starts_with("/v1."));
        parts.path_and_query = path.and_then(|path| format!("/v{version}{path}").parse().ok());
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
        request
    });
    match versioned.ping().await {
        // The engine no longer has this version.
        Err(Error::DockerResponseServerError {
            status_code: 400, ..
        }) => Ok(docker),
        result => result.map(|_| versioned),
    }
}

/// The data directory of containerd if it stores the images. The engine does not report it.
pub(super) async fn containerd_dir(info: &SystemInfo) -> Option<PathBuf> {
    let mut status = info.driver_status.iter().flatten().flatten();
    status.find(|value| value.starts_with("io.containerd.snapshotter"))?;
    let socket = info
        .containerd
        .as_ref()
        .and_then(|daemon| daemon.address.as_deref());
    let found = dir_of_listener(socket.unwrap_or(CONTAINERD_SOCKET)).await;
    found.or_else(|| Some(PathBuf::from(CONTAINERD_DIR)).filter(|dir| dir.exists()))
}

async fn dir_of_listener(socket: &str) -> Option<PathBuf> {
    let pid = UnixStream::connect(socket)
        .await
        .ok()?
        .peer_cred()
        .ok()?
        .pid()?;
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let mut files = descriptors.filter_map(|entry| entry.path().read_link().ok());
    let database = files.find(|file| file.ends_with(CONTAINERD_DATABASE))?;
    database.ancestors().nth(2).map(PathBuf::from)
}

/// Inspects an image. With the containerd store, Docker 28 to 29.1.1 omit the configuration of an
/// image whose layers they had before in another compression (moby#49473). A container has it.
pub(super) async fn inspect_image(docker: &Docker, name: &str) -> Result<ImageInspect, Error> {
    match docker.inspect_image(name).await {
        Err(Error::JsonDataError { .. } | Error::JsonSerdeError { .. }) => {}
        result => return result,
    }
    let create = |cmd| {
        let body = ContainerCreateBody {
            image: Some(name.into()),
            cmd,
            network_disabled: Some(true),
            ..ContainerCreateBody::default()
        };
        docker.create_container(None, body)
    };
    let (created, has_command) = match create(None).await {
        Err(error)
            if error
                .to_string()
                .to_lowercase()
                .contains("no command specified") =>
        {
            (create(Some(vec!["unused".into()])).await?, false)
        }
        created => (created?, true),
    };
    let container = docker.inspect_container(&created.id, None).await;
    let options = RemoveContainerOptionsBuilder::new().v(true).build();
    docker.remove_container(&created.id, Some(options)).await?;
    let container = container?;
    let mut config = container.config.unwrap_or_default();
    config.cmd.take_if(|_| !has_command);
    // Its names decide who may use it.
    let mut images = docker.list_images(None::<ListImagesOptions>).await?;
    images.retain(|image| Some(&image.id) == container.image.as_ref());
    let listed = images
        .pop()
        .ok_or_else(|| std::io::Error::other("the image is not listed"))?;
    Ok(ImageInspect {
        id: container.image,
        repo_tags: Some(listed.repo_tags),
        repo_digests: Some(listed.repo_digests),
        config: serde_json::from_value(serde_json::to_value(config)?)?,
        ..ImageInspect::default()
    })
}
