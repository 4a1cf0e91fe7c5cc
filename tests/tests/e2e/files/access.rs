//! Every head lists, sends, archives and changes the files of a job, and no name or link leads out
//! of the job's directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tests::cluster::{Cluster, binary, eventually};

use super::{names, one_node, run, submit, three_heads};
use crate::fixture::wait_state;

/// Content of the directory of a finished attempt.
const JOB_FILES: [&str; 6] = [
    "god.err",
    "god.log",
    "stderr.log",
    "stdout.log",
    "summary.json",
    "work",
];

/// Paths that lead out of the job's directory, are no regular file, or are malformed.
const ESCAPES: [&str; 20] = [
    "..",
    "../..",
    "/etc/shadow",
    "work/../stdout.log",
    "work/shadow",
    "work/root/etc/passwd",
    "work/up/stdout.log",
    "work/log",
    "work/pipe",
    "work/loop",
    "work/dir/file",
    "work//real",
    "./stdout.log",
    "",
    "work",
    "work/nothing",
    "work/\\x00",
    "work/\\q",
    "\\x2fetc\\x2fshadow",
    "work/\\x2e\\x2e/stdout.log",
];

/// The cases share one cluster, which takes longer to start than they take to run.
#[test]
fn heads_serve_the_job_directory_and_nothing_else() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&three_heads())?;
    every_head_serves_job_files(&cluster)?;
    names_and_links_cannot_escape_the_job_directory(&cluster)?;
    uploads_reach_only_the_work_directory(&cluster)?;
    error_names_the_unreachable_node(&mut cluster)
}

fn every_head_serves_job_files(cluster: &Cluster) -> anyhow::Result<()> {
    let script = "echo out; echo err >&2; mkdir -p d/e; seq 1 200000 > d/numbers; echo x > d/e/x";
    let id = run(cluster, script)?.to_string();
    let dir = tempfile::tempdir()?;
    let numbers: String = (1..=200_000).map(|number| format!("{number}\n")).collect();
    for head in cluster.heads() {
        let list = cluster.goctl_at(&head, &["files", "ls", &id, "-o", "json"])?;
        let listed = names(&serde_json::from_str(&list)?)?;
        ensure!(listed == JOB_FILES, "{listed:?}");
        let output = cluster.goctl_at(&head, &["files", "get", &id, "stdout.log", "-"])?;
        ensure!(output == "out\n", "{output}");
        let content = cluster.goctl_at(&head, &["files", "get", &id, "work/d/numbers", "-"])?;
        ensure!(content == numbers, "{} bytes", content.len());
        let archive = dir.path().join(format!("{head}.tar.gz"));
        let to = archive.to_str().context("the path is not UTF-8")?;
        cluster.goctl_at(&head, &["files", "archive", &id, "--to", to])?;
        let listed = std::process::Command::new("tar")
            .args(["tzf", to])
            .output()?;
        let listed = String::from_utf8(listed.stdout)?;
        for name in ["stdout.log", "summary.json", "work/d/numbers", "work/d/e/x"] {
            ensure!(listed.lines().any(|line| line == name), "{name}: {listed}");
        }
    }
    let info = cluster.goctl(&["files", "get", &id, "summary.json", "-"])?;
    let info: Value = serde_json::from_str(&info)?;
    ensure!(
        info["outcome"] == "succeeded" && info["exit_code"] == 0,
        "{info}"
    );
    Ok(())
}

