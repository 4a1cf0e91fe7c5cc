//! `analysis status`: print a run, on request after its end.

use std::time::Duration;

use api_types::analyses::run::{ResultState, Run, RunQuery, RunTask};
use api_types::files::kept::KeptState;
use api_types::jobs::JobState;
use notation::analysis::{describe_run, describe_step, describe_task};

use crate::client::Request;
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::output::warn_once;
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The samples that one response can have.
const PAGE_MAX: u32 = 1_000;
/// The samples that are printed for people.
const PRINTED_MAX: u32 = 50;

/// Returns the exit code.
pub(super) async fn show(session: &Session, id: u64, wait: bool) -> Result<u8, CliError> {
    if wait {
        session
            .client()?
            .with_timeout(await_end(session, id))
            .await?;
    }
    let is_document = session.output.is_document();
    let mut run = read(
        session,
        id,
        0,
        if is_document { PAGE_MAX } else { PRINTED_MAX },
    )
    .await?;
    while is_document && (run.samples.len() as u64) < run.sample_count {
        let offset = u32::try_from(run.samples.len()).unwrap_or(u32::MAX);
        let more = read(session, id, offset, PAGE_MAX).await?.samples;
        if more.is_empty() {
            break;
        }
        run.samples.extend(more);
    }
    for warning in &run.warnings {
        warn_once(&sanitize(warning));
    }
    if !wait || !session.output.quiet {
        session.output.print_one(&run, |_| describe(&run))?;
    }
    Ok((wait && run.state != ResultState::Succeeded).into())
}

/// The report is kept soon after the last job has ended.
async fn await_end(session: &Session, id: u64) -> Result<(), CliError> {
    loop {
        let run = read(session, id, 0, 0).await?;
        let kept = run.report.kept.as_ref().map(|kept| kept.state);
        if run.state != ResultState::Running && kept != Some(KeptState::Pending) {
            return Ok(());
        }
        if let Some(step) = run.steps.iter().find(|step| step.unfinished > 0) {
            let request = Request::get(format!("/jobs/{}/wait", step.job)).long_poll();
            session.client()?.execute_retrying(&request).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn read(session: &Session, id: u64, offset: u32, limit: u32) -> Result<Run, CliError> {
    let query = RunQuery {
        offset: Some(offset),
        limit: Some(limit),
    };
    let request = Request::get(format!("/runs/{id}")).query(&query)?;
    session.client()?.request_json_retrying(&request).await
}

fn describe(run: &Run) -> String {
    let mut lines = vec![format!(
        "run {} \"{}\" of {}/{}: {}",
        run.id,
        run.title,
        run.author,
        run.analysis,
        describe_run(run)
    )];
    for step in &run.steps {
        let name = &step.name;
        let job = step.job;
        lines.push(format!("  {name} (job {job}): {}", describe_step(step)));
        lines.extend(step.task.iter().filter_map(explanation));
    }
    let with_samples = Vec::from_iter(run.steps.iter().filter(|step| step.task.is_none()));
    for sample in &run.samples {
        let tasks = with_samples.iter().zip(&sample.tasks);
        let states = tasks.map(|(step, task)| format!("{} {}", step.name, describe_task(task)));
        lines.push(format!(
            "{}: {}",
            sample.name,
            Vec::from_iter(states).join(", ")
        ));
        lines.extend(sample.tasks.iter().filter_map(explanation));
    }
    if let more @ 1.. = run.sample_count.saturating_sub(run.samples.len() as u64) {
        lines.push(format!("and {more} more samples, which -o json prints"));
    }
    if run.report.is_ready {
        let top = run.report.path.split('/').next().unwrap_or_default();
        let top = shlex::try_quote(top).unwrap_or_default();
        lines.push(format!("report: goctl files get {} {top}", run.report.job));
    }
    let has_failed_task = run.steps.iter().any(|step| step.succeeded < step.tasks);
    if run.state == ResultState::Failed && has_failed_task {
        lines.push(remedy(run));
    }
    lines.iter().map(|line| sanitize(line) + "\n").collect()
}

fn remedy(run: &Run) -> String {
    let of_samples = run.samples.iter().flat_map(|sample| &sample.tasks);
    let tasks = of_samples.chain(run.steps.iter().flat_map(|step| &step.task));
    let has = |state| tasks.clone().any(|task| task.state == state);
    let command = format!("goctl analysis correct {}", run.id);
    if has(JobState::OutOfMemory) {
        format!("to repair it: {command} --mem SIZE")
    } else if has(JobState::TimedOut) {
        format!("to repair it: {command} --time TIME")
    } else if run.is_cancelled && run.failed_count == 0 {
        format!("to continue it: {command}")
    } else {
        format!("to repair it: {command} FILE")
    }
}

fn explanation(task: &RunTask) -> Option<String> {
    let line = task.last_line.as_ref().map(|line| format!(": {line}"));
    let id = &task.id;
    let cause = task.cause.as_ref()?;
    Some(format!("    {id} {cause}{}", line.unwrap_or_default()))
}
