//! Writes `summary.json`: a summary of a finished attempt, beside its logs.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::mem::swap;
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, ExitReport};
use model::jobs::spec::{Compat, Program};
use nix::fcntl::OFlag;
use runtime::attempt_meta::AttemptMeta;
use serde::{Deserialize, Serialize};

/// Mode of the summary and the logs.
const MODE: u32 = 0o640;
/// The file in which the original GO-Docker records start and end, in seconds since 1970.
const TIMES: &str = "god.info";

/// Content of the summary. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    attempt: String,
    owner: String,
    name: String,
    tags: Vec<String>,
    project: String,
    queue: String,
    image: String,
    image_digest: Option<String>,
    argv: Option<Vec<String>>,
    cpu_millis: u64,
    memory_bytes: u64,
    started_ms: Option<u64>,
    finished_ms: u64,
    outcome: String,
    exit_code: Option<i32>,
    signal: Option<u8>,
    oom_killed: bool,
    message: String,
    cpu_micros: u64,
    memory_peak_bytes: u64,
}

/// What differs between the summaries of tasks that have succeeded.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Details {
    image_digest: Option<String>,
    started_ms: Option<u64>,
    pub(super) finished_ms: u64,
    cpu_micros: u64,
    memory_peak_bytes: u64,
    /// `None` if both logs are empty.
    #[serde(default, with = "versioned::Since::<3>")]
    pub(super) logs: Option<LogRange>,
}

/// Where a task's standard output and error are in the log file of its array.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct LogRange {
    pub(super) offset: u64,
    pub(super) lengths: [u16; 2],
    /// After a power loss, the range of a task that was not reported may be given to another.
    pub(super) checksum: u32,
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
    let written = runtime::blocking("write the summary", move || {
        if !attempt_dir.dir.exists() {
            return Ok(());
        }
        write(&attempt_dir, &assignment, &report, &meta).map_err(|source| RuntimeError::Io {
            path: attempt_dir.summary(),
            source,
        })
    });
    if let Err(error) = written.await {
        tracing::warn!(%attempt, %error, "cannot write summary.json");
    }
}

fn write(
    attempt_dir: &AttemptDir,
    assignment: &Assignment,
    report: &ExitReport,
    meta: &AttemptMeta,
) -> io::Result<()> {
    Summary::of(assignment, report).write(attempt_dir, meta)?;
    if let (Some(Compat::Legacy), Some(started)) = (assignment.spec.compat, &report.start_info) {
        let times = format!("{}\n{}\n", started.at.0 / 1_000, report.exited_at.0 / 1_000);
        write_file(&attempt_dir.dir.join(TIMES), times.as_bytes(), meta)?;
    }

    Ok(())
}

pub(super) fn write_file(path: &Path, content: &[u8], meta: &AttemptMeta) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(MODE);
    let mut file = match options.open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            fs::remove_file(path)?;
            options.open(path)?
        }
        opened => opened?,
    };
    file.write_all(content)?;
    chown_if_root(&file, meta)
}

impl Summary {
    pub(crate) fn of(assignment: &Assignment, report: &ExitReport) -> Summary {
        let (spec, started) = (&assignment.spec, report.start_info.as_ref());
        Summary {
            attempt: assignment.attempt.to_string(),
            owner: assignment.owner.0.clone(),
            name: spec.name.clone(),
            tags: spec.tags.clone(),
            project: spec.project.clone(),
            queue: spec.queue.clone(),
            image: model::jobs::image::familiar(&spec.image).to_string(),
            image_digest: started
                .map(|started| started.image_digest.clone())
                .filter(|digest| !digest.is_empty()),
            argv: match &spec.program {
                Program::Script { .. } => None,
                Program::Exec(argv) => Some(argv.clone()),
            },
            cpu_millis: spec.resources.cpu.0,
            memory_bytes: spec.resources.memory.0,
            started_ms: started.map(|started| started.at.0),
            finished_ms: report.exited_at.0,
            outcome: report.outcome.as_str().into(),
            exit_code: report.status.code,
            signal: report.status.signal,
            oom_killed: report.status.oom_killed,
            message: report.message.clone(),
            cpu_micros: report.usage.cpu_micros,
            memory_peak_bytes: report.usage.memory_peak.0,
        }
    }

    /// Returns this summary for another attempt, and the details that it had.
    pub(super) fn replace(&self, attempt: String, mut details: Details) -> (Summary, Details) {
        let mut new = Summary {
            attempt,
            ..self.clone()
        };
        swap(&mut new.image_digest, &mut details.image_digest);
        swap(&mut new.started_ms, &mut details.started_ms);
        swap(&mut new.finished_ms, &mut details.finished_ms);
        swap(&mut new.cpu_micros, &mut details.cpu_micros);
        swap(&mut new.memory_peak_bytes, &mut details.memory_peak_bytes);
        (new, details)
    }

    /// Writes the file, and gives it and the logs to the job's user.
    pub(super) fn write(&self, attempt_dir: &AttemptDir, meta: &AttemptMeta) -> io::Result<()> {
        let mut text = serde_json::to_vec_pretty(self)?;
        text.push(b'\n');
        write_file(&attempt_dir.summary(), &text, meta)?;
        [attempt_dir.stdout(), attempt_dir.stderr()]
            .iter()
            .try_for_each(|log| chown_log(log, meta))
    }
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
    if runtime::is_root() {
        fchown(file, Some(meta.uid), Some(meta.gid))
    } else {
        Ok(())
    }
}
