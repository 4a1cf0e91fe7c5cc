//! `submit --batch`: submit the jobs of a file, all or none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api_types::jobs::request::{
    BatchFile, BatchScript, BatchSubmitRequest, BatchSubmitResponse, JobRequest,
};
use notation::job::file::FileFormat;
use notation::job::options::JobOptions;
use notation::job::{Program, build_request};
use serde_json::{Value, json};

use crate::args::job::{JobArgs, Submit};
use crate::args::jobs::Wait;
use crate::client::Request;
use crate::commands::files::keep;
use crate::error::{CliError, ErrorKind};
use crate::job_request;
use crate::output::{Format, print_stderr};
use crate::parse::selector::Selector;
use crate::session::Session;

/// The scripts as they run, by all that decides that. Finding one lists the uploads of its job.
#[derive(Default)]
struct Scripts(BTreeMap<String, Option<String>>);

/// Submits the jobs and prints their IDs. If it waits for them, returns their exit code.
pub(super) async fn submit(session: &Session, path: &Path, args: &Submit) -> Result<u8, CliError> {
    let names_study = |format: FileFormat, text: &str| Ok(format.names_study(text));
    let is_study = || job_request::read_job_file(path, &mut std::io::empty(), names_study);
    if path.is_file() && is_study().unwrap_or(false) {
        return Box::pin(crate::commands::jobs::study::submit(session, path, args)).await;
    }
    let mut batch = read(session, path, args)?;
    let scripts = std::mem::take(&mut batch.scripts);
    if args.dry_run {
        return session.output.print_document(&batch).map(|()| 0);
    }
    batch.scripts = scripts;
    let link = super::study_files(&JobOptions::default(), Some(&path.to_string_lossy().into()));
    let file = link.script.zip(link.script_sha256);
    batch.file = file.map(|(name, sha256)| BatchFile { name, sha256 });
    // Jobs with the same paths share one upload, for which the files are read once.
    let mut sent = BTreeMap::new();
    let mut pushed = BTreeMap::new();
    let names = Vec::from_iter(batch.jobs.iter().filter_map(|job| job.name.clone()));
    for job in &mut batch.jobs {
        Box::pin(crate::resolve::producers(session.client()?, job, &names)).await?;
        // `attach` does not know the names of the batch.
        let inputs = std::mem::take(&mut job.results_of);
        let image = job.image.clone();
        job.image.clone_from(pushed.get(&image).unwrap_or(&image));
        let paths = job.uploads.clone();
        job.uploads = sent.get(&paths).unwrap_or(&paths).clone();
        crate::upload::attach(session, job, &args.results.download).await?;
        job.results_of = inputs;
        keep::warn_of_taken_results(job, &job.keep);
        if image.as_deref().is_some_and(crate::upload::image::is_path) {
            pushed.insert(image, job.image.clone());
        }
        sent.insert(paths, job.uploads.clone());
    }
    let submitted = send(session, args, batch).await?;
    print_submitted(session, &submitted)?;
    if !args.wait && args.results.download.is_empty() {
        return Ok(0);
    }
    let wait = Wait {
        jobs: vec![vec![Selector::Range(submitted.first, last_id(&submitted))]],
        any: false,
        repaired: false,
        since: None,
        results: args.results.clone(),
    };
    Box::pin(super::wait_and_download(session, &wait)).await
}

async fn send(
    session: &Session,
    args: &Submit,
    mut batch: BatchSubmitRequest,
) -> Result<BatchSubmitResponse, CliError> {
    let request = || Request::new(reqwest::Method::POST, "/jobs:batch");
    let client = session.client()?;
    match super::post(client, request(), &args.job, &batch).await {
        // A job that submits batches must keep working while the heads are upgraded.
        Err(error)
            if error.kind == ErrorKind::Usage
                && batch.file.is_some()
                && client.has_older_head() =>
        {
            batch.file = None;
            super::post(client, request(), &args.job, &batch).await
        }
        result => result,
    }
}

fn read(session: &Session, path: &Path, args: &Submit) -> Result<BatchSubmitRequest, CliError> {
    let parse = |format: FileFormat, text: &str| format.parse_batch(text, &session.environment);
    let batch = job_request::read_job_file(path, &mut std::io::stdin().lock(), parse)
        .map_err(|error| error.field("--batch"))?;
    with_scripts(session, path, &args.job, batch.jobs)
}

