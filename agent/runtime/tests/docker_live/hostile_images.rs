//! Tests of images that are made to harm other users or the node.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Mount;
use model::jobs::spec::JobSpec;
use runtime::Runtime;
use runtime::docker::ImageGc;
use sha2::{Digest, Sha256};

use crate::fixture::{Fixture, IMAGE, assignment, docker, run, script, socket};

/// An image for one test, removed afterwards.
struct TestImage(String);

impl TestImage {
    /// Runs a shell command in the image of test jobs, and commits the result with these
    /// instructions of a Dockerfile.
    fn new(name: &str, command: &str, instructions: &[String]) -> TestImage {
        let image = format!("godocker/test-{name}:{}", std::process::id());
        let container = image.replace(['/', ':'], "-");
        let command = ["--network", "none", IMAGE, "sh", "-c", command];
        run(docker(socket())
            .args(["run", "--name", &container])
            .args(command));
        let mut commit = docker(socket());
        commit.arg("commit");
        for instruction in instructions {
            commit.args(["--change", instruction]);
        }
        run(commit.args([&container, &image]));
        run(docker(socket()).args(["rm", &container]));
        TestImage(image)
    }

    /// Why no container is created for a job with this image.
    async fn rejection(&self, fixture: &Fixture, mounts: Vec<Mount>) -> String {
        let attempt_dir = fixture.attempt_dir(1, 10);
        let spec = JobSpec {
            image: self.0.clone(),
            ..script("true")
        };
        let mut assignment = assignment(&attempt_dir, spec);
        assignment.mounts = mounts;
        match fixture.runtime.create(&assignment, &attempt_dir).await {
            Err(RuntimeError::InvalidRequest { reason }) => reason,
            other => panic!("{}: {other:?}", self.0),
        }
    }
}

impl Drop for TestImage {
    fn drop(&mut self) {
        let mut remove = docker(socket());
        let _ = remove.args(["rmi", "--force", &self.0]).output();
    }
}

#[tokio::test]
async fn image_cannot_create_files_in_a_volume() {
    let fixture = Fixture::new().await;
    let volume = tempfile::tempdir().unwrap();
    let private = volume.path().join("alice");
    fs::create_dir(&private).unwrap();
    let mount = Mount {
        host_path: volume.path().to_string_lossy().into_owned(),
        sub_path: String::new(),
        mount_path: "/data".into(),
        writable: true,
    };
    let job_dir_link = "mkdir -p /mnt && ln -s /data/alice/new /mnt/go-docker";
    for (name, command, instructions, expected) in [
        ("job-dir", job_dir_link, vec![], "/mnt/go-docker is a link"),
        (
            "volume-link",
            "ln -s /data/alice /link",
            vec!["VOLUME /link/new".into()],
            " is a link",
        ),
        (
            "volume-inside",
            "true",
            vec!["VOLUME /data/alice/new".into()],
            "inside of /data",
        ),
    ] {
        let image = TestImage::new(name, command, &instructions);
        let reason = image.rejection(&fixture, vec![mount.clone()]).await;
        assert!(reason.contains(expected), "{reason}");
        assert_eq!(fs::read_dir(&private).unwrap().count(), 0, "{name}");
    }
}

#[tokio::test]
async fn image_cannot_replace_the_shim() {
    let fixture = Fixture::new().await;
    let image = TestImage::new("shim-link", "ln -s /mnt/go-docker/link /.godocker", &[]);
    let reason = image.rejection(&fixture, Vec::new()).await;
    assert!(reason.contains("/.godocker is a link"), "{reason}");
}

