//! Converts the placement options of a job request, and back.

use std::sync::Arc;

use api_types::jobs::request::{JobRequest, Placement};
use api_types::problem::FieldError;
use model::limits::SELECTORS_MAX;
use model::nodes::label::LabelSelector;
use model::scheduling::placement::{PlacementSpec, Strategy};

use super::convert_enum;

/// The placement options of a request; `None` if it has none.
pub(super) fn spec(request: &JobRequest) -> Result<Option<Arc<PlacementSpec>>, FieldError> {
    let placement = PlacementSpec {
        required: selectors("constraints", &request.constraints)?,
        preferred: selectors("preferences", &request.preferences)?,
        exclusive: request.exclusive,
        strategy: request.placement.map(strategy_from_api),
        // Scripts for Slurm request one node by habit, also for arrays.
        nodes: request.nodes.filter(|nodes| *nodes != 1),
    };
    Ok((placement != PlacementSpec::default()).then(|| Arc::new(placement)))
}

/// Adds placement options to a request.
pub(super) fn with_request(request: JobRequest, placement: &PlacementSpec) -> JobRequest {
    let texts = |selectors: &[LabelSelector]| selectors.iter().map(ToString::to_string).collect();
    JobRequest {
        constraints: texts(&placement.required),
        preferences: texts(&placement.preferred),
        exclusive: placement.exclusive,
        placement: placement.strategy.map(strategy),
        nodes: placement.nodes,
        // The array of a gang follows from its nodes.
        array: request.array.filter(|_| placement.nodes.is_none()),
        ..request
    }
}

fn selectors(field: &str, texts: &[String]) -> Result<Vec<LabelSelector>, FieldError> {
    let selectors = match texts.len() {
        ..=SELECTORS_MAX => texts.iter().map(|text| text.parse()).collect(),
        count => Err(format!("{count} labels, at most {SELECTORS_MAX}")),
    };
    selectors.map_err(|message| FieldError {
        field: field.into(),
        message,
        hint: "give one label each, for example ssd or arch=arm64; `goctl nodes` shows them".into(),
    })
}

convert_enum! {
    strategy, strategy_from_api: Strategy => Placement,
    [Pack, Spread]
}
