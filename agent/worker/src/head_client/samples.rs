//! Handles requests of heads for the usage samples of this node's attempts.

use std::time::Duration;

use model::jobs::assignment::AttemptRef;
use model::{AttemptId, FencingToken};
use transport::message::{SamplesRequest, SamplesResponse};
use transport::{FrameSender, TransportError};

use super::client::HeadClient;

/// Interval at which a followed attempt is checked for a new sample.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(200);

/// Sends the response. `permit` is released before a stream begins, which has a limit per user.
pub(super) async fn serve(
    client: &HeadClient,
    request: SamplesRequest,
    sender: &mut FrameSender,
    permit: impl Send,
) -> Result<(), TransportError> {
    let runner = &client.runner;
    let response = match request {
        SamplesRequest::Latest(attempts) => {
            SamplesResponse::Latest(runner.samples().latest(&attempts))
        }
        SamplesRequest::Series { owner, attempt }
        | SamplesRequest::Follow { owner, attempt, .. }
            if !runner.is_owned_by(attempt, &owner).await =>
        {
            SamplesResponse::Points(Vec::new())
        }
        SamplesRequest::Series { attempt, .. } => {
            // The path does not depend on the fencing token.
            let dir = runner.attempt_dir(AttemptRef {
                attempt,
                fencing_token: FencingToken(0),
            });
            SamplesResponse::Points(runner.samples().series(&dir).await)
        }
        SamplesRequest::Follow {
            requester, attempt, ..
        } => match client.usage_streams.acquire(&requester) {
            Ok(_stream_permit) => {
                drop(permit);
                return follow(client, attempt, sender).await;
            }
            Err(reason) => SamplesResponse::Busy(reason),
        },
    };
    sender.send(&response).await
}

async fn follow(
    client: &HeadClient,
    attempt: AttemptId,
    sender: &mut FrameSender,
) -> Result<(), TransportError> {
    sender.send(&SamplesResponse::Points(Vec::new())).await?;
    let mut sent = None;
    while client.runner.is_running(attempt) {
        let latest = client.runner.samples().follow(attempt);
        if let Some(point) = latest.filter(|_| latest != sent) {
            sender.send(&point).await?;
            sent = latest;
        }
        tokio::select! {
            () = tokio::time::sleep(FOLLOW_INTERVAL) => {}
            () = sender.stopped() => break,
        }
    }
    Ok(())
}
