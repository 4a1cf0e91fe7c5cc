//! Converts the inputs and outputs of a job.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use api_types::files::staging;
use api_types::jobs::request::JobRequest;
use model::Millis;
use model::files::checkpoint::{CheckpointSpec, DEFAULT_COPY_TIME};
use model::files::kept::plain_path;
use model::files::published::KeepOn;
use model::files::staging::rows::{escaped, names_column};
use model::files::staging::{Input, Location, Output, Staging, VolumePath};
use model::files::upload::Attachments;
use model::jobs::spec::JobSpec;
use percent_encoding::percent_decode_str;

/// Takes the inputs and outputs out of a request. Secrets are resolved when the job is submitted.
pub(super) fn take(
    request: &mut JobRequest,
    attachments: Option<&Attachments>,
) -> Option<Arc<Staging>> {
    let inputs = mem::take(&mut request.inputs)
        .into_iter()
        .map(|input| Input {
            source: input.source,
            path: input.path,
            content: input.content,
            empty_directory: input.empty_directory,
            optional: input.optional,
            only_file: input.only_file,
        });
    let outputs = mem::take(&mut request.outputs).into_iter();
    let outputs = outputs.map(|output| Output {
        path: output.path,
        destination: output.destination,
        pattern: output.pattern,
        optional: output.optional,
    });
    let mut staging = Staging::new(
        inputs.map(with_decoded_name).collect(),
        outputs.collect(),
        Vec::new(),
    );
    let columns = attachments.map_or(&[][..], |given| &given.columns);
    let names_rows = staging.paths().any(|text| names_column(text, columns));
    staging.names_rows = names_rows;
    if let Some(destination) = request.keep_on.take() {
        let place = VolumePath::split(destination.trim_end_matches('/'));
        let paths = attachments.iter().flat_map(|given| &given.lineage().keep);
        staging.keep_on = Some(KeepOn {
            volume: place.volume.into(),
            folder: place.path.into(),
            paths: BTreeSet::from_iter(paths).into_iter().cloned().collect(),
        });
    }
    let copy_time = request.checkpoint_time_seconds.take().map(Millis::seconds);
    if request.checkpoint.is_some() || copy_time.is_some() {
        staging.checkpoint = Some(CheckpointSpec {
            path: plain_path(&request.checkpoint.take().unwrap_or_default()),
            copy_time: copy_time.unwrap_or(DEFAULT_COPY_TIME),
            resumes: None,
            resumed_tasks: Default::default(),
        });
    }
    (staging != Staging::default()).then(|| Arc::new(staging))
}

/// Names the file of `https://HOST/my%20reads.fq` as a browser does.
fn with_decoded_name(mut input: Input) -> Input {
    if input.path.is_empty()
        && matches!(Location::parse(&input.source), Ok(Location::Http(_)))
        // It would become a placeholder.
        && !input.target().to_ascii_uppercase().contains("%7B")
        && let Ok(Cow::Owned(name)) = percent_decode_str(input.target()).decode_utf8()
        && !name.contains(|character: char| character == '/' || character.is_control())
    {
        input.path = name;
    }
    input
}

pub(super) fn inputs_to_api(spec: &JobSpec) -> Vec<staging::Input> {
    let inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
    let inputs = inputs.cloned().map(|input| staging::Input {
        source: as_requested(spec, &input.source),
        path: as_requested(spec, &input.path),
        content: input.content,
        empty_directory: input.empty_directory,
        optional: input.optional,
        only_file: input.only_file,
    });
    inputs.collect()
}

pub(super) fn outputs_to_api(spec: &JobSpec) -> Vec<staging::Output> {
    let outputs = spec.staging.iter().flat_map(|staging| &staging.outputs);
    let outputs = outputs.map(|output| staging::Output {
        path: as_requested(spec, &output.path),
        destination: as_requested(spec, &output.destination),
        pattern: as_requested(spec, &output.pattern),
        optional: output.optional,
    });
    outputs.collect()
}

/// In a job of an earlier release, `{row.COLUMN}` is text, and must stay so in its reruns.
fn as_requested(spec: &JobSpec, text: &str) -> String {
    if spec.placeholder_columns().is_empty() {
        escaped(text, &spec.attachments().columns)
    } else {
        text.into()
    }
}
