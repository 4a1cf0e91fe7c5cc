//! Follows an array for `run`.

use api_types::jobs::{Job, JobRef};

use super::{outcome, wait};
use crate::args::jobs::Logs;
use crate::commands::files::logs;
use crate::error::{CliError, ErrorKind};
use crate::parse::selector::{ALL_INDICES, Selector};
use crate::session::Session;

/// Interval at which `run` says how far an array is.
const ARRAY_REPORT_SECONDS: u32 = 5;

/// Shows how far an array is until it has finished, and then prints the output of its tasks.
pub(super) async fn follow_array(session: &Session, id: JobRef) -> Result<Job, CliError> {
    let mut reported = None;
    let finished = loop {
        let job = wait::poll_job(session.client()?, id, ARRAY_REPORT_SECONDS).await?;
        if job.state.is_finished() {
            break job;
        }
        let counts = outcome::task_counts(&job, |_| String::new());
        if let Some(text) = counts
            .as_ref()
            .filter(|_| counts != reported && session.environment.stderr_tty)
        {
            session.output.status(&format!("job {id}: {text}"));
        }
        reported = counts;
    };
    if finished.started_at.is_none()
        && finished.state == api_types::jobs::JobState::DependencyFailed
    {
        return Ok(finished);
    }
    let all = Logs {
        job: Selector::Tasks(id.job, ALL_INDICES.into()),
        follow: false,
        stdout: false,
        stderr: false,
        tail: None,
        offset: None,
        attempt: None,
    };
    match logs::logs(session, &all).await {
        // The results of the other tasks are still wanted.
        Err(error) if error.kind != ErrorKind::BrokenPipe => {
            crate::output::print_stderr(&error.to_string())
        }
        printed => printed?,
    }
    Ok(finished)
}
