//! What differs between the versions and the image stores of the engine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerCreateBody, ImageInspect, SystemInfo};
use bollard::query_parameters::{
    InspectImageOptions, ListImagesOptions, RemoveContainerOptionsBuilder,
};
use hyper::Uri;
use tokio::net::UnixStream;

/// The defaults of containerd.
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
const CONTAINERD_DIR: &str = "/var/lib/containerd";
/// The database that containerd keeps open in its data directory.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

/// Negotiates the API version, which each request then names. An engine that no longer has that
/// version gets requests without one, and responds in its newest format.
pub(super) async fn negotiate(docker: Docker) -> Result<(Docker, Arc<AtomicBool>), Error> {
    let omits_version = Arc::default();
    let docker = with_optional_version(
        docker.negotiate_version().await?,
        Arc::clone(&omits_version),
    );
    check_version(&docker, &omits_version).await?;
    Ok((docker, omits_version))
}

/// An upgrade of the engine can drop the version at any time.
pub(super) async fn check_version(
    docker: &Docker,
    omits_version: &AtomicBool,
) -> Result<(), Error> {
    match docker.ping().await {
        Err(Error::DockerResponseServerError {
            status_code: 400, ..
        }) => {
            omits_version.store(true, Ordering::Relaxed);
            Ok(())
        }
        result => result.map(drop),
    }
}

fn with_optional_version(docker: Docker, omits_version: Arc<AtomicBool>) -> Docker {
    let prefix = format!("/v{}", docker.client_version());
    docker.with_request_modifier(move |mut request| {
        if !omits_version.load(Ordering::Relaxed) {
            return request;
        }
        let mut parts = request.uri().clone().into_parts();
        let path = parts.path_and_query.take();
        parts.path_and_query =
            path.and_then(|path| path.as_str().strip_prefix(&prefix)?.parse().ok());
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
        request
    })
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
    match docker
        .inspect_image(name, None::<InspectImageOptions>)
        .await
    {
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::net::UnixListener;

    use super::*;

    /// The path of a request after the negotiation with an engine that has only the first
    /// version, and later only the second.
    async fn path_for(first: &'static str, later: &'static str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("engine.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        // Serves the version and three pings, whose response is their path.
        let engine = std::thread::spawn(move || {
            for (version, mut connection) in [first, first, later, later]
                .into_iter()
                .zip(listener.incoming().flatten())
            {
                let lines = BufReader::new(&connection).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let path = head[0].split(' ').nth(1).unwrap();
                let (status, body) = if path == "/version" {
                    (200, format!(r#"{{"ApiVersion":"{version}"}}"#))
                } else if path == "/_ping" || path == format!("/v{version}/_ping") {
                    (200, path.into())
                } else {
                    (400, String::new())
                };
                write!(
                    connection,
                    "HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        let socket = socket.to_str().unwrap();
        let docker = Docker::connect_with_unix(socket, 60, bollard::API_DEFAULT_VERSION).unwrap();
        let (docker, omits_version) = negotiate(docker).await.unwrap();
        check_version(&docker, &omits_version).await.unwrap();
        let path = docker.ping().await.unwrap();
        engine.join().unwrap();
        path
    }

    #[tokio::test]
    async fn requests_name_only_a_version_that_the_engine_has() {
        assert_eq!(path_for("1.41", "1.41").await, "/v1.41/_ping");
        assert_eq!(path_for("1.999", "1.999").await, "/_ping");
        assert_eq!(path_for("1.41", "1.44").await, "/_ping");
    }
}
