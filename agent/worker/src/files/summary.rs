//! Writes `summary.json`: a summary of a finished attempt, beside its logs.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use model::jobs::assignment::{Assignment, ExitReport};
use model::jobs::spec::{Compat, Program};
use nix::fcntl::OFlag;
use runtime::attempt_meta::AttemptMeta;
use serde::Serialize;

/// Mode of the summary and the logs.
const MODE: u32 = 0o640;
/// The file in which the original GO-Docker records start and end, in seconds since 1970.
const TIMES: &str = "god.info";

/// Content of the summary. Times are in milliseconds since 1970.
#[derive(Serialize)]
struct Summary<'a> {
    attempt: String,
    owner: &'a str,
    name: &'a str,
    tags: &'a [String],
    project: &'a str,
    queue: &'a str,
    image: &'a str,
    image_digest: Option<&'a str>,
    argv: Option<&'a [String]>,
    cpu_millis: u64,
    memory_bytes: u64,
    started_ms: Option<u64>,
    finished_ms: u64,
    outcome: &'a str,
    exit_code: Option<i32>,
    signal: Option<u8>,
    oom_killed: bool,
    message: &'a str,
    cpu_micros: u64,
    memory_peak_bytes: u64,
}

/// Writes the summary, and gives it and the logs to the job's user. Errors are only logged: a full
/// disk must not delay the end of the attempt.
pub(crate) async fn write_summary(
    attempt_dir: &AttemptDir,
    assignment: &Arc<Assignment>,
    report: &ExitReport,
    ids: (u32, u32),
) {
    let meta = AttemptMeta::of(assignment, ids);
    let (attempt_dir, assignment, report) =
        (attempt_dir.clone(), assignment.clone(), report.clone());
    let attempt = attempt_dir.attempt;
    let written = tokio::task::spawn_blocking(move || {
        if attempt_dir.dir.exists() {
            return write(&attempt_dir, &assignment, &report, &meta);
        }
        Ok(())
    });
    let written = written
        .await
        .unwrap_or_else(|panic| Err(io::Error::other(panic)));
    if let Err(error) = written {
        tracing::warn!(%attempt, %error, "cannot write summary.json");
    }
}

fn write(
    attempt_dir: &AttemptDir,
    assignment: &Assignment,
    report: &ExitReport,
    meta: &AttemptMeta,
) -> io::Result<()> {
    write_file(&attempt_dir.summary(), &text(assignment, report)?, meta)?;
    if let (Some(Compat::Legacy), Some(started)) = (assignment.spec.compat, &report.start_info) {
        let times = format!("{}\n{}\n", started.at.0 / 1_000, report.exited_at.0 / 1_000);
        write_file(&attempt_dir.dir.join(TIMES), times.as_bytes(), meta)?;
    }
    for log in [attempt_dir.stdout(), attempt_dir.stderr()] {
        chown_log(&log, meta)?;
    }
    Ok(())
}

fn write_file(path: &Path, content: &[u8], meta: &AttemptMeta) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Err(_) | Ok(()) => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(MODE)
        .open(path)?;
    file.write_all(content)?;
    chown_if_root(&file, meta)
}

fn text(assignment: &Assignment, report: &ExitReport) -> io::Result<Vec<u8>> {
    let (spec, started) = (&assignment.spec, report.start_info.as_ref());
    let info = Summary {
        attempt: assignment.attempt.to_string(),
        owner: &assignment.owner.0,
        name: &spec.name,
        tags: &spec.tags,
        project: &spec.project,
        queue: &spec.queue,
        image: &model::jobs::image::familiar(&spec.image),
        image_digest: started
            .map(|started| &*started.image_digest)
            .filter(|digest| !digest.is_empty()),
        argv: match &spec.program {
            Program::Script { .. } => None,
            Program::Exec(argv) => Some(argv),
        },
        cpu_millis: spec.resources.cpu.0,
        memory_bytes: spec.resources.memory.0,
        started_ms: started.map(|started| started.at.0),
        finished_ms: report.exited_at.0,
        outcome: report.outcome.as_str(),
        exit_code: report.status.code,
        signal: report.status.signal,
        oom_killed: report.status.oom_killed,
        message: &report.message,
        cpu_micros: report.usage.cpu_micros,
        memory_peak_bytes: report.usage.memory_peak.0,
    };
    let mut text = serde_json::to_vec_pretty(&info)?;
    text.push(b'\n');
    Ok(text)
}

fn chown_log(path: &Path, meta: &AttemptMeta) -> io::Result<()> {
    let opened = OpenOptions::new()
        .read(true)
        .custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits())
        .open(path);
    match opened {
        Ok(file) => chown_if_root(&file, meta),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Changes the owner if running as root. Otherwise jobs run as the same user as `goagent`.
fn chown_if_root(file: &File, meta: &AttemptMeta) -> io::Result<()> {
    if nix::unistd::geteuid().is_root() {
        fchown(file, Some(meta.uid), Some(meta.gid))
    } else {
        Ok(())
    }
}
