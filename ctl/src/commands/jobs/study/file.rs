//! Reads the file of a study with its scripts, sheets and uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use api_types::jobs::request::JobRequest;
use api_types::studies::{StudyMode, StudyRequest, StudyStep};
use notation::job::file::FileFormat;

use crate::args::job::JobArgs;
use crate::commands::jobs::submit::batch;
use crate::error::CliError;
use crate::session::Session;
use crate::upload::{self, declared};
use crate::{job_request, resolve};

/// Returns the name of a study and its request. Only for a run, its files are sent.
pub(super) async fn read(
    session: &Session,
    file: &Path,
    mode: StudyMode,
) -> Result<(String, StudyRequest), CliError> {
    // The settings of the user may have relative paths.
    session.client()?;
    let unreadable = |error| CliError::usage(format!("cannot read {}: {error}", file.display()));
    let file = std::path::absolute(file).map_err(unreadable)?;
    file.metadata().map_err(unreadable)?;
    let start = std::env::current_dir()?;
    std::env::set_current_dir(file.parent().unwrap_or(&start))?;
    let name = Path::new(file.file_name().unwrap_or_default());
    let result = Box::pin(read_here(session, name, mode)).await;
    std::env::set_current_dir(start)?;
    result
}

async fn read_here(
    session: &Session,
    file: &Path,
    mode: StudyMode,
) -> Result<(String, StudyRequest), CliError> {
    let parse = |format: FileFormat, text: &str| format.parse_study(text, &session.environment);
    let mut study = job_request::read_job_file(file, &mut std::io::empty(), parse)?;
    let described = Vec::from_iter(study.steps.iter().map(|step| step.request.clone()));
    let script_of = |job: &JobRequest| batch::script_file(job.script.as_deref()?, file);
    let scripts = Vec::from_iter(
        described
            .iter()
            .map(|job| script_of(job).map(PathBuf::from)),
    );
    let jobs = batch::with_scripts(session, file, &JobArgs::default(), described)?.jobs;
    let names = Vec::from_iter(jobs.iter().filter_map(|job| job.name.clone()));
    let mut parts = BTreeSet::from([file.to_owned()]);
    parts.extend(session.environment.read_sheets());
    let mut sent = BTreeMap::new();
    for ((step, job), own) in study.steps.iter_mut().zip(jobs).zip(&scripts) {
        step.request = job;
        let others = scripts.iter().filter(|script| *script != own).flatten();
        let left_out = BTreeSet::from_iter(parts.iter().chain(others).cloned());
        Box::pin(attach(session, step, &names, (left_out, mode), &mut sent)).await?;
    }
    let request = StudyRequest {
        steps: study.steps,
        mode,
        ..StudyRequest::default()
    };
    Ok((study.study, request))
}

/// The uploads so far, by their paths and by the files that they leave out.
type Sent = BTreeMap<(Vec<String>, BTreeSet<PathBuf>), declared::Files>;

async fn attach(
    session: &Session,
    step: &mut StudyStep,
    names: &[String],
    (left_out, mode): (BTreeSet<PathBuf>, StudyMode),
    sent: &mut Sent,
) -> Result<(), CliError> {
    let request = &mut step.request;
    let key = (request.uploads.clone(), left_out);
    if !sent.contains_key(&key) {
        let files = declared::files(session, request, &key.1, mode == StudyMode::Run).await?;
        sent.insert(key.clone(), files);
    }
    // `upload::attach` does not know the names of the steps.
    let mut inputs = std::mem::take(&mut request.results_of);
    Box::pin(resolve::producers(session.client()?, &mut inputs, names)).await?;
    request.uploads.clone_from(&sent[&key].ids);
    upload::attach(session, request, &[]).await?;
    request.results_of = inputs;
    step.files = Some(sent[&key].digests.clone());
    Ok(())
}
