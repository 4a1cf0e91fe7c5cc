//! Converts the uploads, the environment and the rows of a job request.

use std::mem;
use std::sync::Arc;

use api_types::jobs::request::{INCOMPLETE, JobRequest};
use api_types::problem::FieldError;
use model::files::checkpoint::DEFAULT_COPY_TIME;
use model::files::image_pin::JobImages;
use model::files::lineage::Lineage;
use model::files::upload::{Attachments, Digest};
use model::jobs::dependency::Condition;
use model::jobs::spec::JobSpec;
use model::row::SEPARATOR;

use super::field_error;

/// Takes the attachments out of a request, and turns its rows into entries.
pub(super) fn take(request: &mut JobRequest) -> Result<Option<Arc<Attachments>>, FieldError> {
    if request.annotations.contains_key(INCOMPLETE) {
        let message = "this copy of a job lacks its uploads, environment or rows";
        return Err(field_error(
            "annotations",
            message,
            "copy the job again, from a head of release 0.5.0 or later",
        ));
    }
    let has_rows = !request.rows.is_empty();
    let has_upload = request.entries_upload.is_some();
    if [has_rows, has_upload, !request.entries.is_empty()]
        .into_iter()
        .filter(|is_set| *is_set)
        .count()
        > 1
    {
        let message = "entries, rows and entries_upload exclude each other";
        return Err(field_error("entries", message, "use one of them"));
    }
    if !has_upload && has_rows == request.columns.is_empty() {
        return Err(field_error(
            "columns",
            "columns and rows require each other",
            "give both",
        ));
    }
    if has_rows {
        let separator = SEPARATOR.to_string();
        request.entries = mem::take(&mut request.rows)
            .into_iter()
            .map(|row| row.join(&separator))
            .collect();
    }
    let optional =
        |field, text: &Option<String>| text.as_deref().map(|text| id(field, text)).transpose();
    let inputs = request.results_of.iter().map(|text| text.parse());
    let lineage = Lineage {
        inputs: inputs
            .collect::<Result<_, String>>()
            .map_err(|message| field_error("results_of", &message, "use for example 12:out"))?,
        allows_missing: request.allow_missing_results,
        allows_failed: request.allow_failed_results,
        allows_empty: request.allow_empty_results,
        allows_outdated: request.allow_outdated_results,
        passes_on: request.pass_on_results,
        keep: request
            .keep
            .iter()
            .map(|path| model::files::kept::plain_path(path))
            .collect(),
        ..Lineage::default()
    };
    if request.script.is_some() && lineage.inputs.iter().any(|input| input.to == "cmd.sh") {
        return Err(field_error(
            "results_of",
            "the script of the job would replace cmd.sh",
            "name another target, as in 12:cmd.sh:old.sh",
        ));
    }
    let attachments = Attachments {
        lineage: (!lineage.inputs.is_empty() || !lineage.keep.is_empty()).then(|| lineage.into()),
        files: request
            .uploads
            .iter()
            .map(|text| id("uploads", text))
            .collect::<Result<_, _>>()?,
        entries: optional("entries_upload", &request.entries_upload)?,
        environment: optional("environment", &request.environment)?,
        images: request.save_image.take().map(|name| {
            JobImages {
                save_as: Some(name),
                ..JobImages::default()
            }
            .into()
        }),
        columns: mem::take(&mut request.columns),
        ..Attachments::default()
    };
    Ok((attachments != *Attachments::NONE).then(|| Arc::new(attachments)))
}

fn id(field: &str, text: &str) -> Result<Digest, FieldError> {
    Digest::parse(text).ok_or_else(|| {
        let hint = "the cluster cannot read your computer: attach the file, or submit with goctl";
        field_error(
            field,
            &format!("`{text:.80}` is not the ID of an upload"),
            hint,
        )
    })
}

/// Adds the attachments of a spec to its request.
pub(super) fn add_to(mut request: JobRequest, spec: &JobSpec) -> JobRequest {
    let attachments = spec.attachments();
    request.uploads = attachments.files.iter().map(Digest::to_string).collect();
    request.environment = attachments
        .environment
        .filter(|_| !attachments.is_build)
        .map(|id| id.to_string());
    let lineage = attachments.lineage();
    request.results_of = lineage.inputs.iter().map(ToString::to_string).collect();
    request.allow_missing_results = lineage.allows_missing;
    request.allow_failed_results = lineage.allows_failed;
    request.allow_empty_results = lineage.allows_empty;
    request.allow_outdated_results = lineage.allows_outdated;
    request.pass_on_results = lineage.passes_on;
    request.keep.clone_from(&lineage.keep);
    request.keep_on = spec.keep_on().map(|keep_on| keep_on.destination());
    if let Some(checkpoint) = spec.checkpoint() {
        let time = checkpoint.copy_time;
        request.checkpoint = Some(checkpoint.path.clone());
        request.checkpoint_time_seconds = (time != DEFAULT_COPY_TIME).then_some(time.0 / 1_000);
    }
    request.save_image = spec
        .images()
        .save_as
        .as_deref()
        .map(model::jobs::image::familiar);
    if spec.array.is_some() {
        request.entries_upload = attachments.entries.map(|id| id.to_string());
        request.columns.clone_from(&attachments.columns);
    }
    if !request.columns.is_empty() {
        let entries = mem::take(&mut request.entries).into_iter();
        request.rows = entries
            .map(|row| row.split(SEPARATOR).map(String::from).collect())
            .collect();
    }
    // The submission has added this condition, and does so again if it is needed.
    if let Some((build, mut dependency)) =
        attachments.build.zip(spec.dependency.as_deref().cloned())
        && !dependency.any
    {
        dependency
            .conditions
            .retain(|condition| *condition != Condition::succeeded(build));
        request.dependency = (!dependency.conditions.is_empty()).then(|| dependency.to_string());
    }
    request
}
