//! `study adopt`: makes a study of a job and its consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;

use api_types::files::sheet::SheetKind;
use api_types::studies::{Adoption, RecordedStep, RecordedSteps, StepsQuery, StudyMode};
use reqwest::Method;
use serde_json::{Map, Value, json};

use super::{file, print};
use crate::args::study::{StudyAdopt, StudyRun};
use crate::client::Request;
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::output::warn_once;
use crate::session::Session;
use crate::{resolve, upload};

pub(super) async fn adopt(session: &Session, args: &StudyAdopt) -> Result<(), CliError> {
    let client = session.client()?;
    let id = resolve::one(client, &args.job).await?.job;
    let without = Vec::from_iter(args.without.iter().map(u64::to_string));
    let query = StepsQuery {
        without: (!without.is_empty()).then(|| without.join(",")),
    };
    let request = Request::get(format!("/jobs/{id}/steps")).query(&query)?;
    let RecordedSteps { items } = client.request_json(&request.slow()).await?;
    if !args.file.exists() {
        write(args, &items)?;
        session
            .output
            .status(&format!("wrote {}", args.file.display()));
    }
    let run = StudyRun {
        file: args.file.clone(),
        ..StudyRun::default()
    };
    let (name, request) = file::read(session, &run, StudyMode::Status).await?;
    let mut jobs = BTreeMap::new();
    for recorded in &items {
        let step = recorded.request.name.clone().unwrap_or_default();
        if request
            .steps
            .iter()
            .all(|it| it.request.name.as_ref() != Some(&step))
        {
            let message = format!(
                "the file has no step {} for job {}",
                sanitize(&step),
                recorded.job
            );
            let hint = "give a step that name, or leave the job out with --without; to get a new \
                        file, name one that does not exist";
            return Err(CliError::usage(message).field("FILE").hint(hint));
        }
        jobs.insert(step, recorded.job);
    }
    let adoption = Adoption {
        steps: request.steps.clone(),
        jobs,
    };
    let send = Request::new(Method::POST, format!("{}/adoption", super::path(&name)));
    client.execute(&send.slow().body(&adoption)?).await?;
    let mut plan = super::post(session, &name, &request).await?;
    for step in &mut plan.steps {
        let recorded = items
            .iter()
            .find(|it| it.request.name.as_ref() == Some(&step.name));
        step.notes.extend(recorded.and_then(unverified));
    }
    session.output.print_one(&plan, |_| print::status(&plan))
}

/// What the cluster cannot compare with what a job has got.
fn unverified(step: &RecordedStep) -> Option<String> {
    let subjects = [
        (!step.request.uploads.is_empty(), "its uploaded files"),
        (
            !step.request.inputs.is_empty(),
            "the folders above its inputs",
        ),
        (step.needs_watch, "what it reads besides its inputs"),
    ];
    let subjects = subjects.into_iter().filter(|(applies, _)| *applies);
    let subjects = Vec::from_iter(subjects.map(|(_, subject)| subject));
    (!subjects.is_empty()).then(|| format!("accepted as they are now: {}", subjects.join(", and ")))
}

fn write(args: &StudyAdopt, steps: &[RecordedStep]) -> Result<(), CliError> {
    let folder = args.file.parent().filter(|it| !it.as_os_str().is_empty());
    if folder.is_some_and(|folder| folder.canonicalize().ok() != Path::new(".").canonicalize().ok())
    {
        let message = "a new file must be in the folder from which you have submitted the jobs";
        return Err(CliError::usage(message)
            .field("FILE")
            .hint("run this in that folder"));
    }
    let ids = BTreeSet::from_iter(steps.iter().filter_map(|step| step.folder.clone()));
    let folders = upload::earlier::find(&ids);
    let first = steps.first().and_then(|step| step.request.name.clone());
    let name = args.name.clone().or(first).unwrap_or_default();
    let jobs = Vec::from_iter(steps.iter().map(|step| keys_of(step, &folders)));
    let parts = [json!({ "study": name }), json!({ "jobs": jobs })];
    let mut text = String::new();
    for part in parts {
        text +=
            &yaml_serde::to_string(&part).map_err(|error| CliError::failed(error.to_string()))?;
    }
    let failed = |error| CliError::failed(format!("cannot write {}: {error}", args.file.display()));
    let mut file = std::fs::File::create_new(&args.file).map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)?;
    file.sync_all().map_err(failed)
}

/// A step names the files that are still here, and has the recorded content of the others.
fn keys_of(step: &RecordedStep, folders: &BTreeMap<String, String>) -> Map<String, Value> {
    let request = &step.request;
    let Value::Object(mut keys) = json!(request) else {
        unreachable!("a request is an object")
    };
    let is_here = |name: &&String| Path::new(name).is_file();
    let not_found = |what: &str| {
        warn_once(&format!(
            "the file has the recorded {what} of job {}, since that is not found here; to let your \
             edits count, name it there",
            step.job
        ));
    };
    let is_script = |name: &&String| {
        !name.contains(char::is_whitespace)
            && notation::job::file::FileFormat::of(name.as_ref()).is_none()
    };
    match step.script.as_ref().filter(is_here).filter(is_script) {
        Some(script) => drop(keys.insert("script".into(), script.as_str().into())),
        None if step.script.is_some() => not_found("script"),
        None => {}
    }
    match step.folder.as_ref().and_then(|id| folders.get(id)) {
        Some(path) if request.uploads.len() == 1 => {
            drop(keys.insert("uploads".into(), json!([path])))
        }
        _ if !request.uploads.is_empty() => not_found("upload"),
        _ => {}
    }
    if !request.rows.is_empty() || !request.entries.is_empty() || request.entries_upload.is_some() {
        keys.insert("indexed".into(), true.into());
        match step.sheet.as_ref().filter(is_here) {
            Some(sheet) => name_sheet(&mut keys, sheet, step),
            None => not_found("sheet"),
        }
        if request.entries_upload.is_none() {
            keys.remove("array");
        }
    }
    if step.needs_watch {
        keys.insert("watch".into(), json!([]));
    }
    keys.remove("begin_at");
    keys
}

fn name_sheet(keys: &mut Map<String, Value>, file: &str, step: &RecordedStep) {
    for field in ["array", "columns", "rows", "entries", "entries_upload"] {
        keys.remove(field);
    }
    let format = step.sheet_format.clone().unwrap_or_default();
    let key = match format.kind {
        SheetKind::Table if !step.request.columns.is_empty() => "each_row",
        SheetKind::Table | SheetKind::Lines => "each_line",
        SheetKind::Json => "from_json",
    };
    let options = [
        (key, Some(file.into())),
        ("worksheet", format.worksheet.map(Value::from)),
        ("header_row", format.header_row.map(Value::from)),
        ("separator", format.separator.map(Value::from)),
        ("sheet_keep", format.keep.map(Value::from)),
    ];
    let given = options
        .into_iter()
        .filter_map(|(key, value)| Some((key.into(), value?)));
    keys.extend(given);
}
