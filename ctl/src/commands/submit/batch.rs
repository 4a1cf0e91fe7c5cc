//! `submit --batch`: submit the jobs of a file, all or none.

use std::path::Path;

use api_types::job_request::{BatchSubmitRequest, BatchSubmitResponse};

use crate::args::job::Submit;
use crate::error::CliError;
use crate::job_request::{self, Program};
use crate::output::Format;
use crate::session::Session;

/// Submits the jobs and prints their IDs.
pub(super) async fn submit(session: &Session, path: &Path, args: &Submit) -> Result<(), CliError> {
    let batch = read(session, path, args)?;
    if args.dry_run {
        return super::print_request(session, &batch);
    }
    let submitted = super::post(session.client()?, "/jobs:batch", &args.job, &batch).await?;
    print_submitted(session, &submitted)
}

/// Reads the file, and applies the job options to each of its jobs.
fn read(session: &Session, path: &Path, args: &Submit) -> Result<BatchSubmitRequest, CliError> {
    let batch: BatchSubmitRequest = job_request::read_job_file(path, &mut std::io::stdin().lock())
        .map_err(|error| error.field("--batch"))?;
    let jobs = batch.jobs.into_iter().map(|job| {
        let (program, options) = (Program::Description(job.into()), args.job.options.clone());
        job_request::build_request(program, options, false, &session.environment)
    });
    let jobs = jobs.collect::<Result<_, _>>()?;
    Ok(BatchSubmitRequest { jobs })
}

/// Prints the range of the IDs, or one ID on each line with `--quiet` or `-o name`.
fn print_submitted(session: &Session, submitted: &BatchSubmitResponse) -> Result<(), CliError> {
    let (output, first) = (&session.output, submitted.first);
    let last = first.saturating_add(submitted.count.saturating_sub(1).into());
    if (output.quiet || output.format == Format::Name) && !output.is_document() {
        return (first..=last).try_for_each(|id| output.stdout(&format!("{id}\n")));
    }
    let what = match submitted.replayed {
        true => "were already submitted with this key",
        false => "submitted",
    };
    output.print_one(submitted, |_| format!("jobs {first}-{last} {what}\n"))
}
