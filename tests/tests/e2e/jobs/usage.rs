//! Live and stored usage, `top`, and idle jobs. A script stands in for `nvidia-smi`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Instant;

use anyhow::{Context, ensure};
use api_types::jobs::top::Top;
use api_types::jobs::usage_series::UsagePoint;
use nix::pty::{Winsize, openpty};
use nix::sys::termios::{LocalFlags, tcgetattr};
use tests::cluster::eventually;
use tests::console::words;
use tests::live_cluster::LiveCluster;

use super::arrays::submit;
use crate::fixture::wait_state;

/// A node with a busy and an idle GPU. Logs each query for their usage.
const NVIDIA_SMI: &str = r#"#!/bin/sh
case $1 in
*utilization*) echo >> "$0.log"; echo '0, GPU-0a, 80, 2048'; echo '1, GPU-1b, 0, 1' ;;
*) echo 'GPU-0a, T4'; echo 'GPU-1b, A100' ;;
esac
"#;

/// Holds 3 MB, and uses all the CPU time that it gets.
const BUSY: &str = "x=$(head -c 3000000 /dev/zero | tr '\\0' x); while :; do :; done";
/// Tries to connect to the engine's bridge, which is on this host.
const SEND: &str = "ip=$(hostname -i); while :; do nc -w 1 ${ip%.*}.1 9; sleep 0.05; done";

fn goctl(live: &LiveCluster, line: &str) -> anyhow::Result<String> {
    live.cluster.goctl(&words(line))
}

fn series(live: &LiveCluster, id: u64) -> anyhow::Result<Vec<UsagePoint>> {
    let json = live.cluster.goctl_json(&["usage", &id.to_string()])?;
    Ok(serde_json::from_value(json)?)
}

fn wait_point(live: &LiveCluster, id: u64, test: fn(&UsagePoint) -> bool) -> anyhow::Result<()> {
    eventually("the series has the expected point", || {
        let points = series(live, id)?;
        ensure!(points.iter().any(test), "{points:?}");
        Ok(Some(()))
    })
}

/// Follows a busy job across a restart of its agent, and to its end.
fn check_series(live: &mut LiveCluster, id: u64, env: &[(&str, &str)]) -> anyhow::Result<()> {
    let line = format!("usage --live -o jsonl {id}");
    let mut command = live.cluster.goctl_command(&words(&line))?;
    let mut follower = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(follower.stdout.take().context("no pipe")?).lines();
    let mut next = || -> anyhow::Result<UsagePoint> {
        let line = lines.next().context("the stream has ended")??;
        Ok(serde_json::from_str(&line)?)
    };
    ensure!(next()?.offset_seconds < next()?.offset_seconds);
    wait_point(live, id, |it| it.cpu > 0.05 && it.memory_bytes > 3_000_000)?;
    eventually("the series is stored", || {
        let files = goctl(live, &format!("files ls {id}"))?;
        Ok(files.contains("usage.json").then_some(()))
    })?;
    let before = series(live, id)?;
    live.cluster.kill("worker-1")?;
    live.cluster.restart_with("worker-1", env)?;
    let latest = before.last().context("no points")?.offset_seconds;
    while next()?.offset_seconds < latest + 2.0 {}

    goctl(live, &format!("cancel --grace 0s {id}"))?;
    let job = live.wait_finished(id)?;
    ensure!(follower.wait()?.success());
    let after = series(live, id)?;
    ensure!(after[0] == before[0], "{before:?} {after:?}");
    let seconds: f64 = after.iter().map(|it| it.cpu * it.interval_seconds).sum();
    let total = job["usage"]["cpu_seconds"].as_f64().context("no usage")?;
    ensure!((seconds - total).abs() < 0.1, "{total} {after:?}");
    let chart = goctl(live, &format!("usage {id}"))?;
    ensure!(chart.contains('█') && chart.contains("memory "), "{chart}");
    let csv = goctl(live, &format!("usage -o csv {id}"))?;
    ensure!(csv.starts_with("offset_seconds,") && csv.lines().count() == after.len() + 1);
    Ok(())
}

/// Waits until `idle` is reported, and lets the policy end it. `busy` must be left alone.
fn check_idle(live: &LiveCluster, idle: u64, busy: u64) -> anyhow::Result<()> {
    eventually("the job is idle", || {
        let text = goctl(live, &format!("show {idle}"))?;
        Ok(text.contains("has not used its").then_some(()))
    })?;
    let top: Top = serde_json::from_value(live.cluster.goctl_json(&["top", "--sort", "id"])?)?;
    let flags = (top.tasks.iter()).filter(|it| [idle, busy].contains(&it.id));
    let flags: Vec<_> = flags.map(|it| (it.id, it.idle)).collect();
    ensure!(flags == [(busy, false), (idle, true)], "{top:?}");
    goctl(live, "admin policy set --idle-timeout 3s")?;
    let job = wait_state(&live.cluster, idle, "cancelled")?;
    let message = job["message"].as_str().unwrap_or_default();
    ensure!(message.contains("were idle for 3 s"), "{job:#}");
    let events = goctl(live, &format!("events --job {idle}"))?;
    ensure!(events.matches("job.idle").count() == 1, "{events}");
    goctl(live, "admin policy set --idle-timeout 0").map(drop)
}

