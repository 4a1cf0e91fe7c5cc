//! Templates: job descriptions that users save to submit them later.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::files::upload::Digest;
use crate::unit::Timestamp;
use crate::users::UserName;

/// The owner of the templates that describe the apps of the site. No account has this name.
pub const SITE: UserName = UserName(String::new());
/// The projects to which one analysis is offered.
pub const OFFER_PROJECTS_MAX: usize = 32;

/// A saved job description. It may be incomplete, and is validated only when it is submitted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Template {
    /// The owner. Nobody else can see it, unless it is an analysis.
    pub user: UserName,
    /// The name, unique among the templates of the owner.
    pub name: String,
    /// The job request or the analysis of the REST API in JSON. The state machine does not
    /// interpret it.
    pub request: String,
    /// When it was last saved. `apply` sets it.
    pub changed_at: Timestamp,
    /// The uploads that the request names. They are kept as long as the template.
    #[serde(default, with = "versioned::Since::<2>")]
    pub uploads: Vec<Digest>,
    /// True if it was saved without the scope `read`, which the jobs of its schedules then lack
    /// too. `apply` sets it.
    #[serde(default, with = "versioned::Since::<3>")]
    pub lacks_read: bool,
    /// Set if it is an analysis (ADR 70).
    #[serde(default, with = "versioned::Since::<4>")]
    pub offer: Option<Offer>,
}

/// Who may run an analysis, besides its owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Offer {
    /// The members of these projects.
    pub projects: BTreeSet<String>,
}