fn names_and_links_cannot_escape_the_job_directory(cluster: &Cluster) -> anyhow::Result<()> {
    let script = "ln -s /etc/shadow shadow; ln -s / root; ln -s .. up; ln -s ../stdout.log log; \
        mkfifo pipe; ln -s loop loop; mkdir real; echo in > real/file; ln -s real dir; \
        printf x > \"$(printf 'new\\nline')\"";
    let id = run(cluster, script)?.to_string();
    for name in ESCAPES {
        check_not_served(cluster, &id, name)?;
    }
    check_not_served(cluster, &id, &"a".repeat(5_000))?;
    check_not_served(cluster, &id, &("a/".repeat(200) + "a"))?;
    for name in ["..", "work/root", "work/up", "/", "work/dir", "work/pipe"] {
        let listed = cluster.goctl_output(&["files", "ls", &id, name])?;
        ensure!(!listed.status.success() || name == "/", "{name} is listed");
    }
    let list = cluster.goctl_json(&["files", "ls", &id, "work"])?;
    let links: Vec<_> = list
        .as_array()
        .context("not a list of files")?
        .iter()
        .collect();
    let shadow = links
        .iter()
        .find(|file| file["name"] == "shadow")
        .context("the link is not listed")?;
    ensure!(
        shadow["kind"] == "link" && shadow["target"] == "/etc/shadow",
        "{shadow}"
    );
    let content = cluster.goctl(&["files", "get", &id, "work/new\\x0aline", "-"])?;
    ensure!(content == "x", "{content}");
    // Archives contain no targets of links.
    let dir = tempfile::tempdir()?;
    let to = dir.path().join("a.tar");
    let to = to.to_str().context("the path is not UTF-8")?;
    let output = cluster.goctl_output(&["files", "archive", &id, "work", "--to", to])?;
    ensure!(output.status.code() == Some(1), "the pipe is left out");
    let packed = fs::read(to)?;
    ensure!(packed.len() < 64 << 10, "{} bytes", packed.len());
    Ok(())
}

/// Checks that a file is not served, and that the error reveals no path of the node.
fn check_not_served(cluster: &Cluster, id: &str, name: &str) -> anyhow::Result<()> {
    let result = cluster.goctl_output(&["files", "get", id, "-o", "json", "--", name, "-"])?;
    ensure!(!result.status.success(), "{name}");
    let length = result.stdout.len();
    ensure!(length == 0, "{name} gave {length} bytes");
    let stderr = String::from_utf8_lossy(&result.stderr);
    ensure!(!stderr.contains("INTERNAL"), "{name}: {stderr}");
    ensure!(
        !stderr.contains("/attempts/"),
        "{name}: the error contains the path on the node: {stderr}"
    );
    Ok(())
}

fn uploads_reach_only_the_work_directory(cluster: &Cluster) -> anyhow::Result<()> {
    let script = "until test -e go; do sleep 0.1; done; cat go";
    let id = submit(cluster, script)?;
    wait_state(cluster, id, "running")?;
    let id = id.to_string();
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("go");
    fs::write(&file, "gone\n")?;
    let file = file.to_str().context("the path is not UTF-8")?;
    for path in ["stdout.log", "new", "../x", "/tmp/x", "work/../x", "work"] {
        let result = cluster.goctl_output(&["files", "put", &id, file, path])?;
        ensure!(!result.status.success(), "{path} was written");
    }
    let removed = cluster.goctl_output(&["files", "rm", &id, "stdout.log"])?;
    ensure!(
        !removed.status.success(),
        "the log of a running job was removed"
    );
    cluster.goctl(&["files", "put", &id, file])?;
    cluster.goctl(&["wait", &id])?;
    let output = cluster.goctl(&["files", "get", &id, "stdout.log", "-"])?;
    ensure!(output == "gone\n", "{output}");
    cluster.goctl(&["files", "rm", &id, "stdout.log"])?;
    ensure!(
        cluster.goctl(&["logs", &id])?.is_empty(),
        "the log was not emptied"
    );
    let large = dir.path().join("large");
    let bytes: Vec<u8> = (0..3 << 20).map(|at: u32| at.to_le_bytes()[1]).collect();
    fs::write(&large, &bytes)?;
    let large = large.to_str().context("the path is not UTF-8")?;
    cluster.goctl(&["files", "put", &id, large, "work/deep/er/large"])?;
    let downloaded = dir.path().join("back");
    let to = downloaded.to_str().context("the path is not UTF-8")?;
    cluster.goctl(&["files", "get", &id, "work/deep/er/large", to])?;
    ensure!(
        fs::read(&downloaded)? == bytes,
        "the downloaded file differs from the uploaded one"
    );
    cluster.goctl(&["files", "rm", &id, "work/deep"])?;
    let removed = cluster.goctl_output(&["files", "ls", &id, "work/deep"])?;
    ensure!(removed.status.code() == Some(3), "{removed:?}");
    Ok(())
}

