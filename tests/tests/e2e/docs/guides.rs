//! The examples of the user guide and the administrator guide, run in the order of the pages.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, Layout};
use tests::console::{ConsoleSession, PromptReply, Step, blocks};
use tests::live_cluster::{IMAGE, shared_engine, tolerate_stalls};

use super::{PLUGINS, page};
use crate::slapd::{READER_PASSWORD, Slapd};

/// The pages whose examples need a cluster of their own.
const PIPELINES: &str = "user/pipelines.md";
const ANALYSES: &str = "user/analyses.md";
const IMAGES: &str = "user/images.md";
const KEEP: &str = "user/keep.md";
const KEEP_ON: &str = "user/keep-on.md";
const MULTI_NODE: &str = "user/multi-node.md";
const STUDIES: &str = "user/studies.md";
const TUTORIAL: &str = "tutorial.md";

/// Returns the text of all pages in a directory of the book, in the order of its table of contents.
fn guide(dir: &str) -> anyhow::Result<String> {
    let contents = page("docs/src/SUMMARY.md")?;
    let links = contents.split("](").skip(1);
    let links = links.filter_map(|link| link.split(')').next());
    let pages = links.filter(|link| {
        let with_own_cluster = [
            MULTI_NODE, PIPELINES, ANALYSES, KEEP, KEEP_ON, IMAGES, STUDIES,
        ];
        link.starts_with(dir) && !with_own_cluster.contains(link)
    });
    let pages: anyhow::Result<Vec<String>> = pages
        .filter(|link| *link != PLUGINS)
        .map(|link| page(&format!("docs/src/{link}")))
        .collect();
    Ok(pages?.join("\n"))
}

/// The password that replaces the one-time password.
const PASSWORD: &str = "correct horse battery";

fn start(
    heads: u32,
    workers: u32,
    runtime: &'static str,
    more: &[&str],
) -> anyhow::Result<Cluster> {
    let resources = ["--cpus", "8", "--memory-mib", "16384"];
    let extra_args = resources.iter().chain(more).map(|word| (*word).to_owned());
    let cluster = Cluster::start(&Layout {
        heads,
        workers,
        runtime,
        extra_args: extra_args.collect(),
    })?;
    tolerate_stalls(&cluster)?;
    Ok(cluster)
}

/// Prepares the cluster for the user guide, as an administrator would.
fn prepare(cluster: &Cluster, dir: &Path) -> anyhow::Result<String> {
    // Jobs run as `ada`, and need access to this directory.
    std::fs::set_permissions(dir, Permissions::from_mode(0o755))?;
    let genomes = dir.join("genomes");
    std::fs::create_dir(&genomes)?;
    let records = (1..=17).map(|number| format!(">chr{number}\nACGTACGT\n"));
    std::fs::write(genomes.join("yeast.fa"), records.collect::<String>())?;
    let genomes = genomes.to_str().context("the path is not UTF-8")?;
    let results = dir.join("results-volume");
    std::fs::create_dir(&results)?;
    std::os::unix::fs::chown(&results, Some(12_001), None)?;
    let results = results.display();
    let lines = [
        format!("admin volume set results --path {results} --mount /data/results --rw"),
        "admin user create bob --shared-uid --no-password".to_owned(),
        format!("admin volume set genomes --path {genomes} --mount /data/genomes"),
        "admin project set lab --description wet-lab --cpu 16".into(),
        "project members add lab ada --manager".into(),
        "admin queue set short --max-time 1h --default-time 10m".into(),
        "admin policy set --publish-everyone".into(),
        "admin user set ada --mail ada@lab".into(),
        "admin notifications set --smtp-host 127.0.0.1 --smtp-port 1 --mail-from jobs@lab".into(),
        "admin notifications set --webhook-everyone".into(),
    ];
    let create = [
        "admin", "user", "create", "ada", "--uid", "12001", "--gid", "12001",
    ];
    let password = cluster.goctl(&create)?;
    for line in lines {
        cluster.goctl(&line.split(' ').collect::<Vec<_>>())?;
    }
    Ok(password.trim().to_owned())
}

