//! Images from registries: private images are pulled with the credentials of the job owner, and
//! unused images are removed.

use std::fs::File;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::ensure;
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob, shared_engine};
use tests::registry::Registry;

use super::secrets::{canary, set_secret};

/// `ada:open sesame`.
pub(super) const CREDENTIALS: &str = "YWRhOm9wZW4gc2VzYW1l";

/// The state of a job that got the image: the image contains no program.
const NO_PROGRAM: &str = "start_failed";

#[test]
fn private_image_requires_the_owners_credentials() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let registry = Registry::start(CREDENTIALS, &canary("image-"))?;
    let (image, id) = (registry.image(), registry.image_id());
    let state_of = |args: &[&str]| -> anyhow::Result<(String, String)> {
        let program = Program::Argv(&["/bin/nothing"]);
        let job = live.wait_finished(live.submit(&TestJob { args, program })?)?;
        let word = |field: &str| job[field].as_str().unwrap_or_default().to_owned();
        Ok((word("state"), word("message")))
    };
    let without_login = state_of(&["--image", &image])?;
    ensure!(without_login.0 == "image_pull_failed", "{without_login:?}");
    ensure!(registry.pulls() == 0);

    live.cluster
        .goctl(&["admin", "project", "set", "lab", "--open-to-all"])?;
    let host = registry.host();
    let lab = ["lab", "--project", "lab", "--login", "ada", "--registry"];
    let login: Vec<&str> = lab.into_iter().chain([host.as_str()]).collect();
    set_secret(&live, &login, "wrong")?;
    let wrong_password = state_of(&["--image", &image, "--project", "lab"])?;
    ensure!(
        wrong_password.0 == "image_pull_failed",
        "{wrong_password:?}"
    );
    set_secret(&live, &login, "open sesame\n")?;
    let pulled = state_of(&["--image", &image, "--project", "lab"])?;
    ensure!(pulled.0 == NO_PROGRAM, "{pulled:?}");
    ensure!(registry.pulls() > 0);

    // The image is on the node now, but only the project has credentials.
    for args in [
        &["--image", &image] as &[&str],
        &["--image", &image, "--pull", "never"],
        &["--image", &image, "--pull", "never", "--project", "lab"],
    ] {
        let rejected = state_of(args)?;
        ensure!(rejected.0 == "image_pull_failed", "{args:?}: {rejected:?}");
        ensure!(!rejected.1.contains("sesame"), "{rejected:?}");
    }
    // Image ids are not accepted as names.
    for id in [&id[..], &id["sha256:".len()..]] {
        ensure!(state_of(&["--image", id]).is_err(), "{id}");
    }
    let pulled_again = state_of(&["--image", &image, "--project", "lab"])?;
    ensure!(pulled_again.0 == NO_PROGRAM, "{pulled_again:?}");
    ensure!(registry.unauthorized_requests() > 0);

    // A user who knows the digest may refer to it, and may run a registry that claims to have it.
    let (digest, impostor) = (
        registry.manifest(),
        Registry::with_digest(registry.manifest())?,
    );
    for image in [
        format!("{host}/lab/private@{digest}"),
        format!("{}/any/thing:1", impostor.host()),
        format!("{}/any/thing@{digest}", impostor.host()),
    ] {
        let rejected = state_of(&["--image", &image])?;
        ensure!(rejected.0 == "image_pull_failed", "{image}: {rejected:?}");
    }
    Ok(())
}

#[test]
fn unused_images_are_removed_from_a_full_disk() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    let gc_always = [
        ("GODOCKER_RUNTIME__IMAGE_GC_HIGH_PERCENT", "0"),
        ("GODOCKER_RUNTIME__IMAGE_GC_LOW_PERCENT", "0"),
    ];
    let live = LiveCluster::with(&engine, 1, &gc_always)?;
    let registry = Registry::public(&canary("image-"))?;
    let image = registry.image();
    let program = Program::Argv(&["/bin/nothing"]);
    let args = &["--image", &image] as &[&str];
    let job = live.wait_finished(live.submit(&TestJob { args, program })?)?;
    ensure!(job["state"] == NO_PROGRAM, "{job}");
    let image_exists = || -> anyhow::Result<bool> {
        let mut inspect = Command::new("docker");
        inspect.args(["--host", &engine, "image", "inspect", &image]);
        Ok(inspect.output()?.status.success())
    };
    ensure!(image_exists()?, "a recently used image was removed");

    let data_dir = &live.cluster.node("worker-1")?.data_dir;
    for record in std::fs::read_dir(data_dir.join("pulled-images"))? {
        let record = File::options().write(true).open(record?.path())?;
        record.set_modified(SystemTime::now() - Duration::from_secs(3_600))?;
    }
    eventually("the image is removed", || {
        Ok((!image_exists()?).then_some(()))
    })
}
