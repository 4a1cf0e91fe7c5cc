//! The engine crashes while containers run and exit.

use anyhow::{bail, ensure};
use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::LiveCluster;
use tests::robustness::env_or;

use super::fixture::{
    COUNTER_SCRIPT, attempts, check_output, create_file, submit, wait_file, wait_output,
    wait_single_attempt,
};

const WORKER: &str = "worker-1";
/// Number of crashes with live-restore, unless `CRASHES` is set.
const CRASHES: u64 = 1;
/// Exits once it finds the file `go`: with the code in `$CODE`, or by SIGKILL if that is `KILL`.
const EXIT_SCRIPT: &str = "echo hello; while [ ! -e go ]; do sleep 0.02; done; echo bye; \
    touch gone; [ $CODE = KILL ] && kill -KILL $$; exit $CODE";

#[test]
fn engine_crash_with_live_restore_loses_no_jobs() -> anyhow::Result<()> {
    let options = DockerdOptions {
        live_restore: true,
        ..DockerdOptions::default()
    };
    let mut engine = Dockerd::start(options)?;
    let live = LiveCluster::on(&engine.socket(), 1)?;
    let counter = submit(&live, &["-e", "CODE=6"], COUNTER_SCRIPT)?;
    live.wait_running(counter)?;
    for _ in 0..env_or("CRASHES", CRASHES)? {
        // These exit while the engine is down: with an error, by a signal, and successfully.
        let ends = [
            ("7", "failed", 7),
            ("KILL", "failed", 137),
            ("0", "succeeded", 0),
        ];
        let mut jobs = Vec::new();
        for (code, _, _) in ends {
            jobs.push(submit(
                &live,
                &["-e", &format!("CODE={code}")],
                EXIT_SCRIPT,
            )?);
        }
        for job in &jobs {
            live.wait_running(*job)?;
        }
        wait_output(&live, WORKER, counter, 1)?;
        engine.kill()?;
        for job in &jobs {
            create_file(&live, WORKER, *job, "go")?;
            wait_file(&live, WORKER, *job, "gone")?;
        }
        let meanwhile = submit(&live, &[], "echo meanwhile")?;
        engine.restart()?;
        for (job, (_, state, code)) in jobs.into_iter().zip(ends) {
            wait_single_attempt(&live, job, state, code)?;
            ensure!(
                live.logs(job, &[])? == b"hello\nbye\n",
                "the output of job {job} is not complete"
            );
        }
        wait_single_attempt(&live, meanwhile, "succeeded", 0)?;
        ensure!(live.logs(meanwhile, &[])? == b"meanwhile\n");
        wait_output(&live, WORKER, counter, 1)?;
    }
    create_file(&live, WORKER, counter, "stop")?;
    wait_single_attempt(&live, counter, "failed", 6)?;
    let lines = check_output(&live, counter)?;
    println!("{lines} lines, each once");
    Ok(())
}

/// Without live-restore, the engine kills running containers when it restarts. The jobs must not be
/// blamed.
#[test]
fn engine_crash_without_live_restore_is_a_system_error() -> anyhow::Result<()> {
    let mut engine = Dockerd::start(DockerdOptions::default())?;
    let live = LiveCluster::on(&engine.socket(), 1)?;
    let long = "[ $GO_ATTEMPT = 1 ] && sleep 600; echo attempt $GO_ATTEMPT; exit 3";
    let not_requeueable = submit(&live, &[], long)?;
    let requeueable = submit(&live, &["--requeue"], long)?;
    let exits_while_down = submit(&live, &["-e", "CODE=5"], EXIT_SCRIPT)?;
    for job in [not_requeueable, requeueable, exits_while_down] {
        live.wait_running(job)?;
    }
    engine.kill()?;
    create_file(&live, WORKER, exits_while_down, "go")?;
    wait_file(&live, WORKER, exits_while_down, "gone")?;
    engine.restart()?;

    wait_single_attempt(&live, exits_while_down, "failed", 5)?;
    let failed = live.wait_finished(not_requeueable)?;
    ensure!(failed["state"] == "system_error", "{failed:#}");
    let [only] = attempts(&failed)? else {
        bail!("the job must not be retried: {failed:#}");
    };
    let message = only["message"].as_str().unwrap_or_default();
    ensure!(message.contains("container engine failed"), "{failed:#}");

    let requeued = live.wait_finished(requeueable)?;
    ensure!(
        requeued["state"] == "failed" && requeued["exit_code"] == 3,
        "{requeued:#}"
    );
    let [first, second] = attempts(&requeued)? else {
        bail!("expected two attempts: {requeued:#}");
    };
    ensure!(first["state"] == "system_error", "{requeued:#}");
    ensure!(second["state"] == "failed", "{requeued:#}");
    ensure!(live.logs(requeueable, &[])? == b"attempt 2\n");
    Ok(())
}
