//! Jobs on a node with the example runtime plugin, `docs/examples/podman.py`. One cluster runs the
//! checks of the other runtimes, and those of the plugin's own.

use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::cluster::{binary, eventually};
use tests::live_cluster::{IMAGE, LiveCluster};
use tests::podman::Podman;

use super::arrays::submit;
use super::{control, docker, exit_codes, output, ports_and_disk, secrets, steps};

/// Prints the job's identity, privileges and limits.
const PROFILE: &str = r#"
echo $(whoami) $(id -u) $PWD $(cat /proc/1/comm) $(ls /sys/class/net)
echo $(awk '/^(CapBnd|CapEff|NoNewPrivs|Seccomp):/ { print $2 }' /proc/self/status)
unshare -U true 2>/dev/null || echo no namespaces
cd /sys/fs/cgroup
echo $(cat memory.max pids.max memory/memory.limit_in_bytes pids/pids.max 2>/dev/null)
cat cpu.max cpu/cpu.cfs_quota_us 2>/dev/null | cut -d ' ' -f 1
"#;

type Check<'a> = &'a (dyn Fn(&LiveCluster) -> anyhow::Result<()> + Sync);

fn goctl(live: &LiveCluster, line: &str) -> anyhow::Result<String> {
    live.cluster.goctl(&line.split(' ').collect::<Vec<_>>())
}

/// The output of a job that must succeed.
fn run(live: &LiveCluster, args: &[&str], script: &str) -> anyhow::Result<(Value, String)> {
    let id = submit(live, args, script)?;
    let job = live.wait_finished(id)?;
    let stderr = String::from_utf8(live.logs(id, &["--stderr"])?)?;
    ensure!(job["state"] == "succeeded", "{stderr}\n{job:#}");
    Ok((job, String::from_utf8(live.logs(id, &[])?)?))
}

fn check_profile(live: &LiveCluster) -> anyhow::Result<()> {
    let (job, found) = run(live, &[], PROFILE)?;
    let expected = "nobody 65534 /mnt/go-docker goshim lo\n\
        0000000000000000 0000000000000000 1 2\nno namespaces\n67108864 4096\n20000\n";
    ensure!(found == expected, "{found}");
    ensure!(job["usage"]["cpu_seconds"].as_f64() > Some(0.0), "{job:#}");
    let digest = job["attempts"][0]["image_digest"].as_str();
    ensure!(
        digest.is_some_and(|it| it.starts_with("sha256:")),
        "{job:#}"
    );
    Ok(())
}

fn check_root_and_writable_layer(live: &LiveCluster) -> anyhow::Result<()> {
    let script = "id -u; grep CapEff /proc/self/status; fallocate -l 20M /big; sleep 600";
    let id = submit(live, &["--root", "--disk-limit", "10M"], script)?;
    let job = live.wait_finished(id)?;
    ensure!(job["state"] == "disk_limit_exceeded", "{job:#}");
    let found = String::from_utf8(live.logs(id, &[])?)?;
    ensure!(found == "0\nCapEff:\t00000000000004fb\n", "{found}");
    Ok(())
}

fn check_killed_shim(live: &LiveCluster, podman: &Podman) -> anyhow::Result<()> {
    let id = submit(live, &[], "echo ready; sleep 600")?;
    exit_codes::wait_ready(live, id)?;
    let job = live.show(id)?;
    let name = job["attempts"][0]["container"].as_str();
    // As the kernel does if the job has lowered the shim's limit of CPU time.
    podman.run(&["kill", name.context("no name")?])?;
    let job = live.wait_finished(id)?;
    ensure!(job["state"] == "failed", "{job:#}");
    Ok(())
}

/// Also with an image that has a link in place of a mount point.
fn check_volumes(live: &LiveCluster, podman: &Podman) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (volume, root) = (dir.path().join("volume"), dir.path().join("root"));
    std::fs::create_dir(&volume)?;
    std::os::unix::fs::chown(&volume, Some(65_534), None)?;
    std::fs::set_permissions(dir.path(), std::fs::metadata(&volume)?.permissions())?;
    for rest in ["rw --mount /data/rw --rw", "ro --mount /data/ro"] {
        let path = volume.display();
        goctl(live, &format!("admin volume set {rest} --path {path}"))?;
    }
    let args = ["--volume", "rw", "--volume", "ro"];
    let script = "echo data >/data/rw/file; cat /data/ro/file; touch /data/ro/x || echo denied";
    let (_, found) = run(live, &args, script)?;
    ensure!(found == "data\ndenied\n", "{found}");

    std::fs::create_dir(&root)?;
    std::os::unix::fs::symlink("/data/rw", root.join("run"))?;
    let archive = format!("{}.tar", root.display());
    let mut tar = Command::new("tar");
    tar.args(["-cf", &archive, "."]).current_dir(&root);
    ensure!(tar.status()?.success());
    podman.run(&["import", &archive, "docker.io/godocker/link:1"])?;
    let args = ["--volume", "rw", "--image", "godocker/link:1"];
    let job = live.wait_finished(submit(live, &args, "true")?)?;
    let message = job["message"].as_str().unwrap_or_default();
    ensure!(job["state"] == "start_failed", "{job:#}");
    ensure!(message.contains("/run is a link"), "{message}");
    Ok(())
}

