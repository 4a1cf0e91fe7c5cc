//! Converts the inputs and outputs of jobs.

use std::mem;
use std::sync::Arc;

use api_types::job_request::JobRequest;
use api_types::staging as api;
use model::spec::JobSpec;
use model::staging::{Input, Output, Staging};

/// Takes the inputs and outputs out of a request. Secrets are resolved when the job is submitted.
pub(super) fn take(request: &mut JobRequest) -> Option<Arc<Staging>> {
    let inputs = mem::take(&mut request.inputs).into_iter();
    let outputs = mem::take(&mut request.outputs).into_iter();
    let staging = Staging {
        inputs: inputs
            .map(|api::Input { source, path }| Input { source, path })
            .collect(),
        outputs: outputs
            .map(|api::Output { path, destination }| Output { path, destination })
            .collect(),
        secrets: Vec::new(),
    };
    (staging != Staging::default()).then(|| Arc::new(staging))
}

pub(super) fn inputs(spec: &JobSpec) -> Vec<api::Input> {
    let inputs = spec
        .staging
        .iter()
        .flat_map(|staging| &staging.inputs)
        .cloned();
    inputs
        .map(|Input { source, path }| api::Input { source, path })
        .collect()
}

pub(super) fn outputs(spec: &JobSpec) -> Vec<api::Output> {
    let outputs = spec
        .staging
        .iter()
        .flat_map(|staging| &staging.outputs)
        .cloned();
    outputs
        .map(|Output { path, destination }| api::Output { path, destination })
        .collect()
}
