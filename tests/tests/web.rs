//! Runs the browser tests in `tests/web`.

use std::process::Command;

#[test]
fn pages_work_in_chromium() -> anyhow::Result<()> {
    let status = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/web/run.sh")).status()?;
    anyhow::ensure!(status.success(), "browser tests failed: see their output");
    Ok(())
}
