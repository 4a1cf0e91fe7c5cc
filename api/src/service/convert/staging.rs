//! Converts the inputs and outputs of jobs.

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;

use api_types::files::staging as api;
use api_types::jobs::request::JobRequest;
use model::files::staging::{Input, Location, Output, Staging};
use model::jobs::spec::JobSpec;
use percent_encoding::percent_decode_str;

/// Takes the inputs and outputs out of a request. Secrets are resolved when the job is submitted.
pub(super) fn take(request: &mut JobRequest) -> Option<Arc<Staging>> {
    let inputs = mem::take(&mut request.inputs).into_iter().map(|it| Input {
        source: it.source,
        path: it.path,
        content: it.content,
        empty_directory: it.empty_directory,
    });
    let outputs = mem::take(&mut request.outputs).into_iter();
    let outputs = outputs.map(|it| Output {
        path: it.path,
        destination: it.destination,
        pattern: it.pattern,
        optional: it.optional,
    });
    let staging = Staging::new(
        inputs.map(with_decoded_name).collect(),
        outputs.collect(),
        Vec::new(),
    );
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

pub(super) fn inputs(spec: &JobSpec) -> Vec<api::Input> {
    let inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
    let inputs = inputs.cloned().map(|it| api::Input {
        source: it.source,
        path: it.path,
        content: it.content,
        empty_directory: it.empty_directory,
    });
    inputs.collect()
}

pub(super) fn outputs(spec: &JobSpec) -> Vec<api::Output> {
    let outputs = spec.staging.iter().flat_map(|staging| &staging.outputs);
    let outputs = outputs.cloned().map(|it| api::Output {
        path: it.path,
        destination: it.destination,
        pattern: it.pattern,
        optional: it.optional,
    });
    outputs.collect()
}
