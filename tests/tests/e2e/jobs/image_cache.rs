//! The image cache of the heads, with two engines that cannot reach the registry.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use model::jobs::assignment::AttemptRef;
use model::{FencingToken, JobId, NodeId};
use nix::sys::signal::Signal;
use sha2::{Digest as _, Sha256};
use tests::cluster::eventually;
use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::{LiveCluster, Program, TestJob, shared_engine};
use tests::registry::{Fault, FirewalledRegistry, PRIVATE};
use transport::limits::IMAGE_FRAME_MAX;
use transport::message::{Descriptor, Digest, ImageError, ImageObject, ImageRequest};
use transport::{Endpoint, Protocol};

use super::registries::CREDENTIALS;
use super::secrets::{canary, set_secret};
use crate::peer_protocol::read_identity;

/// Prints the content of the image's upper layer.
const PRINT: Program<'static> = Program::Argv(&["/busybox", "cat", "/name"]);

struct Site {
    live: LiveCluster,
    /// The engine of `worker-2`, which runs all jobs that need only one node.
    engine: Dockerd,
    registry: FirewalledRegistry,
    /// The lowest layer of all images.
    base: Vec<u8>,
}

/// A layer with a unique file `/name` and a file with other content.
struct Layer {
    name: String,
    tar: Vec<u8>,
}

impl Layer {
    fn new(file: &str, content: &[u8]) -> anyhow::Result<Layer> {
        let (dir, name) = (tempfile::tempdir()?, canary("layer-"));
        std::fs::write(dir.path().join("name"), &name)?;
        std::fs::write(dir.path().join(file), content)?;
        let mut tar = Command::new("tar");
        tar.args(["-c", "--mode=755", "-C"]);
        let tar = tar.arg(dir.path()).args([file, "name"]).output()?;
        ensure!(tar.status.success(), "{tar:?}");
        let tar = tar.stdout;
        Ok(Layer { name, tar })
    }

    fn digest(&self) -> Digest {
        Digest(Sha256::digest(&self.tar).into())
    }
}

impl Site {
    fn start() -> anyhow::Result<Site> {
        let engine = Dockerd::start(DockerdOptions::default())?;
        let registry = FirewalledRegistry::start(CREDENTIALS)?;
        let registries = format!("['http://{}']", registry.host());
        let env = [("GODOCKER_IMAGE_CACHE__REGISTRIES", registries.as_str())];
        let mut live = LiveCluster::replicated_with(&shared_engine()?, &env)?;
        let socket = engine.socket();
        let own_engine = [("GODOCKER_RUNTIME__DOCKER_SOCKET", socket.as_str())];
        live.cluster.stop_node("worker-2", Signal::SIGTERM)?;
        live.cluster.restart_with("worker-2", &own_engine)?;
        let base = Layer::new("busybox", &std::fs::read("/bin/busybox")?)?.tar;
        Ok(Site {
            live,
            engine,
            registry,
            base,
        })
    }

    /// Pushes a new image, and returns its name and its upper layer.
    fn push(&self, repository: &str) -> anyhow::Result<(String, Layer)> {
        let layer = Layer::new("padding", &[0; 3 * IMAGE_FRAME_MAX])?;
        self.registry.push(repository, &[&self.base, &layer.tar]);
        Ok((format!("{}/{repository}:1", self.registry.host()), layer))
    }

    fn submit(&self, image: &str, more: &[&str], program: Program<'_>) -> anyhow::Result<u64> {
        let args = &[&["--image", image, "--network", "none"], more].concat();
        self.live.submit(&TestJob { args, program })
    }

    /// Returns the output of a job, or its message if it has not got its image.
    fn result(&self, id: u64) -> anyhow::Result<String> {
        let job = self.live.wait_finished(id)?;
        if job["state"] == "image_pull_failed" {
            return Ok(job["message"].to_string());
        }
        ensure!(job["state"] == "succeeded", "{job}");
        Ok(String::from_utf8(self.live.logs(id, &[])?)?)
    }

    fn expect(&self, image: &str, more: &[&str], expected: &str) -> anyhow::Result<()> {
        let result = self.result(self.submit(image, more, PRINT)?)?;
        ensure!(result.contains(expected), "{image} {more:?}: {result}");
        Ok(())
    }

