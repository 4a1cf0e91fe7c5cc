//! `goctl exec` and `goctl port-forward`.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::ensure;
use nix::sys::signal::Signal;
use tests::cluster::eventually;
use tests::live_cluster::LiveCluster;

use super::pty::Terminal;

/// All byte values, more than fit into the buffers between client and job.
pub(super) fn sample() -> Vec<u8> {
    let bytes = (0..3_000_017_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13).to_le_bytes());
    bytes.map(|bytes| bytes[0]).collect()
}

fn goctl(live: &LiveCluster, args: &[&str]) -> anyhow::Result<Terminal> {
    Terminal::start(&live.cluster.goctl_command(args)?)
}

pub(super) fn terminal_has_its_size_from_the_start(
    live: &LiveCluster,
    job: &str,
) -> anyhow::Result<()> {
    for _ in 0..20 {
        let mut client = goctl(live, &["exec", "-it", job, "--", "stty", "size"])?;
        client.expect_exit(0)?;
        ensure!(client.output == "40 120\r\n", "{:?}", client.output);
    }
    let script = "trap 'stty size' WINCH; echo $TERM; while :; do sleep 0.1; done";
    let mut client = goctl(live, &["exec", "-it", job, "sh", "-c", script])?;
    client.expect("vt100")?;
    for (rows, columns) in [("50", "132"), ("10", "30")] {
        client.resize(rows, columns)?;
        client.expect(&format!("{rows} {columns}"))?;
    }
    client.signal(Signal::SIGTERM)?;
    client.expect_exit(143)
}

pub(super) fn pipe_keeps_bytes_and_exit_code(live: &LiveCluster, job: &str) -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, sample())?;
    let run = |script| {
        let args = ["exec", "-e", "WORD=error", job, "--", "sh", "-c", script];
        let mut command = live.cluster.goctl_command(&args)?;
        anyhow::Ok(command.stdin(file.reopen()?).output()?)
    };
    let output = run("cat; echo $WORD >&2; exit 7")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(stderr == "error\n", "{stderr}");
    ensure!(output.status.code() == Some(7) && output.stdout == sample());
    for (script, code) in [("exit 3", 3), ("kill -9 $$", 137)] {
        let output = run(script)?;
        ensure!(output.status.code() == Some(code), "{script}: {output:?}");
    }
    let missing = live.cluster.goctl_output(&["exec", job, "absent"])?;
    ensure!(missing.status.code() == Some(127), "{missing:?}");
    Ok(())
}

pub(super) fn interrupt_reaches_the_command(live: &LiveCluster, job: &str) -> anyhow::Result<()> {
    let script = "trap 'exit 9' INT; echo ready; while :; do sleep 0.1; done";
    let mut on_terminal = goctl(live, &["exec", "-t", job, "sh", "-c", script])?;
    let mut on_pipes = goctl(live, &["exec", job, "sh", "-c", script])?;
    on_terminal.expect("ready")?;
    on_terminal.send("\x03")?;
    on_terminal.expect_exit(9)?;
    on_pipes.expect("ready")?;
    on_pipes.signal(Signal::SIGINT)?;
    on_pipes.expect_exit(9)
}

pub(super) fn ports_are_forwarded(live: &LiveCluster, _: &str) -> anyhow::Result<()> {
    let script = "seq 100000 >page; exec busybox httpd -f -p 127.0.0.1:18016";
    let job = &super::start(live, &[], &["sh", "-c", script])?;
    let mut client = goctl(live, &["port-forward", job, ":18016", ":18017"])?;
    let mut port = |remote| {
        let before = client.expect(remote)?;
        anyhow::Ok(before.rsplit(':').next().unwrap_or_default().to_owned())
    };
    let open = port(" -> 18016")?;
    let closed = port(" -> 18017")?;
    let get = |port: &str| {
        let mut connection = TcpStream::connect(format!("127.0.0.1:{port}"))?;
        connection.write_all(b"GET /page HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        connection.read_to_string(&mut response)?;
        anyhow::Ok(response)
    };
    let response = eventually("the server listens", || Ok(get(&open).ok()))?;
    let page: String = (1..=100_000).map(|line| format!("{line}\n")).collect();
    ensure!(response.ends_with(&page), "{} bytes", response.len());
    ensure!(get(&closed).is_err());
    client.expect("warning: port 18017")?;
    live.cluster.goctl(&["cancel", "--signal", "KILL", job])?;
    client.expect("was cancelled")?;
    client.expect_exit(1)
}
