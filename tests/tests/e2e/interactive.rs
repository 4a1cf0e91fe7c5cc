//! `goctl shell`, `exec`, `attach`, `port-forward` and `cp`, on a real terminal.

mod copy;
mod exec;
mod pty;
mod shell;

use std::process::Command;

use anyhow::ensure;
use tests::dockerd::docker;
use tests::live_cluster::{IMAGE, LiveCluster, Program, TestJob, shared_engine};

/// An image with one program, which is also its entry point.
const WITHOUT_SHELL: &str = "godocker/only-sleep:1";

/// Checks of one running job, or of jobs of their own.
type Check = fn(&LiveCluster, &str) -> anyhow::Result<()>;

/// The checks for every runtime.
const CHECKS: [Check; 8] = [
    exec::terminal_has_its_size_from_the_start,
    exec::pipe_keeps_bytes_and_exit_code,
    exec::interrupt_reaches_the_command,
    exec::ports_are_forwarded,
    copy::tree_is_the_same_after_both_directions,
    copy::job_cannot_write_outside_the_destination,
    shell::clients_attach_and_detach,
    shell::job_ends_without_its_client,
];

#[test]
fn users_enter_containers() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    run_checks(&live, &[image_needs_no_shell])
}

#[test]
fn users_enter_processes_and_survive_failures() -> anyhow::Result<()> {
    let mut live = LiveCluster::replicated(None)?;
    run_checks(&live, &[shell::interrupt_cancels_a_pending_job])?;
    shell::lost_head_and_agent_are_bridged_or_reported(&mut live)
}

/// Runs the checks at the same time.
fn run_checks(live: &LiveCluster, more: &[Check]) -> anyhow::Result<()> {
    let job = &start(live, &[], &["sleep", "1000"])?;
    let result = std::thread::scope(|scope| {
        let spawn = |check: &Check| {
            let check = *check;
            scope.spawn(move || check(live, job))
        };
        let threads: Vec<_> = CHECKS.iter().chain(more).map(spawn).collect();
        threads.into_iter().try_for_each(|it| it.join().unwrap())
    });
    live.cluster.goctl(&["cancel", job])?;
    result
}

/// Submits a job and waits until it runs.
fn start(live: &LiveCluster, args: &[&str], argv: &[&str]) -> anyhow::Result<String> {
    let program = Program::Argv(argv);
    let id = live.submit(&TestJob { args, program })?;
    live.wait_running(id)?;
    Ok(id.to_string())
}

/// The command `goctl shell` for a small job.
fn shell_command(live: &LiveCluster, more: &[&str]) -> anyhow::Result<Command> {
    let mut args = vec![
        "shell",
        "--cpu",
        "0.5",
        "--mem",
        "64M",
        "-e",
        "SHELL=/bin/sh",
    ];
    if live.is_docker() {
        args.extend(["--image", IMAGE]);
    }
    args.extend(more);
    live.cluster.goctl_command(&args)
}

fn image_needs_no_shell(live: &LiveCluster, _: &str) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    std::fs::copy("/bin/busybox", path("sleep"))?;
    let mut tar = Command::new("tar");
    let tar = tar.current_dir(&dir).args(["-cf", "root.tar", "sleep"]);
    ensure!(tar.status()?.success());
    let (entrypoint, cmd) = (r#"-c=ENTRYPOINT ["/sleep"]"#, r#"-c=CMD ["1000"]"#);
    let import = ["import", entrypoint, cmd, &path("root.tar"), WITHOUT_SHELL];
    docker(&shared_engine()?, &import)?;

    let image = ["--image", WITHOUT_SHELL];
    let job = &start(live, &image, &[])?;
    let source = format!("{job}:/sleep");
    live.cluster.goctl(&["cp", &source, &path("copy")])?;
    ensure!(std::fs::read(path("copy"))? == std::fs::read(path("sleep"))?);
    let exec = live.cluster.goctl_command(&["exec", "-it", job])?;
    for command in [exec, shell_command(live, &image)?] {
        let mut client = pty::Terminal::start(&command)?;
        client.expect("has no shell")?;
        client.expect_exit(127)?;
    }
    live.cluster.goctl(&["cancel", job]).map(drop)
}
