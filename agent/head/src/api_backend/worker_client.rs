//! RPC client for workers.

use std::time::Duration;

use agent_core::activity;
use api::backend::files::FileError;
use api::backend::{BackendError, LogRequest, LogResponse, LogStart};
use model::NodeId;
use model::text::truncated;
use tokio::time::timeout;
use transport::message::{self, StreamRequest};
use transport::{Stream, TransportError};

use super::download;
use crate::sessions::Sessions;

/// Timeout for the first frame of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for removing or describing a directory, which may have millions of files.
const WALK_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Sends a request to a node and waits for the first frame of the response.
pub(crate) async fn call<T: serde::de::DeserializeOwned>(
    sessions: &Sessions,
    node: NodeId,
    request: StreamRequest,
) -> Result<(T, Stream), BackendError> {
    let session = sessions.get(node);
    let not_connected = || BackendError::Unreachable("it is not connected to this head".into());
    let session = session.ok_or_else(not_connected)?;
    let limit = match &request {
        StreamRequest::Files(files)
            if matches!(
                files.operation,
                message::FileOperation::Remove | message::FileOperation::Fingerprints(_)
            ) =>
        {
            WALK_TIMEOUT
        }
        _ => RESPONSE_TIMEOUT,
    };
    let exchange = async {
        let mut stream = session.open_stream().await?;
        if let Some(id) = api::backend::request_id() {
            activity::node_request("request sent to a node", &id, Some(node), &request);
            stream.sender.send(&StreamRequest::RequestId(id)).await?;
        }
        stream.sender.send(&request).await?;
        let response = stream.receiver.receive::<T>().await?;
        let response =
            response.ok_or_else(|| TransportError::Closed("the node closed the stream".into()))?;
        Ok::<_, TransportError>((response, stream))
    };
    match timeout(limit, exchange).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(BackendError::Unreachable(error.to_string())),
        Err(_) => {
            let seconds = limit.as_secs();
            Err(BackendError::Unreachable(format!(
                "no response within {seconds} s"
            )))
        }
    }
}

/// Opens the stdout or stderr of an attempt.
pub(super) async fn open_log(
    sessions: &Sessions,
    request: LogRequest,
) -> Result<LogResponse, BackendError> {
    let log = message::LogRequest {
        requester: request.requester,
        attempt: request.attempt,
        stream: request.stream,
        start: match request.position {
            LogStart::Offset(offset) => message::LogStart::Offset(offset),
            LogStart::BeforeEnd(count) => message::LogStart::BeforeEnd(count),
        },
        follow: request.follow,
    };
    let request_message = StreamRequest::Log {
        owner: request.owner,
        request: log,
    };
    match call::<message::LogResponse>(sessions, request.node, request_message).await? {
        (message::LogResponse::Missing, _) => Err(BackendError::Missing),
        (message::LogResponse::Busy(reason), _) => {
            Err(BackendError::File(FileError::Retry, truncated(reason)))
        }
        (message::LogResponse::Found { offset }, stream) => Ok(LogResponse {
            offset,
            chunks: download::content(stream, None),
        }),
    }
}
