//! Reads the file of a study with its scripts, sheets and uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::{Path, PathBuf};

use api_types::jobs::request::JobRequest;
use api_types::studies::{StudyMode, StudyRequest, StudyStep};
use notation::job::file::FileFormat;

use super::pilot;
use crate::args::job::JobArgs;
use crate::args::study::StudyRun;
use crate::commands::jobs::submit::batch;
use crate::error::CliError;
use crate::session::Session;
use crate::upload::{self, declared};
use crate::{job_request, resolve};

/// Returns the name of a study and its request. Only for a run, its files are sent.
pub(super) async fn read(
    session: &Session,
    args: &StudyRun,
    mode: StudyMode,
) -> Result<(String, StudyRequest), CliError> {
    let mut options = JobRequest::default();
    args.options.apply(&mut options, &session.environment)?;
    if !study::are_harmless(&options) {
        let message = "an option that can change results belongs into the file of the study";
        return Err(CliError::usage(message).hint("give only options such as --mem and --queue"));
    }
    let file = &args.file;
    // The settings of the user may have relative paths.
    session.client()?;
    let unreadable = |error| CliError::usage(format!("cannot read {}: {error}", file.display()));
    let file = std::path::absolute(file).map_err(unreadable)?;
    file.metadata().map_err(unreadable)?;
    let start = std::env::current_dir()?;
    std::env::set_current_dir(file.parent().unwrap_or(&start))?;
    let name = Path::new(file.file_name().unwrap_or_default());
    let result = Box::pin(read_here(session, name, args, mode)).await;
    std::env::set_current_dir(start)?;
    result
}

async fn read_here(
    session: &Session,
    file: &Path,
    args: &StudyRun,
    mode: StudyMode,
) -> Result<(String, StudyRequest), CliError> {
    let parse = |format: FileFormat, text: &str| format.parse_study(text, &session.environment);
    let mut study = job_request::read_job_file(file, &mut std::io::empty(), parse)?;
    let described = Vec::from_iter(study.steps.iter_mut().map(|step| take(&mut step.request)));
    let script_of = |job: &JobRequest| batch::script_file(job.script.as_deref()?, file);
    let scripts = Vec::from_iter(
        described
            .iter()
            .map(|job| script_of(job).map(PathBuf::from)),
    );
    let given = JobArgs {
        options: args.options.clone(),
        ..JobArgs::default()
    };
    let jobs = batch::with_scripts(session, file, &given, described)?.jobs;
    let mut attachments = Attachments::new(mode, &jobs);
    for (step, job) in study.steps.iter_mut().zip(jobs) {
        step.request = job;
    }
    pilot::select(&mut study.steps, &args.only)?;
    for (step, own) in study.steps.iter_mut().zip(&scripts) {
        let others = scripts.iter().filter(|script| *script != own).flatten();
        let left_out = others.cloned().chain([file.to_owned()]).collect();
        Box::pin(attachments.attach(session, step, left_out)).await?;
    }
    let request = StudyRequest {
        steps: study.steps,
        mode,
        ..StudyRequest::default()
    };
    Ok((study.study, request))
}

/// Sends what the steps of one study have on this computer.
pub(super) struct Attachments {
    sends: bool,
    names: Vec<String>,
    /// The uploads so far, by their paths and by the files that they leave out.
    sent: BTreeMap<(Vec<String>, BTreeSet<PathBuf>), declared::Files>,
}

impl Attachments {
    pub(super) fn new(mode: StudyMode, jobs: &[JobRequest]) -> Attachments {
        Attachments {
            sends: mode == StudyMode::Run,
            names: jobs.iter().filter_map(|job| job.name.clone()).collect(),
            sent: BTreeMap::new(),
        }
    }

    /// Its uploads leave out these files and all sheets.
    pub(super) async fn attach(
        &mut self,
        session: &Session,
        step: &mut StudyStep,
        mut left_out: BTreeSet<PathBuf>,
    ) -> Result<(), CliError> {
        left_out.extend(Box::pin(upload::rows::attach(session, step, self.sends)).await?);
        let request = &mut step.request;
        left_out.extend(session.environment.read_sheets());
        let key = (request.uploads.clone(), left_out);
        if !self.sent.contains_key(&key) {
            let files = declared::files(session, request, &key.1, self.sends).await?;
            self.sent.insert(key.clone(), files);
        }
        Box::pin(resolve::producers(session.client()?, request, &self.names)).await?;
        // `upload::attach` does not know the names of the steps.
        let inputs = take(&mut request.results_of);
        request.uploads.clone_from(&self.sent[&key].ids);
        upload::attach(session, request, &[]).await?;
        request.results_of = inputs;
        step.files = Some(self.sent[&key].digests.clone());
        Ok(())
    }
}
