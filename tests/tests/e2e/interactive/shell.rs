//! `goctl shell` and `goctl attach`.

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use tests::live_cluster::LiveCluster;

use super::pty::Terminal;
use super::shell_command;

/// Waits for the id of the job of `goctl shell`.
fn submitted(client: &mut Terminal) -> anyhow::Result<String> {
    client.expect("job ")?;
    client.expect(" submitted")
}

/// Starts a long command, and waits until it is in the foreground.
fn start_sleep(client: &mut Terminal) -> anyhow::Result<()> {
    client.send("sh -c 'echo $((6*7))s; exec sleep 1000'\r")?;
    client.expect("42s").map(drop)
}

pub(super) fn clients_attach_and_detach(live: &LiveCluster, _: &str) -> anyhow::Result<()> {
    let mut first = Terminal::start(&shell_command(live, &[])?)?;
    let job = &submitted(&mut first)?;
    first.send("word=kept; echo $TERM $(stty size)\r")?;
    first.expect("vt100 40 120")?;
    start_sleep(&mut first)?;
    first.send("\x03")?;
    first.expect("^C")?;

    let attach = live.cluster.goctl_command(&["attach", job])?;
    let mut second = Terminal::start(&attach)?;
    second.send("echo is-$word\r")?;
    second.expect("is-kept")?;
    first.expect("is-kept")?;
    first.send("\x10\x11")?;
    first.expect_exit(0)?;
    first.expect(&format!(
        "600s without a client; to reattach: goctl attach {job}"
    ))?;

    second.send("PS1=$word-prompt; (exit 5)\r")?;
    second.expect("kept-prompt")?;
    second.send("\x04")?;
    second.expect_exit(5)?;

    let mut short = Terminal::start(&shell_command(live, &["--", "echo", "at once"])?)?;
    short.expect_exit(0)?;
    let count = short.output.matches("at once").count();
    ensure!(count == 1, "{}", short.output);
    Ok(())
}

pub(super) fn job_ends_without_its_client(live: &LiveCluster, _: &str) -> anyhow::Result<()> {
    let too_long = shell_command(live, &["--detach-timeout", "25h"])?.output()?;
    let error = String::from_utf8_lossy(&too_long.stderr);
    ensure!(
        error.contains("--detach-timeout: must be 1 to 86400"),
        "{error}"
    );

    let mut client = Terminal::start(&shell_command(live, &["--detach-timeout", "2s"])?)?;
    let id = submitted(&mut client)?.parse()?;
    start_sleep(&mut client)?;
    client.signal(Signal::SIGKILL)?;
    let job = live.wait_finished(id)?;
    let message = job["message"].as_str().unwrap_or_default();
    ensure!(message.contains("client"), "{job:#}");
    Ok(())
}

pub(super) fn interrupt_cancels_a_pending_job(live: &LiveCluster, job: &str) -> anyhow::Result<()> {
    let dependency = format!("afterok:{job}");
    let mut client = Terminal::start(&shell_command(live, &["-d", &dependency])?)?;
    let id = submitted(&mut client)?.parse()?;
    client.expect("is pending: ")?;
    client.signal(Signal::SIGINT)?;
    client.expect_exit(130)?;
    ensure!(live.show(id)?["state"] == "cancelled");
    Ok(())
}

pub(super) fn lost_head_and_agent_are_bridged_or_reported(
    live: &mut LiveCluster,
) -> anyhow::Result<()> {
    let count = "read line; i=0; while [ ! -e stop ]; do i=$((i+1)); echo \"<$i>\"; sleep 0.02; \
                 done; echo \"last=$i.\"; read line; exit $line";
    let mut first = Terminal::start(&shell_command(live, &["--", "sh", "-c", count])?)?;
    let job = &submitted(&mut first)?;
    first.send("\x10\x11")?;
    first.expect_exit(0)?;

    let node = live.show(job.parse()?)?["node"].clone();
    let node = node.as_str().context("no node")?;
    let (leader, mut heads) = (live.cluster.leader()?, live.cluster.heads());
    heads.sort_by_key(|head| *head == leader || head == node);
    let url = |head: &String| live.cluster.node(head).unwrap().api.clone().unwrap();
    let servers = heads.iter().map(url).collect::<Vec<_>>().join(",");
    let start = |args: &[&str]| {
        let mut command = live.cluster.goctl_command(args)?;
        Terminal::start(command.env("GOCTL_SERVER", &servers))
    };
    let mut attached = start(&["attach", job])?;
    let mut exec = start(&["exec", "-it", job, "sh", "-c", "echo ready; sleep 1000"])?;
    attached.send("\r")?;
    attached.expect("<3>")?;
    exec.expect("ready")?;

    live.cluster.kill(&heads[0])?;
    exec.expect("lost the connection to the head")?;
    exec.expect_exit(255)?;
    attached.expect("reconnected")?;
    live.cluster.stop_node(node, Signal::SIGTERM)?;
    live.cluster.restart(node)?;
    attached.expect("reconnected")?;

    live.cluster.goctl(&["exec", job, "touch", "stop"])?;
    attached.expect("last=")?;
    let last: u32 = attached.expect(".")?.parse()?;
    let numbers = attached.output.split('<').skip(1);
    let numbers = numbers.map(|rest| rest.split('>').next()?.parse().ok());
    ensure!(numbers.eq((1..=last).map(Some)), "{}", attached.output);
    attached.send("6\r")?;
    attached.expect_exit(6)
}
