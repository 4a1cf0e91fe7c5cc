//! What clients request before they submit a job: a token, and the choices for its options.

use std::collections::{BTreeMap, BTreeSet};

use api_types::query::JobQuery;
use axum::extract::State;
use model::jobs::image;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Reply, document};
use crate::front_end::extract::Json;
use crate::limits::PAGE_MAX;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// Labels of nodes that one request reads. Anyone can send such requests.
const LABELS_READ_MAX: usize = 10_000;

#[derive(Deserialize)]
pub(super) struct Credentials {
    user: String,
    apikey: String,
}

/// Names only: no paths, no nodes, and nothing that has an access list.
#[derive(Default)]
pub(crate) struct Choices {
    /// The volumes that everyone may mount, and whether they are writable.
    pub(crate) volumes: Vec<(String, bool)>,
    /// The values of each label.
    pub(crate) labels: BTreeMap<String, BTreeSet<String>>,
}

impl Service {
    /// Returns the names of volumes and labels, if the policy publishes them. Needs no token.
    fn public_choices(&self) -> Choices {
        let state = self.state();
        if state.policy().safety.hides_config {
            return Choices::default();
        }
        let volumes = state.volumes().filter(|volume| volume.access.everyone);
        let all = state.nodes().flat_map(|node| &node.labels);
        let mut labels: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (key, value) in all.take(LABELS_READ_MAX).filter(|it| !it.1.is_empty()) {
            labels.entry(key.clone()).or_default().insert(value.clone());
        }
        Choices {
            volumes: volumes.map(|it| (it.name.clone(), it.writable)).collect(),
            labels,
        }
    }
}

/// The API key is a token. It is returned unchanged, because Galaxy authenticates only once.
pub(super) async fn authenticate(
    State(service): State<Service>,
    request: RequestInfo,
    Json(credentials): Json<Credentials>,
) -> Reply {
    let hint = "use a token from `goctl token create` as the API key";
    let wrong = Error::new(Code::BadCredentials, "wrong user name or API key", hint);
    match service.authenticate(&credentials.apikey, request).await {
        Ok(caller) if caller.name().0 == credentials.user => {
            Ok(axum::Json(json!({"token": credentials.apikey})))
        }
        Err(error) if error.code != Code::Unauthenticated => Err(error),
        Ok(_) | Err(_) => Err(wrong),
    }
}

/// Clients request this without a token, and reject volumes and labels that it lacks.
pub(super) async fn show(State(service): State<Service>) -> axum::Json<Value> {
    let choices = service.public_choices();
    let volumes = choices.volumes.iter();
    let volumes =
        volumes.map(|(name, writable)| json!({"name": name, "acl": document::acl(*writable)}));
    let labels = choices.labels.iter();
    let labels = labels.map(|(name, values)| json!({"name": name, "value": values}));
    axum::Json(json!({
        "images": [],
        "volumes": volumes.collect::<Value>(),
        "constraints": labels.collect::<Value>(),
        "executor_features": ["kill", "pause"],
    }))
}

/// The images that the client accepts without `--external_image`: those that the policy allows by
/// name, and those of the caller's latest jobs.
pub(super) async fn list_images(caller: Caller) -> Reply {
    let policy = caller.show_policy()?.jobs.unwrap_or_default();
    let rules = policy.image_rules.iter();
    let named = rules.filter(|rule| rule.allow && !rule.pattern.contains('*'));
    let mut images: BTreeSet<_> = named.map(|rule| image::familiar(&rule.pattern)).collect();
    let query = JobQuery {
        include_finished: Some(true),
        limit: Some(PAGE_MAX),
        ..JobQuery::default()
    };
    let visited = caller.visit_jobs(&query, |job, spec| {
        images.insert(document::image(job, spec).to_owned());
    });
    visited.await?;
    images.remove("");
    Ok(axum::Json(json!(images)))
}