/// Runs `top` on a terminal, switches to the queues, and quits.
fn check_screen(live: &LiveCluster) -> anyhow::Result<()> {
    let size = Winsize {
        ws_row: 24,
        ws_col: 120,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    let pty = openpty(&size, None)?;
    let mut command = live.cluster.goctl_command(&["top"])?;
    command.env("TERM", "xterm").stdin(pty.slave.try_clone()?);
    let mut top = command.stdout(pty.slave.try_clone()?).spawn()?;
    let mut keys = File::from(pty.master);
    let (mut output, (sender, receiver)) = (keys.try_clone()?, mpsc::channel());
    std::thread::spawn(move || {
        let mut buffer = [0; 4_096];
        while let Ok(count @ 1..) = output.read(&mut buffer) {
            let _ = sender.send(String::from_utf8_lossy(&buffer[..count]).into_owned());
        }
    });
    let mut text = String::new();
    // The last is the end of the alternate screen.
    for (key, expected) in [("", "worker-1"), ("\t\t", "default"), ("q", "\x1b[?1049l")] {
        keys.write_all(key.as_bytes())?;
        eventually(expected, || {
            text.extend(receiver.try_iter());
            ensure!(text.contains(expected), "{text:?}");
            Ok(Some(()))
        })?;
    }
    ensure!(top.wait()?.success());
    ensure!(
        tcgetattr(&pty.slave)?
            .local_flags
            .contains(LocalFlags::ECHO)
    );
    Ok(())
}

#[test]
fn usage_of_processes_and_their_gpus_is_recorded() -> anyhow::Result<()> {
    let mut live = LiveCluster::process()?;
    let dir = tempfile::tempdir()?;
    let program = dir.path().join("nvidia-smi");
    fs::write(&program, NVIDIA_SMI)?;
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755))?;
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH")?);
    let env = [("PATH", path.as_str())];
    live.cluster.kill("worker-1")?;
    live.cluster.restart_with("worker-1", &env)?;
    eventually("the node offers GPUs", || {
        Ok((goctl(&live, "nodes worker-1")?.contains("2 gpu; to")).then_some(()))
    })?;
    goctl(&live, "admin node undrain worker-1")?;
    goctl(&live, "admin policy set --idle-warning 2s")?;
    let started = Instant::now();
    let busy = submit(&live, &words("--cpu 0.3 --mem 128M"), BUSY)?;
    let busy_gpu = submit(&live, &words("--gpus 1:t4"), "sleep 600")?;
    let idle_gpu = submit(&live, &words("--gpus 1:a100"), "sleep 600")?;
    wait_point(&live, busy_gpu, |it| {
        (it.gpu_peak_percent, it.gpu_memory_bytes) == (Some(80), Some(2 << 30))
    })?;
    check_screen(&live)?;
    let text = goctl(&live, "top")?;
    ensure!(text.contains(" 80% ") && text.contains("2/2 gpu"), "{text}");
    check_idle(&live, idle_gpu, busy_gpu)?;
    let queries = fs::read(dir.path().join("nvidia-smi.log"))?.len() as f64;
    ensure!(
        // The start of the agent and of each job ask once more.
        queries <= 5.0 + started.elapsed().as_secs_f64() / 0.9,
        "{queries}"
    );
    check_series(&mut live, busy, &env)
}

#[test]
fn usage_of_containers_and_their_network_is_recorded() -> anyhow::Result<()> {
    let mut live = LiveCluster::docker()?;
    goctl(
        &live,
        "admin policy set --idle-warning 2s --bridge-everyone",
    )?;
    let busy = submit(&live, &words("--cpu 0.3 --mem 128M"), BUSY)?;
    let idle = submit(&live, &[], "sleep 600")?;
    let sender = submit(&live, &words("--network bridge"), SEND)?;
    wait_point(&live, sender, |it| it.network_sent_bytes > Some(400))?;
    ensure!((series(&live, busy)?.iter()).all(|it| it.network_sent_bytes.is_none()));
    goctl(&live, &format!("cancel --grace 0s {sender}"))?;
    check_idle(&live, idle, busy)?;
    check_series(&mut live, busy, &[])
}