/// Reads the scripts of the jobs of a file. Job options take precedence over the fields of a job,
/// and those over its `#GO` lines.
pub(in crate::commands::jobs) fn with_scripts(
    session: &Session,
    path: &Path,
    args: &JobArgs,
    described: Vec<JobRequest>,
) -> Result<BatchSubmitRequest, CliError> {
    let directives = !args.no_directives;
    let environment = &session.environment;
    let mut jobs = Vec::new();
    let mut warnings = Vec::new();
    let mut scripts = Scripts::default();
    let mut files = BTreeMap::<_, Vec<usize>>::new();
    for (index, mut job) in described.into_iter().enumerate() {
        let file = job
            .script
            .as_deref()
            .and_then(|script| script_file(script, path));
        let mut of_script = Vec::new();
        if let Some(script) = job.script.take() {
            let field = format!("jobs[{index}].script");
            let program = load_script(script, field, path, directives, &mut of_script)?;
            let options = JobOptions::default();
            let script = build_request(program, &options, directives, environment)?;
            job = with_fields(script, job)?;
        }
        let program = Program::Description(job.into());
        let request = build_request(program, &args.options, false, environment);
        let mut request = request.map_err(|mut error| {
            error.message = format!("jobs[{index}]: {}", error.message);
            error
        })?;
        if let Some(file) = file {
            warnings.extend(scripts.run_in_place(&mut request, &file, of_script));
            let key = (file, crate::upload::folder_id(&request));
            files.entry(key).or_default().push(index);
        }
        super::check_shared_stream(&request)?;
        jobs.push(request);
    }
    for warning in BTreeSet::from_iter(warnings) {
        print_stderr(&format!("warning: {warning}"));
    }
    let scripts = files.into_iter().filter_map(|((file, folder), jobs)| {
        let link = super::study_files(&JobOptions::default(), Some(&file));
        Some(BatchScript {
            jobs,
            name: link.script?,
            sha256: link.script_sha256?,
            folder,
        })
    });
    let scripts = scripts.collect();
    Ok(BatchSubmitRequest {
        jobs,
        scripts,
        file: None,
    })
}

impl Scripts {
    /// See [`job_request::run_in_place`]. Returns those `warnings` that still apply and are new.
    fn run_in_place(
        &mut self,
        request: &mut JobRequest,
        file: &str,
        mut warnings: Vec<String>,
    ) -> Vec<String> {
        let uploads = Vec::from_iter(request.upload_ids());
        let key = json!([file, uploads, request.columns]).to_string();
        if let Some(known) = self.0.get(&key) {
            request.script.clone_from(known);
            return Vec::new();
        }
        job_request::run_in_place(request, file, &mut warnings);
        self.0.insert(key, request.script.clone());
        warnings
    }
}

/// A `script` of one word names a file, relative to the directory of the batch.
pub(in crate::commands::jobs) fn script_file(script: &str, batch: &Path) -> Option<String> {
    let is_word = !script.is_empty() && !script.contains(char::is_whitespace);
    is_word.then(|| batch.with_file_name(script).to_string_lossy().into())
}

/// Loads the `script` of a job.
fn load_script(
    script: String,
    field: String,
    batch: &Path,
    directives: bool,
    warnings: &mut Vec<String>,
) -> Result<Program, CliError> {
    let Some(path) = script_file(&script, batch) else {
        return Ok(Program::Script {
            origin: field,
            name: None,
            text: script,
            args: Vec::new(),
        });
    };
    let stdin = &mut std::io::empty();
    job_request::load_script(&path, &[], directives, stdin, warnings).map_err(|error| {
        let hint = "a script of one word is a file beside the batch; for a program use argv";
        // The file exists if the error is about its content.
        if Path::new(&path).is_file() {
            return error.field(&field);
        }
        error.field(&field).hint(hint)
    })
}

/// Sets the fields that `job` has in `request`. Variables and licenses are merged by name.
fn with_fields(mut request: JobRequest, mut job: JobRequest) -> Result<JobRequest, CliError> {
    if job.begin_at.is_some() || job.begin_delay_seconds.is_some() {
        (request.begin_at, request.begin_delay_seconds) = (None, None);
    }
    // A large sheet would be slow as JSON.
    let rows = std::mem::take(&mut job.rows);
    let mut merged = json!(request);
    merge(&mut merged, json!(job));
    let mut merged: JobRequest =
        serde_json::from_value(merged).map_err(|error| CliError::usage(error.to_string()))?;
    if !rows.is_empty() {
        merged.rows = rows;
    }
    Ok(merged)
}

/// JSON Merge Patch (RFC 7386), without removals.
fn merge(target: &mut Value, patch: Value) {
    match (target, patch) {
        (Value::Object(target), Value::Object(patch)) => {
            for (name, value) in patch {
                merge(target.entry(name).or_insert(Value::Null), value);
            }
        }
        (target, patch) => *target = patch,
    }
}

/// Prints the range of the IDs, or one ID on each line with `--quiet` or `-o name`.
fn print_submitted(session: &Session, submitted: &BatchSubmitResponse) -> Result<(), CliError> {
    for warning in &submitted.warnings {
        crate::output::warn_once(warning);
    }
    let output = &session.output;
    let first = submitted.first;
    let last = last_id(submitted);
    if (output.quiet || output.format == Format::Name) && !output.is_document() {
        return (first..=last).try_for_each(|id| output.stdout(&format!("{id}\n")));
    }
    let (jobs, was) = if first == last {
        (format!("job {first}"), "was")
    } else {
        (format!("jobs {first}-{last}"), "were")
    };
    output.print_one(submitted, |_| {
        if submitted.replayed {
            format!("{jobs} {was} already submitted with this key\n")
        } else {
            format!("{jobs} submitted\n")
        }
    })
}

fn last_id(submitted: &BatchSubmitResponse) -> u64 {
    submitted
        .first
        .saturating_add(submitted.count.saturating_sub(1).into())
}