    fn wait_stalled(&self, count: usize) -> anyhow::Result<()> {
        eventually(&format!("{count} downloads are stalled"), || {
            Ok((self.registry.stalled() == count).then_some(()))
        })
    }
}

#[test]
fn images_come_from_the_heads() -> anyhow::Result<()> {
    let mut site = Site::start()?;
    check_one_download_for_all_nodes(&site)?;
    site.live
        .cluster
        .goctl(&["admin", "node", "drain", "worker-1"])?;
    check_pull_policies_and_digests(&site)?;
    let private = check_private_image(&site)?;
    check_hostile_worker(&site, &private)?;
    check_image_of_step(&site)?;
    check_corrupted_layer(&site)?;
    check_cancellation(&site)?;
    check_dead_head(&mut site)?;
    ensure!(site.registry.downloads(&site.base) == 1);
    let names = site.engine.docker(&["images", "--digests"])?;
    ensure!(!names.contains("/godocker-"), "temporary names: {names}");
    Ok(())
}

fn check_one_download_for_all_nodes(site: &Site) -> anyhow::Result<()> {
    let (image, layer) = site.push("app")?;
    ensure!(site.engine.docker(&["pull", &image]).is_err());
    let job = site.submit(&image, &["--nodes", "2"], PRINT)?;
    let job = site.live.wait_finished(job)?;
    ensure!(job["state"] == "succeeded", "{job}");
    site.engine.docker(&["image", "inspect", &image])?;
    tests::dockerd::docker(&shared_engine()?, &["rmi", "--force", &image])?;
    ensure!(site.registry.downloads(&layer.tar) == 1);
    ensure!(site.registry.downloads(&site.base) == 1);
    Ok(())
}

fn check_pull_policies_and_digests(site: &Site) -> anyhow::Result<()> {
    let (image, old) = site.push("app")?;
    let digest = site.registry.push("app", &[&site.base, &old.tar]);
    site.expect(&image, &["--pull", "always"], &old.name)?;
    let (_, new) = site.push("app")?;
    site.expect(&image, &[], &old.name)?;
    site.expect(&image, &["--pull", "always"], &new.name)?;

    let repository = format!("{}/app", site.registry.host());
    let pinned = format!("{repository}@{digest}");
    site.expect(&pinned, &[], &old.name)?;
    site.expect(&pinned, &["--pull", "never"], &old.name)?;
    let alias = format!("{repository}:godocker-{}", digest.replace(':', "-"));
    site.expect(&alias, &[], "reserved")?;
    site.expect(&format!("{repository}:2"), &[], "not found")
}

fn check_private_image(site: &Site) -> anyhow::Result<Layer> {
    let (image, layer) = site.push(PRIVATE)?;
    let digest = site.registry.push(PRIVATE, &[&site.base, &layer.tar]);
    let (live, host) = (&site.live, site.registry.host());
    live.cluster
        .goctl(&["admin", "project", "set", "lab", "--open-to-all"])?;
    let login = [
        "lab",
        "--project",
        "lab",
        "--login",
        "ada",
        "--registry",
        &host,
    ];
    set_secret(live, &login, "open sesame\n")?;
    site.expect(&image, &["--project", "lab"], &layer.name)?;
    // The image is in the cache and on the node now.
    site.expect(&image, &[], "access denied")?;
    site.expect(&format!("{host}/{PRIVATE}@{digest}"), &[], "access denied")?;
    site.expect(&format!("{host}/app@{digest}"), &[], "not found")?;
    Ok(layer)
}

/// The image of a step is private, and that of its job is not.
fn check_image_of_step(site: &Site) -> anyhow::Result<()> {
    let (private, layer) = site.push(PRIVATE)?;
    for (project, expected) in [("lab", layer.name.as_str()), ("default", "access denied")] {
        let job = serde_json::json!({
            "init_steps": [{"image": private, "argv": ["/busybox", "cat", "/name"]}],
            "image": format!("{}/app:1", site.registry.host()), "argv": ["/busybox", "true"],
            "project": project, "pull": "always", "network": "none",
        });
        let result = site.result(super::steps::submit(&site.live, job)?)?;
        ensure!(result.contains(expected), "{project}: {result}");
    }
    Ok(())
}

