//! The console examples in the documentation work as shown: the sessions in the README and the
//! quick start, every example of the user guide, and the examples of the administrator guide that
//! need no root. `make test-vm` runs the others.

mod guides;

use std::fs::Permissions;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tests::cluster::binary;
use tests::console::{ConsoleSession, Step, blocks, compare};

/// A page of the administrator guide that starts a cluster of its own.
const PLUGINS: &str = "admin/scheduler-plugins.md";

/// Returns the text of a page.
fn page(name: &str) -> anyhow::Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    std::fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// The cluster started by the first block. It is stopped when it is dropped.
struct RunningCluster(Child);

impl Drop for RunningCluster {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGTERM);
        let _ = self.0.wait();
    }
}

fn serve(dir: &Path, step: &Step) -> anyhow::Result<RunningCluster> {
    let program = binary("goagent")?;
    let args = step
        .command
        .strip_prefix("goagent ")
        .context("the first command is not goagent")?;
    let mut child = Command::new(program)
        .args(args.split(' '))
        .current_dir(dir)
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()?;
    let stdout = child.stdout.take().context("goagent has no stdout")?;
    let serving = RunningCluster(child);
    let mut output = Vec::new();
    for line in BufReader::new(stdout).lines().take(step.expected.len()) {
        output.push(line?);
    }
    compare(step, &output)?;
    Ok(serving)
}

#[test]
fn dev_cluster_starts_again_with_its_jobs() -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().join("cluster");
    for id in ["1", "2"] {
        let mut child = Command::new(binary("goagent")?)
            .args(["dev", "--runtime", "process", "--dir"])
            .arg(&dir)
            .env_remove("DOCKER_HOST")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let stdout = child.stdout.take().context("goagent has no stdout")?;
        let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
        let _serving = RunningCluster(child);
        let is_ready = lines.any(|line| line.starts_with("ready;"));
        ensure!(is_ready, "the cluster did not start before job {id}");
        let submitted = Command::new(binary("goctl")?)
            .args(["submit", "-q", "--mem", "32M", "--", "true"])
            .env("GOCTL_CONFIG", dir.join("goctl.toml"))
            .output()?;
        let printed = String::from_utf8_lossy(&submitted.stdout);
        ensure!(printed.trim() == id, "job {id}: {submitted:?}");
    }
    Ok(())
}

#[test]
fn readme_session_works_as_shown() -> anyhow::Result<()> {
    run_session("README.md")
}

#[test]
fn quick_start_works_as_shown() -> anyhow::Result<()> {
    run_session("docs/src/quick-start.md")
}

#[test]
fn scheduler_plugin_tutorial_works_as_shown() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    // The program runs as `nobody`.
    std::fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
    let mut reader = ConsoleSession::new(dir.path());
    let repository = format!("{}/..", env!("CARGO_MANIFEST_DIR"));
    reader.names = vec![("/usr/share/doc/godocker".into(), repository)];
    let mut serving = None;
    for step in blocks(&page(&format!("docs/src/{PLUGINS}"))?).concat() {
        match step.command.starts_with("goagent ") {
            true => serving = Some(serve(dir.path(), &step)?),
            false => reader.run_step(&step)?,
        }
    }
    serving.map(drop).context("the page starts no cluster")
}

#[test]
fn scheduling_lab_works_as_shown() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut reader = ConsoleSession::new(dir.path());
    let steps = blocks(&page("docs/src/concepts/scheduling-lab.md")?).concat();
    steps.iter().try_for_each(|step| reader.run_step(step))
}

/// Runs the examples between the session markers of a page. The first block starts a cluster, the
/// others are typed in another terminal.
fn run_session(name: &str) -> anyhow::Result<()> {
    let text = page(name)?;
    let (_, rest) = text
        .split_once("<!-- session:begin -->")
        .context("no session:begin marker")?;
    let (session, _) = rest
        .split_once("<!-- session:end -->")
        .context("no session:end marker")?;
    let blocks = blocks(session);
    let (serving, client_blocks) = blocks.split_first().context("no examples")?;
    let [first] = &serving[..] else {
        bail!("the first block must have one command")
    };
    let dir = tempfile::tempdir()?;
    let _serving = serve(dir.path(), first)?;
    let mut reader = ConsoleSession::new(dir.path());
    let client_steps: Vec<&Step> = client_blocks.iter().flatten().collect();
    ensure!(
        client_steps.len() > 3,
        "the session has only {} commands",
        client_steps.len()
    );
    client_steps
        .into_iter()
        .try_for_each(|step| reader.run_step(step))
}
