//! Finds the job of a step of a study.

use api_types::studies::{Study, StudyQuery};

use crate::client::{Client, Request, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::output::format::sanitize;
use crate::parse::selector::StepName;

pub(super) async fn job(client: &Client, name: &StepName) -> Result<u64, CliError> {
    let query = StudyQuery {
        version: name.version,
    };
    let request = Request::get(format!("/studies/{}", percent_encode(&name.study)));
    let study: Study = client.request_json(&request.query(&query)?).await?;
    let found = study.steps.iter().find(|step| step.name == name.step);
    found.map(|step| step.job).ok_or_else(|| {
        let names = Vec::from_iter(study.steps.iter().map(|step| step.name.as_str()));
        let message = format!("study {} has no step {}", study.name, name.step);
        let hint = format!("its steps are {}", names.join(", "));
        CliError::new(ErrorKind::NotFound, sanitize(&message)).hint(sanitize(&hint))
    })
}
