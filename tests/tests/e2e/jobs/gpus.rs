//! GPUs and licenses. No test needs a GPU: they check what the engine and the job receive.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use tests::cluster::eventually;
use tests::console::words;
use tests::live_cluster::{LiveCluster, shared_engine};

use super::arrays::submit;

/// Stands in for `nvidia-smi` on a node with two GPUs.
const NVIDIA_SMI: &str =
    "#!/bin/sh\necho 'GPU-0a, Tesla T4'; echo 'GPU-1b, NVIDIA A100 80GB PCIe'\n";

#[test]
fn process_jobs_get_discovered_gpus_once_they_are_approved() -> anyhow::Result<()> {
    let mut live = LiveCluster::process()?;
    let dir = tempfile::tempdir()?;
    let program = dir.path().join("nvidia-smi");
    std::fs::write(&program, NVIDIA_SMI)?;
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755))?;
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH")?);
    live.cluster.kill("worker-1")?;
    live.cluster.restart_with("worker-1", &[("PATH", &path)])?;
    let goctl = |line: &str| live.cluster.goctl(&words(line));
    eventually("the node offers GPUs", || {
        Ok(goctl("nodes worker-1")?.contains("2 gpu; to").then_some(()))
    })?;
    goctl("admin policy set --license matlab:2")?;
    let script = "echo \"$GO_GPUS [$CUDA_VISIBLE_DEVICES]\"; [ $GO_GPUS = 0 ] || sleep 600";
    let first = submit(
        &live,
        &["--gpus", "1:A100", "--license", "matlab:2"],
        script,
    )?;
    ensure!(live.show(first)?["reason_code"] == "Unsatisfiable");
    goctl("admin node undrain worker-1")?;
    eventually("the job has the A100", || {
        Ok((live.logs(first, &[])? == b"1 [GPU-1b]\n").then_some(()))
    })?;
    let second = submit(
        &live,
        &["-e", "CUDA_VISIBLE_DEVICES=0", "--license", "matlab"],
        script,
    )?;
    ensure!(live.show(second)?["reason_code"] == "Licenses");
    for (line, expected) in [
        (format!("show {first}"), "1:a100, devices GPU-1b"),
        (format!("show {first}"), "matlab:2"),
        (
            "nodes worker-1".into(),
            "GPU-1b nvidia-a100-80gb-pcie, allocated",
        ),
        ("nodes".into(), " 1/2 "),
    ] {
        let text = goctl(&line)?;
        ensure!(text.contains(expected), "{text}");
    }
    goctl(&format!("cancel {first}"))?;
    live.wait_finished(second)?;
    ensure!(live.logs(second, &[])? == b"0 []\n");
    let report = goctl("usage report")?;
    ensure!(report.contains("GPU-HOURS"), "{report}");
    Ok(())
}

/// A partitioned card, one without instances, one with error correction, and unified memory.
const MIXED_CARDS: &str = r#"#!/bin/sh
each() { i=0; for value; do echo "$i, GPU-$i, $value"; i=$((i + 1)); done; }
case $1 in
*=uuid,name) each A100 A30 L40S GB10 | cut -d, -f2- ;;
*,index) each 0 1 2 3 ;;
*,memory.total) each 81920 24576 46068 '[N/A]' ;;
*,mig.mode.current) each Enabled Enabled '[N/A]' '[N/A]' ;;
-L) echo 'GPU 0: A100 (UUID: GPU-0)
  MIG 1c.4g.40gb  Device  0: (UUID: MIG-a)
  MIG 2g.20gb     Device  1: (UUID: MIG-b)
GPU 1: A30 (UUID: GPU-1)' ;;
esac
"#;

#[test]
fn jobs_get_instances_and_cards_by_their_sizes() -> anyhow::Result<()> {
    let (mut live, dir) = (LiveCluster::process()?, tempfile::tempdir()?);
    let program = dir.path().join("nvidia-smi");
    std::fs::write(&program, MIXED_CARDS)?;
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755))?;
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH")?);
    live.cluster.kill("worker-1")?;
    live.cluster.restart_with(
        "worker-1",
        &[("PATH", &path), ("GODOCKER_RUNTIME__GPUS", "indices")],
    )?;
    let goctl = |line: &str| live.cluster.goctl(&words(line));
    eventually("the node offers GPUs", || {
        Ok(goctl("nodes worker-1")?.contains(" gpu; to").then_some(()))
    })?;
    goctl("admin node undrain worker-1")?;
    for (request, expected) in [
        ("4", "MIG-a,MIG-b,2,3"),
        ("1 --gpu-mem 20G", "MIG-b"),
        ("1:2g.20gb", "MIG-b"),
        ("1 --gpu-mem 48G", "2"),
        ("1:gb10 --gpu-mem 1G", "3"),
    ] {
        let devices = goctl(&format!(
            "run -q --gpus {request} -- printenv CUDA_VISIBLE_DEVICES"
        ))?;
        ensure!(
            devices.trim() == expected,
            "wrong devices for {request}: {devices}"
        );
    }
    Ok(())
}

/// An engine without the NVIDIA toolkit creates the container, and fails to start it.
#[test]
fn engine_receives_a_device_request_for_configured_gpus() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    let settings = [
        ("GODOCKER_RUNTIME__GPUS", "0:t4,7:a100"),
        // Otherwise the node would withhold them.
        ("GODOCKER_RUNTIME__GPU_BUSY_MIB", "0"),
    ];
    let live = LiveCluster::with(&engine, 1, &settings)?;
    let all = ["-e", "NVIDIA_VISIBLE_DEVICES=all"];
    let without = submit(&live, &all, "echo $NVIDIA_VISIBLE_DEVICES")?;
    live.wait_finished(without)?;
    ensure!(live.logs(without, &[])? == b"void\n");
    let id = submit(&live, &[all[0], all[1], "--gpus", "1:a100"], "sleep 600")?;
    let container = eventually("the container exists", || inspect(&engine, &live, id))?;
    let request = &container["HostConfig"]["DeviceRequests"][0];
    let actual = json!([
        request["Driver"],
        request["DeviceIDs"],
        request["Capabilities"]
    ]);
    ensure!(actual == json!(["nvidia", ["7"], [["gpu"]]]), "{request}");
    let env = container["Config"]["Env"].to_string();
    ensure!(
        env.contains("NVIDIA_VISIBLE_DEVICES=7") && !env.contains("=all"),
        "{env}"
    );
    live.cluster.goctl(&["cancel", &id.to_string()])?;
    live.wait_finished(id).map(|_| ())
}

/// A container of the job, as the engine describes it.
fn inspect(engine: &str, live: &LiveCluster, job: u64) -> anyhow::Result<Option<Value>> {
    let list = format!("docker inspect $(docker ps -aq --filter 'name=-{job}-0-')");
    let mut shell = Command::new("sh");
    let output = shell
        .args(["-c", &list])
        .env("DOCKER_HOST", engine)
        .output()?;
    let containers: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let is_ours = |container: &Value| {
        let dir = container["Config"]["Labels"]["godocker.directory"].as_str();
        dir.is_some_and(|dir| std::path::Path::new(dir).starts_with(live.cluster.path()))
    };
    Ok(containers.into_iter().find(is_ours))
}
