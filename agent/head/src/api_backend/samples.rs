//! Requests usage samples from workers.

use std::sync::Arc;

use api::backend::BackendError;
use api::backend::files::FileError;
use api::backend::samples::{AttemptLocation, PointStream, SampleBackend};
use futures_util::{StreamExt, stream};
use model::NodeId;
use model::jobs::assignment::AttemptRef;
use model::jobs::usage_series::UsagePoint;
use model::text::truncated;
use model::users::UserName;
use transport::Stream;
use transport::limits::USAGE_POINT_FRAME_MAX;
use transport::message::{SamplesRequest, SamplesResponse, StreamRequest};

use super::worker_client;
use crate::sessions::Sessions;

/// The samples of the workers that have a session with this head.
pub(super) struct WorkerSamples(pub(super) Arc<Sessions>);

impl WorkerSamples {
    async fn request_points(
        &self,
        node: NodeId,
        request: SamplesRequest,
    ) -> Result<(Vec<UsagePoint>, Stream), BackendError> {
        match worker_client::call(&self.0, node, StreamRequest::Samples(request)).await? {
            (SamplesResponse::Points(points), stream) => Ok((points, stream)),
            (SamplesResponse::Busy(reason), _) => {
                Err(BackendError::File(FileError::Retry, truncated(reason)))
            }
            (SamplesResponse::Latest(_), _) => Err(unexpected_response()),
        }
    }
}

#[async_trait::async_trait]
impl SampleBackend for WorkerSamples {
    async fn series(&self, at: AttemptLocation) -> Result<Vec<UsagePoint>, BackendError> {
        let request = SamplesRequest::Series {
            owner: at.owner,
            attempt: at.attempt,
        };
        Ok(self.request_points(at.node, request).await?.0)
    }

    async fn follow(
        &self,
        at: AttemptLocation,
        requester: UserName,
    ) -> Result<PointStream, BackendError> {
        let request = SamplesRequest::Follow {
            owner: at.owner,
            requester,
            attempt: at.attempt,
        };
        let (_, mut stream) = self.request_points(at.node, request).await?;
        stream.receiver.set_limit(USAGE_POINT_FRAME_MAX);
        let points = stream::try_unfold(stream, |mut stream| async move {
            match stream.receiver.receive::<UsagePoint>().await {
                Ok(point) => Ok(point.map(|point| (point, stream))),
                Err(error) => Err(BackendError::Unreachable(error.to_string())),
            }
        });
        Ok(points.boxed())
    }

    async fn latest(
        &self,
        node: NodeId,
        attempts: Vec<AttemptRef>,
    ) -> Result<Vec<Option<UsagePoint>>, BackendError> {
        let request = StreamRequest::Samples(SamplesRequest::Latest(attempts));
        match worker_client::call(&self.0, node, request).await?.0 {
            SamplesResponse::Latest(points) => Ok(points),
            SamplesResponse::Points(_) | SamplesResponse::Busy(_) => Err(unexpected_response()),
        }
    }
}

fn unexpected_response() -> BackendError {
    BackendError::Unreachable("its response does not match the request".into())
}