/// Also runs sessions.
fn check_jobs_cannot_reach_each_other(live: &LiveCluster, podman: &Podman) -> anyhow::Result<()> {
    let args = ["--network", "bridge"];
    let server = submit(live, &args, "while :; do echo secret | nc -l -p 8080; done")?;
    live.wait_running(server)?;
    let job = live.show(server)?;
    let name = job["attempts"][0]["container"]
        .as_str()
        .context("no name")?;
    let format = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let address = podman.run(&["inspect", format, name])?;
    let connect = format!("nc -w 1 {} 8080 </dev/null || echo failed", address.trim());
    let server = server.to_string();
    eventually("the job reaches itself", || {
        let exec = ["exec", &server, "--", "sh", "-c", &connect];
        Ok((live.cluster.goctl(&exec)? == "secret\n").then_some(()))
    })?;
    let (_, found) = run(live, &args, &connect)?;
    ensure!(found == "failed\n", "{found}");
    live.cluster.goctl(&["cancel", &server]).map(drop)
}

fn check_preflight(podman: &Podman) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut check = Command::new(binary("goagent")?);
    check.env("GODOCKER_RUNTIME__KIND", podman.runtime());
    check.env("GODOCKER_NODE__DATA_DIR", dir.path());
    let report = String::from_utf8(check.arg("check").output()?.stdout)?;
    for expected in ["√ plugin", "podman version", "√ container"] {
        ensure!(report.contains(expected), "{report}");
    }
    Ok(())
}

fn wait_for_node(live: &LiveCluster, status: &str, reason: &str) -> anyhow::Result<()> {
    eventually(&format!("the node is {status}"), || {
        let node = live.cluster.goctl_json(&["nodes", "worker-1"])?;
        let found = node["status_reason"].as_str().unwrap_or_default();
        ensure!(
            node["status"] == status && found.contains(reason),
            "{node:#}"
        );
        Ok(Some(()))
    })
}

fn check_broken_plugin(live: &mut LiveCluster, podman: &Podman) -> anyhow::Result<()> {
    let script = "trap 'exit 7' TERM; echo ready; while :; do sleep 0.1; done";
    let running = submit(live, &["--grace", "1m"], script)?;
    exit_codes::wait_ready(live, running)?;
    podman.wrap_plugin("echo out of order >&2; exit 1")?;
    live.cluster.kill("worker-1")?;
    live.cluster.restart("worker-1")?;
    goctl(live, &format!("cancel {running}"))?;
    let job = live.wait_finished(running)?;
    ensure!(job["exit_code"] == 7, "{job:#}");
    wait_for_node(live, "not_ready", "out of order")?;
    let pending = submit(live, &[], "true")?;
    podman.wrap_plugin("")?;
    let job = live.wait_finished(pending)?;
    ensure!(job["state"] == "succeeded", "{job:#}");
    eventually("all containers are removed", || {
        let containers = podman.run(&["ps", "--all", "--format={{.Names}}"])?;
        ensure!(containers.is_empty(), "{containers}");
        Ok(Some(()))
    })
}

fn check_without_digests(live: &mut LiveCluster, podman: &Podman) -> anyhow::Result<()> {
    podman.wrap_plugin(r#"sed 's/"digest": [^,]*,//' "$example" >"$0.py"; example=$0.py"#)?;
    let (job, _) = run(live, &[], "true")?;
    let shown = goctl(live, &format!("show {}", job["id"]))?;
    ensure!(shown.contains("its node reports none"), "{shown}");
    live.cluster.kill("worker-1")?;
    live.cluster
        .restart_with("worker-1", &[("GODOCKER_RUNTIME__REQUIRE_DIGESTS", "true")])?;
    let job = live.wait_finished(submit(live, &[], "true")?)?;
    ensure!(
        job.to_string().contains("cannot tell its builds apart"),
        "{job:#}"
    );
    Ok(())
}

#[test]
fn podman_plugin_runs_jobs_like_docker() -> anyhow::Result<()> {
    let podman = Podman::isolated()?;
    check_preflight(&podman)?;
    let mut live = LiveCluster::plugin(podman.runtime())?;
    goctl(&live, "admin policy set --bridge-everyone --root-everyone")?;
    let checks: [Check<'_>; 11] = [
        &exit_codes::check_all,
        &output::check_outputs,
        &docker::check_missing_images,
        &secrets::check_secret_mount,
        &ports_and_disk::check_published_port,
        &steps::check_plugin,
        &check_profile,
        &check_root_and_writable_layer,
        &|live| check_killed_shim(live, &podman),
        &|live| check_volumes(live, &podman),
        &|live| check_jobs_cannot_reach_each_other(live, &podman),
    ];
    std::thread::scope(|scope| {
        let live = &live;
        let threads = checks.map(|check| scope.spawn(move || check(live)));
        threads.into_iter().try_for_each(|it| it.join().unwrap())
    })?;
    // The next check restarts the agent, which must then remove this container.
    let shims = live.cluster.node("worker-1")?.data_dir.join("shims");
    let label = format!("--label=godocker.directory={}", shims.display());
    podman.run(&["create", "--name=gd-stale", &label, IMAGE])?;
    control::suspended_task_stands_still(&mut live)?;
    check_broken_plugin(&mut live, &podman)?;
    check_without_digests(&mut live, &podman)
}
