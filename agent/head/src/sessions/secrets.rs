//! Serves the secret requests of a worker, beside its session.

use std::sync::Arc;

use model::NodeId;
use tokio::task::JoinSet;
use transport::message::StreamRequest;
use transport::{Stream, TransportError};

use super::{LeaderStatus, OPEN_TIMEOUT, Session};

/// Maximum number of concurrent secret requests of one worker.
const SECRET_REQUESTS_MAX: usize = 64;

/// Handles the worker's secret requests.
pub(super) async fn serve_secrets(
    session: &Session,
    status: Arc<dyn LeaderStatus>,
) -> Result<(), TransportError> {
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            stream = session.connection.accept(), if requests.len() < SECRET_REQUESTS_MAX => {
                let request = serve_secret(session.node, stream?, status.clone());
                requests.spawn(tokio::time::timeout(OPEN_TIMEOUT, request));
            }
            Some(_) = requests.join_next() => {}
        }
    }
}

async fn serve_secret(
    node: NodeId,
    mut stream: Stream,
    status: Arc<dyn LeaderStatus>,
) -> Result<(), TransportError> {
    if let Some(StreamRequest::Secrets(request)) = stream.receiver.receive_authorized().await? {
        stream.sender.send(&status.secrets(node, request)).await?;
    }
    stream.sender.finish()
}