/// A node that knows the digest of a cached private layer.
fn check_hostile_worker(site: &Site, private: &Layer) -> anyhow::Result<()> {
    let image = format!("{}/app:1", site.registry.host());
    let id = site.submit(&image, &[], Program::Argv(&["/busybox", "sleep", "600"]))?;
    site.live.wait_running(id)?;
    let format = r#"{{.Label "godocker.fencing-token"}}"#;
    let filter = format!("ancestor={image}");
    let token = site
        .engine
        .docker(&["ps", "-lf", &filter, "--format", format])?;
    let attempt = AttemptRef {
        attempt: JobId(id).task().attempt(1),
        fencing_token: FencingToken(token.trim().parse()?),
    };
    let cluster = &site.live.cluster;
    let head = cluster.node("head-1")?;
    let peer = head.peer.as_deref().context("the head has no address")?;
    let request = async |node: &str, object| {
        let endpoint = Endpoint::dialer(&read_identity(cluster.node(node)?)?)?;
        let connection = endpoint.connect(peer, Some(NodeId(head.id)), Protocol::Images);
        let mut stream = connection.await?.open().await?;
        let request = ImageRequest {
            step: 0,
            attempt,
            credential_id: None,
            object,
            offset: Some(0),
        };
        stream.sender.send(&request).await?;
        let response: Option<Result<Descriptor, ImageError>> = stream.receiver.receive().await?;
        anyhow::Ok(response.context("no response")?.err())
    };
    transport::tls::install_crypto();
    tokio::runtime::Runtime::new()?.block_on(async {
        ensure!(request("worker-2", ImageObject::Root).await?.is_none());
        let layer = ImageObject::Blob(private.digest());
        ensure!(request("worker-2", layer).await? == Some(ImageError::NotFound));
        let other_node = request("worker-1", ImageObject::Root).await?;
        ensure!(other_node == Some(ImageError::UnknownAttempt));
        Ok(())
    })?;
    cluster.goctl(&["cancel", &id.to_string()]).map(drop)
}

fn check_corrupted_layer(site: &Site) -> anyhow::Result<()> {
    let (image, layer) = site.push("corrupted")?;
    site.registry.set_fault(&layer.tar, Some(Fault::Corrupt));
    site.expect(&image, &[], "does not match its digest")?;
    site.registry.set_fault(&layer.tar, None);
    site.expect(&image, &[], &layer.name)
}

fn check_cancellation(site: &Site) -> anyhow::Result<()> {
    let (image, layer) = site.push("cancelled")?;
    site.registry.set_fault(&layer.tar, Some(Fault::Stall));
    let id = site.submit(&image, &[], PRINT)?;
    site.wait_stalled(1)?;
    site.live.cluster.goctl(&["cancel", &id.to_string()])?;
    site.wait_stalled(0)?;
    let cache = site
        .live
        .cluster
        .node("head-1")?
        .data_dir
        .join("image-cache");
    eventually("the incomplete layer is removed", || {
        Ok(cached_bytes(&cache, &layer)?.is_none().then_some(()))
    })
}

/// The next head continues the transfer. It is not asked for the layer that the node has.
fn check_dead_head(site: &mut Site) -> anyhow::Result<()> {
    let (image, layer) = site.push("failover")?;
    site.registry.set_fault(&layer.tar, Some(Fault::Stall));
    let id = site.submit(&image, &[], PRINT)?;
    let cache = site
        .live
        .cluster
        .node("head-1")?
        .data_dir
        .join("image-cache");
    eventually("half of the layer has arrived", || {
        let half = layer.tar.len() as u64 / 2;
        Ok((cached_bytes(&cache, &layer)? == Some(half)).then_some(()))
    })?;
    site.live.cluster.kill("head-1")?;
    ensure!(site.result(id)? == layer.name);
    ensure!(site.registry.downloads(&layer.tar) == 2);
    let log = site.live.cluster.log_of("worker-2");
    let is_retry = |line: &str| line.contains("retrying") && line.contains(&image);
    ensure!(!log.lines().any(is_retry), "{log}");
    Ok(())
}

fn cached_bytes(cache: &Path, layer: &Layer) -> anyhow::Result<Option<u64>> {
    let hex = layer.digest().hex();
    let mut files = std::fs::read_dir(cache)?.flatten();
    let file = files.find(|file| file.file_name().to_string_lossy().contains(&hex));
    Ok(file.and_then(|file| Some(file.metadata().ok()?.len())))
}
