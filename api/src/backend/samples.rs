//! Access to the usage samples that nodes take of their attempts.

use futures_util::stream::BoxStream;
use model::jobs::assignment::AttemptRef;
use model::jobs::usage_series::UsagePoint;
use model::users::UserName;
use model::{AttemptId, NodeId};

use super::BackendError;

/// Samples as they are taken. Dropping the stream stops it on the node.
pub type PointStream = BoxStream<'static, Result<UsagePoint, BackendError>>;

/// An attempt, and what its node needs to know to respond.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptLocation {
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that runs or ran it.
    pub node: NodeId,
    /// The owner of the job.
    pub owner: UserName,
}

/// Access to usage samples. For the errors, see [`BackendError`].
#[async_trait::async_trait]
pub trait SampleBackend: Send + Sync {
    /// The series of an attempt; empty if the node has none.
    async fn series(&self, at: AttemptLocation) -> Result<Vec<UsagePoint>, BackendError>;

    /// The samples of an attempt until it has ended. Counts against the limits of the requester.
    async fn follow(
        &self,
        at: AttemptLocation,
        requester: UserName,
    ) -> Result<PointStream, BackendError>;

    /// For each of these attempts of one node in order, its latest sample if there is one.
    async fn latest(
        &self,
        node: NodeId,
        attempts: Vec<AttemptRef>,
    ) -> Result<Vec<Option<UsagePoint>>, BackendError>;
}