/// A link makes the engine mount something over the shim. That is no failure of the node.
#[tokio::test]
async fn image_that_covers_the_shim_fails_permanently() {
    let fixture = Fixture::new().await;
    let link = "mkdir -p /mnt && ln -s /.godocker /mnt/go-docker";
    let image = TestImage::new("covered", link, &[]);
    // Nothing in place of the shim, a program that stays, and one that seems to be killed.
    for (job, program) in [(1, None), (2, Some("sleep 600")), (3, Some("exit 137"))] {
        let attempt_dir = fixture.attempt_dir(job, 10);
        if let Some(program) = program {
            let path = attempt_dir.work().join("goshim");
            fs::write(&path, format!("#!/bin/sh\n{program}\n")).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let spec = JobSpec {
            image: image.0.clone(),
            ..script("true")
        };
        match fixture.launch(&attempt_dir, spec).await {
            Err(RuntimeError::InvalidRequest { reason }) if reason.contains("PID 1") => {}
            other => panic!("{program:?}: {other:?}"),
        }
        fixture.runtime.remove(&attempt_dir).await.unwrap();
    }
}

#[tokio::test]
async fn large_configurations_and_account_files_are_rejected() {
    let fixture = Fixture::new().await;
    let label = |name: &str| format!("LABEL {name}={}", "x".repeat(60_000));
    let image = TestImage::new("labels", "true", &["a", "b", "c", "d", "e"].map(label));
    let reason = image.rejection(&fixture, Vec::new()).await;
    assert!(reason.contains("configuration"), "{reason}");
    let command = "head -c 70000 /dev/zero | tr '\\0' x > /etc/passwd";
    let image = TestImage::new("accounts", command, &[]);
    let reason = image.rejection(&fixture, Vec::new()).await;
    assert!(reason.contains("/etc/passwd"), "{reason}");
}

/// The labels name an attempt with a newer fencing token than its own.
#[tokio::test]
async fn labels_of_an_image_identify_no_attempt() {
    let fixture = Fixture::new().await;
    let config = &fixture.config;
    let labels = format!(
        "LABEL godocker.cluster={} godocker.node={} godocker.attempt=1_0#1 \
         godocker.fencing-token=99 \
         godocker.directory={}",
        config.cluster,
        config.node,
        config.shims.display()
    );
    let image = TestImage::new("forged", "true", &[labels]);
    let id = run(docker(socket()).args(["create", &image.0, "true"]));
    let listed = fixture.runtime.list().await.unwrap();
    let removed = fixture.runtime.remove_stale().await.unwrap();
    run(docker(socket()).args(["rm", id.trim()]));
    assert_eq!((listed, removed), (Vec::new(), Vec::new()));
}

#[tokio::test]
async fn image_container_of_an_interrupted_call_is_removed() {
    let fixture = Fixture::new().await;
    let config = &fixture.config;
    let cluster = config.cluster.to_string();
    let name = format!("gd-{}-image-{}-1-0-1", &cluster[..8], config.node);
    let mut create = docker(socket());
    create.args(["create", "--name", &name]);
    for label in [
        format!("godocker.cluster={cluster}"),
        format!("godocker.node={}", config.node),
        format!("godocker.directory={}", config.shims.display()),
    ] {
        create.args(["--label", &label]);
    }
    run(create.args([IMAGE, "true"]));
    assert_eq!(fixture.runtime.remove_stale().await.unwrap(), [name]);
}

#[tokio::test]
async fn image_that_lost_its_tag_is_collected() {
    let mut fixture = Fixture::new().await;
    fixture.config.image_gc = ImageGc {
        high_percent: 0,
        low_percent: 0,
    };
    fixture.restart().await;
    let image = TestImage::new("moved", "touch /new", &[]);
    let id = run(docker(socket()).args(["inspect", "--format", "{{.Id}}", &image.0]));
    let id = id.trim();
    // As the agent records it, an hour ago.
    let digest = Sha256::digest(id.as_bytes());
    let name: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    let record = fixture.config.pulled_images.join(name);
    fs::create_dir(&fixture.config.pulled_images).unwrap();
    fs::write(&record, id).unwrap();
    let file = File::options().write(true).open(&record).unwrap();
    let hour = Duration::from_secs(3_600);
    file.set_modified(SystemTime::now() - hour).unwrap();

    assert_eq!(fixture.runtime.gc_images().await.unwrap(), 0);
    run(docker(socket()).args(["tag", IMAGE, &image.0]));
    assert_eq!(fixture.runtime.gc_images().await.unwrap(), 1);
    let mut inspect = docker(socket());
    let inspected = inspect.args(["image", "inspect", id]).output().unwrap();
    assert!(!inspected.status.success(), "{id}");
}
