//! Requests of heads for the usage samples that a worker has taken.

use model::AttemptId;
use model::jobs::assignment::AttemptRef;
use model::jobs::usage_series::UsagePoint;
use model::users::UserName;
use serde::{Deserialize, Serialize};

use super::bounded;

/// See [`super::StreamRequest::Samples`]. The worker compares `owner`, the owner of the job, with
/// its own record before it responds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SamplesRequest {
    /// The series of a running or finished attempt.
    Series {
        /// The job's owner.
        owner: UserName,
        /// The attempt.
        attempt: AttemptId,
    },
    /// The samples of a running attempt, as they are taken. After a response without points, each
    /// frame is a [`UsagePoint`], until the attempt has ended.
    Follow {
        /// The job's owner.
        owner: UserName,
        /// The user who made the request. It counts against this user's limits on the node.
        requester: UserName,
        /// The attempt.
        attempt: AttemptId,
    },
    /// The latest sample of each of these attempts.
    Latest(#[serde(deserialize_with = "bounded::attempts")] Vec<AttemptRef>),
}

/// Response to a [`SamplesRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SamplesResponse {
    /// Points of one attempt, oldest first. Empty if the node has none.
    Points(#[serde(deserialize_with = "bounded::usage_points")] Vec<UsagePoint>),
    /// For each requested attempt in order, its latest sample if there is one.
    Latest(#[serde(deserialize_with = "bounded::latest_points")] Vec<Option<UsagePoint>>),
    /// Too many streams on the node, or of this user; with a message for people.
    Busy(String),
}
