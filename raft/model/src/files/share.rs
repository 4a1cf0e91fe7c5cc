//! Jobs whose results their owners show to other users.

use alloc::collections::BTreeSet;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::jobs::study::StepName;
use crate::users::UserName;

/// Shared jobs of one owner.
pub const SHARED_JOBS_PER_USER_MAX: usize = 5_000;
/// The versions of a step that stay shared, which are those that its study remembers.
pub const SHARED_VERSIONS_MAX: usize = 21;
/// Guests of one job.
pub const GUESTS_MAX: usize = 200;

/// The guests of a job and of its repairs. They see its state, its logs, and what it has written.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Share {
    /// The name of the job, for lists.
    pub name: String,
    /// Never empty.
    pub guests: BTreeSet<UserName>,
    /// Set if the job is or was a step of a study.
    #[serde(default, with = "versioned::Since::<5>")]
    pub step: Option<StepName>,
}
