//! Job output arrives completely, whatever its content and length.

use anyhow::ensure;
use tests::live_cluster::{LiveCluster, Program, TestJob};

/// Lines of a large output: 10 MB, many flow control windows.
const LINES: usize = 10_000;
/// Scripts with their expected standard output and standard error.
const OUTPUTS: [(&str, &[u8], &[u8]); 2] = [
    ("echo out; echo err >&2", b"out\n", b"err\n"),
    (r"printf '\000\001\377\r\n'", b"\x00\x01\xff\r\n", b""),
];

pub(super) fn check_outputs(live: &LiveCluster) -> anyhow::Result<()> {
    for (script, stdout, stderr) in OUTPUTS {
        let id = live.submit(&TestJob {
            args: &[],
            program: Program::Script(script),
        })?;
        live.wait_finished(id)?;
        let output = live.logs(id, &[])?;
        ensure!(
            output == stdout,
            "{script}: {:?}",
            String::from_utf8_lossy(&output)
        );
        let output = live.logs(id, &["--err"])?;
        ensure!(
            output == stderr,
            "{script}: {:?}",
            String::from_utf8_lossy(&output)
        );
    }
    Ok(())
}

/// Follows the output while it is written. It must be complete and end with the job.
fn check_follow(live: &LiveCluster) -> anyhow::Result<()> {
    let script = "i=0; while [ $i -lt 50 ]; do echo line $i; i=$((i+1)); sleep 0.02; done";
    let id = live.submit(&TestJob {
        args: &[],
        program: Program::Script(script),
    })?;
    let output = live.logs(id, &["-f"])?;
    let expected: String = (0..50).map(|i| format!("line {i}\n")).collect();
    ensure!(
        output == expected.as_bytes(),
        "{}",
        String::from_utf8_lossy(&output)
    );
    ensure!(live.wait_finished(id)?["state"] == "succeeded");
    Ok(())
}

/// Writes many megabytes of long, numbered lines.
fn check_large_output(live: &LiveCluster) -> anyhow::Result<()> {
    let script = format!(
        "awk 'BEGIN {{ s = sprintf(\"%1000s\", \"\"); gsub(/ /, \"x\", s); \
         for (i = 0; i < {LINES}; i++) printf \"%08d%s\\n\", i, s }}'"
    );
    let id = live.submit(&TestJob {
        args: &["--mem", "128M"],
        program: Program::Script(&script),
    })?;
    let job = live.wait_finished(id)?;
    ensure!(job["state"] == "succeeded", "{job:#}");
    let output = live.logs(id, &[])?;
    let mut count = 0;
    for (number, line) in output.split_inclusive(|byte| *byte == b'\n').enumerate() {
        let expected = format!("{number:08}{}\n", "x".repeat(1000));
        ensure!(
            line == expected.as_bytes(),
            "line {number}: {}",
            String::from_utf8_lossy(line)
        );
        count += 1;
    }
    ensure!(count == LINES, "{count} lines");
    Ok(())
}

#[test]
fn docker_output_is_complete() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    check_outputs(&live)?;
    check_follow(&live)?;
    check_large_output(&live)
}

#[test]
fn process_output_is_complete() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    check_outputs(&live)?;
    check_follow(&live)?;
    check_large_output(&live)
}
