//! Templates: job descriptions that users save to submit them later.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::request::JobRequest;

/// A template. Only its owner can see it.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Template {
    /// Template name.
    pub name: String,
    /// Time at which it was last saved.
    pub changed_at: String,
    /// The job request, which may be incomplete. Absent in lists.
    pub spec: Option<JobRequest>,
    /// The complete request, from a head before release 0.5.0 whose `spec` omits fields.
    pub request: Option<Box<JobRequest>>,
}

/// Response of `GET /templates`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TemplateList {
    /// The caller's templates, ordered by name.
    pub items: Vec<Template>,
}

impl Template {
    /// Its request with all fields; `None` in lists.
    pub fn full_request(&self) -> Option<&JobRequest> {
        self.request.as_deref().or(self.spec.as_ref())
    }
}