fn error_names_the_unreachable_node(cluster: &mut Cluster) -> anyhow::Result<()> {
    let id = run(cluster, "true")?.to_string();
    let job = cluster.goctl_json(&["show", &id])?;
    let node = job["attempts"][0]["node"]
        .as_str()
        .context("the attempt has no node")?
        .to_owned();
    cluster.kill(&node)?;
    eventually("the files are unavailable", || {
        let result = cluster.goctl_output(&["files", "get", &id, "stdout.log", "-"])?;
        let stderr = String::from_utf8_lossy(&result.stderr);
        Ok((!result.status.success() && stderr.contains(&node)).then_some(()))
    })?;
    cluster.restart(&node)?;
    eventually("the files are available again", || {
        let result = cluster.goctl_output(&["files", "ls", &id])?;
        Ok(result.status.success().then_some(()))
    })
}

/// Returns the status and the condition of a node.
fn node_status(cluster: &Cluster, name: &str) -> anyhow::Result<(String, String)> {
    let nodes = cluster.goctl_json(&["nodes"])?;
    let nodes = nodes.as_array().context("not a list of nodes")?.iter();
    let node = nodes.clone().find(|node| node["name"] == name);
    let node = node.context("the node is not listed")?;
    let word = |key: &str| node[key].as_str().unwrap_or_default().to_owned();
    Ok((word("status"), word("status_reason")))
}

#[test]
fn job_directories_move_to_initialized_shared_storage() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&one_node())?;
    let before = run(&cluster, "echo before")?.to_string();
    let storage = tempfile::tempdir()?;
    fs::set_permissions(storage.path(), fs::Permissions::from_mode(0o755))?;
    let root = storage.path().to_str().context("the path is not UTF-8")?;
    let shared = [("GODOCKER_STORAGE__SHARED_DIR", root)];
    cluster.stop_node("worker-1", Signal::SIGTERM)?;
    cluster.restart_with("worker-1", &shared)?;
    eventually("the node reports the missing storage", || {
        let (status, condition) = node_status(&cluster, "worker-1")?;
        Ok((status == "not_ready" && condition.starts_with("storage.shared_dir: ")).then_some(()))
    })?;
    let config = cluster.node("worker-1")?.config.clone();
    let goagent = |word: &str| {
        let mut command = Command::new(binary("goagent")?);
        let command = command.arg("--config").arg(&config).arg(word).envs(shared);
        let command_output = command.output().context("cannot run goagent")?;
        Ok::<_, anyhow::Error>(String::from_utf8(command_output.stdout)?)
    };
    let checked = goagent("check")?;
    ensure!(checked.contains("× shared storage"), "{checked}");
    let marked = goagent("init-storage")?;
    ensure!(marked.contains("is now the shared storage"), "{marked}");
    let checked = goagent("check")?;
    ensure!(checked.contains("√ shared storage"), "{checked}");

    // The node becomes ready by itself.
    let id = run(&cluster, "echo out; echo x > file")?;
    let digits = id.to_string();
    let pairs = digits.as_bytes().chunks(2).map(String::from_utf8_lossy);
    let dir = pairs.fold(storage.path().to_owned(), |dir, pair| dir.join(&*pair));
    let dir = dir.join("job/0/1/files");
    let id = digits.as_str();
    ensure!(fs::read_to_string(dir.join("work/file"))? == "x\n");
    let listed = names(&cluster.goctl_json(&["files", "ls", id])?)?;
    ensure!(listed == JOB_FILES, "{listed:?}");
    let log = cluster.goctl(&["logs", id])?;
    ensure!(log == fs::read_to_string(dir.join("stdout.log"))?, "{log}");
    let content = cluster.goctl(&["files", "get", id, "work/file", "-"])?;
    ensure!(content == "x\n", "{content}");
    let content = cluster.goctl(&["files", "get", &before, "stdout.log", "-"])?;
    ensure!(
        content == "before\n",
        "the files of earlier jobs must stay in the node's directory: {content}"
    );

    // Jobs must not see the files of other jobs.
    let other_log = dir.join("stdout.log");
    let look = format!("cat {} 2>/dev/null || echo hidden", other_log.display());
    let id = run(&cluster, &look)?.to_string();
    let seen = cluster.goctl(&["logs", &id])?;
    ensure!(seen == "hidden\n", "{seen}");
    Ok(())
}