/// Tags the test image on the shared engine with the name used in the guide. Any image with a
/// shell works.
fn provide_image(engine: &str, name: &str) -> anyhow::Result<()> {
    let tag = ["tag", IMAGE, name];
    let status = Command::new("docker")
        .env("DOCKER_HOST", engine)
        .args(tag)
        .status()?;
    ensure!(status.success(), "docker tag: {status}");
    Ok(())
}

fn visible_reply(prompt: &str, text: &str) -> PromptReply {
    PromptReply {
        prompt: prompt.into(),
        text: text.into(),
        secret: false,
    }
}

/// Returns the session of a user who has not logged in yet.
fn session(
    cluster: &Cluster,
    dir: &Path,
    one_time_password: &str,
) -> anyhow::Result<ConsoleSession> {
    let context = cluster.goctl_json(&["context", "list"])?;
    let text =
        |value: &serde_json::Value| value.as_str().map(str::to_owned).context("not a string");
    let mut session = ConsoleSession::new(dir);
    session.variables = vec![("USER".into(), "ada".into())];
    session.names = vec![
        ("https://head1:8443".into(), text(&context[0]["heads"][0])?),
        ("9f2c…".into(), text(&context[0]["ca_sha256"])?),
    ];
    let hidden = [
        ("New password: ", PASSWORD),
        ("New password again: ", PASSWORD),
        ("Password: ", one_time_password),
        ("Value of db: ", "secret"),
        ("Value of hub: ", "secret"),
    ];
    session.replies = vec![visible_reply("User [ada]: ", "")];
    session
        .replies
        .extend(hidden.map(|(prompt, text)| PromptReply {
            secret: true,
            ..visible_reply(prompt, text)
        }));
    Ok(session)
}

#[test]
fn user_guide_examples_work_as_shown() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    provide_image(&engine, "debian:12")?;
    let cluster = start(1, 1, "docker", &["--docker-socket", &engine])?;
    let dir = tempfile::tempdir()?;
    let password = prepare(&cluster, dir.path())?;
    let mut session = session(&cluster, dir.path(), &password)?;
    let pages = guide("user/")? + &page("docs/src/reference/rest-api.md")?;
    run_all(&mut session, &blocks(&pages))
}

#[test]
fn multi_node_examples_work_as_shown() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    provide_image(&engine, "busybox:1.37")?;
    let cluster = start(1, 3, "docker", &["--docker-socket", &engine])?;
    cluster.goctl(&["admin", "policy", "set", "--host-network-everyone"])?;
    run_page(&cluster, MULTI_NODE)
}

#[test]
fn pipeline_examples_work_as_shown() -> anyhow::Result<()> {
    run_page(&start(1, 2, "process", &[])?, PIPELINES)
}

#[test]
fn study_examples_work_as_shown() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    provide_image(&engine, "busybox:1.37")?;
    let cluster = start(1, 1, "docker", &["--docker-socket", &engine])?;
    run_page(&cluster, STUDIES)
}

#[test]
fn analysis_examples_work_as_shown() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    provide_image(&engine, "busybox:1.37")?;
    let cluster = start(1, 1, "docker", &["--docker-socket", &engine])?;
    cluster.goctl(&["admin", "project", "set", "lab"])?;
    cluster.goctl(&["project", "members", "add", "lab", "admin"])?;
    run_page(&cluster, ANALYSES)
}

#[test]
fn keep_examples_work_as_shown() -> anyhow::Result<()> {
    let cluster = start(1, 1, "process", &[])?;
    cluster.goctl(&["admin", "user", "create", "bob", "--shared-uid"])?;
    run_page(&cluster, KEEP)
}

#[test]
fn keep_on_examples_work_as_shown() -> anyhow::Result<()> {
    run_page_with_volume(KEEP_ON)
}

