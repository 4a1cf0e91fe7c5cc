//! Jobs read their secrets. That secrets do not leak elsewhere is checked by `secret_leaks.rs`.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, ensure};
use sha2::{Digest, Sha256};
use tests::live_cluster::{LiveCluster, Program, TestJob};

/// Examines the secret from inside the job, without printing it.
const INSPECT: &str = r#"
sha256sum </run/secrets/db | cut -d' ' -f1
stat -c '%a %u' /run/secrets/db
stat -c '%a %u' /run/secrets/other
ls /run/secrets
grep ' /run/secrets tmpfs ' /proc/self/mounts | cut -d' ' -f4 | tr ',' '\n' | grep '^no\|^r' | sort
touch /run/secrets/new 2>/dev/null && echo writable
v=$(cat /run/secrets/db)
env | grep -c -F "$v"
tr '\0' '\n' </proc/1/environ 2>/dev/null | grep -c -F "$v"
"#;

/// Returns a unique random value that starts with `what`.
pub(crate) fn canary(what: &str) -> String {
    let name = tempfile::Builder::new()
        .rand_bytes(24)
        .prefix(what)
        .tempdir();
    let path = name.map(|dir| dir.path().to_path_buf()).unwrap();
    let word = path.file_name().unwrap().to_str().unwrap();
    word.to_owned()
}

/// Stores a secret with `goctl secret set`.
pub(crate) fn set_secret(live: &LiveCluster, args: &[&str], value: &str) -> anyhow::Result<()> {
    let args: Vec<&str> = ["secret", "set"].iter().chain(args).copied().collect();
    let output = run_with_input(live.cluster.goctl_command(&args)?, value)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "goctl {args:?}: {stderr}");
    ensure!(!String::from_utf8_lossy(&output.stdout).contains(value));
    Ok(())
}

fn run_with_input(mut command: Command, input: &str) -> anyhow::Result<Output> {
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let mut stdin = child.stdin.take().context("the command has no stdin")?;
    stdin.write_all(input.as_bytes())?;
    drop(stdin);
    Ok(child.wait_with_output()?)
}

pub(super) fn check_secret_mount(live: &LiveCluster) -> anyhow::Result<()> {
    let value = canary("db-");
    set_secret(live, &["db"], &value)?;
    set_secret(live, &["token"], "another")?;
    let id = live.submit(&TestJob {
        args: &["--secret", "db", "--secret", "token=other"],
        program: Program::Script(INSPECT),
    })?;
    let job = live.wait_finished(id)?;
    let hash = Sha256::digest(value.as_bytes());
    let hash: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    let expected =
        format!("{hash}\n400 65534\n400 65534\ndb\nother\nnodev\nnoexec\nnosuid\nro\n0\n0\n");
    let found = String::from_utf8(live.logs(id, &[])?)?;
    let found: Vec<&str> = found
        .lines()
        .filter(|line| !line.starts_with("nr_") && *line != "noswap" && *line != "relatime")
        .collect();
    ensure!(
        found == expected.lines().collect::<Vec<_>>(),
        "{found:#?}\n{job:#}"
    );

    let listed = live.cluster.goctl(&["secret", "ls", "-o", "json"])?;
    ensure!(
        listed.contains("\"db\"") && !listed.contains(&value),
        "{listed}"
    );
    Ok(())
}

#[test]
fn docker_job_reads_its_secret_from_tmpfs() -> anyhow::Result<()> {
    check_secret_mount(&LiveCluster::docker()?)
}

#[test]
fn process_job_reads_its_secret_from_tmpfs() -> anyhow::Result<()> {
    check_secret_mount(&LiveCluster::process()?)
}

/// A new value applies to attempts that start later. Removing the secret fails jobs that need it.
#[test]
fn secret_can_be_replaced_and_removed() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let program = Program::Script("sha256sum </run/secrets/db; wc -c </run/secrets/db");
    let case = TestJob {
        args: &["--secret", "db"],
        program,
    };
    let rejected = live
        .cluster
        .goctl_output(&["submit", "--secret", "db", "--", "true"])?;
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    ensure!(
        !rejected.status.success() && stderr.contains("secret db does not exist"),
        "{stderr}"
    );
    set_secret(&live, &["db"], "first")?;
    let first = live.submit(&case)?;
    live.wait_finished(first)?;
    set_secret(&live, &["db"], "the second")?;
    let second = live.submit(&case)?;
    live.wait_finished(second)?;
    ensure!(live.logs(first, &[])?.ends_with(b"\n5\n"));
    ensure!(live.logs(second, &[])?.ends_with(b"\n10\n"));

    // The job stays pending while the node is drained, and its secret is removed meanwhile.
    let node = live
        .cluster
        .ready_nodes()?
        .pop()
        .context("no node is ready")?;
    live.cluster
        .goctl(&["admin", "node", "drain", &node, "--reason", "test"])?;
    let third = live.submit(&case)?;
    live.cluster.goctl(&["secret", "rm", "db"])?;
    live.cluster.goctl(&["admin", "node", "undrain", &node])?;
    let job = live.wait_finished(third)?;
    ensure!(job["state"] == "start_failed", "{job:#}");
    let message = job["message"].as_str().unwrap_or_default();
    ensure!(message.contains("secret db not found"), "{job:#}");
    Ok(())
}
