//! Who has submitted a job, beyond its owner.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::id::JobId;

/// What a job remembers of its submitter.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Submitter {
    /// The job that has submitted it, the job that has submitted that one, and so on; at most
    /// [`crate::limits::ANCESTORS_MAX`].
    pub ancestors: Vec<JobId>,
    /// True if the submitter lacked the scope `read`. The job then lacks it too.
    pub lacks_read: bool,
    /// The schedule that has submitted it.
    pub schedule: Option<String>,
}