#[test]
fn tutorial_works_as_shown() -> anyhow::Result<()> {
    run_page_with_volume(TUTORIAL)
}

/// Runs a page on a cluster with the writable volume `nas` and a second user, `bob`.
fn run_page_with_volume(name: &str) -> anyhow::Result<()> {
    let volume = tempfile::tempdir()?;
    std::fs::set_permissions(&volume, Permissions::from_mode(0o777))?;
    let path = format!("--path={}", volume.path().display());
    let cluster = start(1, 1, "process", &[])?;
    cluster.goctl(&[
        "admin",
        "volume",
        "set",
        "nas",
        &path,
        "--mount=/mnt",
        "--rw",
    ])?;
    cluster.goctl(&["admin", "user", "create", "bob", "--shared-uid"])?;
    run_page(&cluster, name)
}

#[test]
fn image_examples_work_as_shown() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    provide_image(&engine, "debian:12")?;
    let cluster = start(1, 1, "docker", &["--docker-socket", &engine])?;
    cluster.goctl(&["admin", "policy", "set", "--root-everyone"])?;
    run_page(&cluster, IMAGES)
}

fn run_page(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut session = ConsoleSession::new(dir.path());
    let config = cluster.path().join("goctl.toml").display().to_string();
    session.variables = vec![
        ("GOCTL_CONFIG".into(), config),
        ("DOCKER_HOST".into(), shared_engine()?),
    ];
    let steps = blocks(&page(&format!("docs/src/{name}"))?).concat();
    ensure!(steps.len() > 5, "{} commands were found", steps.len());
    steps.iter().try_for_each(|step| session.run_step(step))
}

#[test]
fn admin_guide_examples_work_as_shown() -> anyhow::Result<()> {
    let cluster = start(3, 2, "process", &[])?;
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("images.txt"), "allow docker.io/library/*\n")?;
    let (slapd, ca) = Slapd::trusted();
    let provider = slapd.settings(&ca).replace("cache_ttl_ms = 0", "");
    let provider = format!("[identity_provider]\n{provider}");
    std::fs::write(dir.path().join("campus.toml"), provider)?;
    std::fs::write(dir.path().join("password"), READER_PASSWORD)?;
    let password = cluster.goctl(&[
        "admin",
        "user",
        "create",
        "eve",
        "--shared-uid",
        "--role",
        "admin",
    ])?;
    let mut session = session(&cluster, dir.path(), password.trim())?;
    session.replies.push(visible_reply("[y/N] ", "y"));
    let repository = format!("{}/..", env!("CARGO_MANIFEST_DIR"));
    let names = [
        ("/usr/share/doc/godocker", repository.as_str()),
        ("-u admin", "-u eve"),
        ("head3", "head-3"),
        ("node7", "worker-2"),
    ];
    session
        .names
        .extend(names.map(|(documented, actual)| (documented.into(), actual.into())));
    let mut blocks = blocks(&guide("admin/")?);
    blocks.retain(|block| !needs_root(block));
    run_all(&mut session, &blocks)
}

/// True if the block has a root prompt, `#` or `node7#`. `packaging/vm/guide.sh` runs these.
fn needs_root(block: &[Step]) -> bool {
    let lines = block.iter().flat_map(|step| &step.expected);
    let mut first_words = lines.filter_map(|line| line.split(' ').next());
    first_words.any(|word| word.ends_with('#'))
}

fn run_all(session: &mut ConsoleSession, blocks: &[Vec<Step>]) -> anyhow::Result<()> {
    ensure!(blocks.len() > 5, "{} examples were found", blocks.len());
    for step in blocks.iter().flatten() {
        session.run_step(step)?;
        // The first login replaces the one-time password.
        if step.command.starts_with("goctl login") {
            let replies = session.replies.iter_mut();
            for reply in replies.filter(|reply| reply.prompt == "Password: ") {
                reply.text = PASSWORD.into();
            }
        }
    }
    Ok(())
}
