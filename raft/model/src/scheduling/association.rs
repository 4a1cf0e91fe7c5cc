//! What the scheduler remembers of a user in a project: an association, as in Slurm.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::decay::DecayedUsage;
use crate::limits::RUNTIME_SAMPLES_MAX;
use crate::unit::{Millis, Timestamp};

/// A user in a project. It exists from the user's first placement in the project.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Association {
    /// The resources of the user's attempts in the project, from their placement to their end.
    pub usage: DecayedUsage,
    /// When a job last came to the head of the queue because it had waited for
    /// [`crate::scheduling::policy::SchedulerPolicy::max_wait`].
    pub promoted_at: Option<Timestamp>,
    /// That job, until it starts.
    #[serde(default, with = "versioned::Since::<2>")]
    pub promoted_job: Option<crate::JobId>,
    /// The last attempts that ran to their end, oldest first. They predict the next ones.
    pub runtimes: Vec<RuntimeSample>,
}

/// How long an attempt ran.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuntimeSample {
    /// The time limit of its job.
    pub time_limit: Option<Millis>,
    /// The time from its placement to its end, without suspensions.
    pub elapsed: Millis,
}

impl Association {
    pub(crate) fn record_runtime(&mut self, sample: RuntimeSample) {
        if self.runtimes.len() >= RUNTIME_SAMPLES_MAX {
            self.runtimes.remove(0);
        }
        self.runtimes.push(sample);
    }
}
