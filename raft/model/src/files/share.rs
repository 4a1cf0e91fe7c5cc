//! Jobs whose results their owners show to other users.

use alloc::collections::BTreeSet;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::users::UserName;

/// From this cluster version on, a change of guests applies to all corrections of a job.
pub const ALL_VERSIONS: u8 = 5;
/// Shared jobs of one owner.
pub const SHARED_JOBS_PER_USER_MAX: usize = 5_000;
/// Guests of one job.
pub const GUESTS_MAX: usize = 200;

/// The guests of a job and of its repairs. They see its state, its logs, and what it has written.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Share {
    /// The name of the job, for lists.
    pub name: String,
    /// Never empty.
    pub guests: BTreeSet<UserName>,
}
