//! Logs and files that are streamed from a node to a caller.
//!
//! A stream holds its permits until it ends. It is aborted when the token is revoked, the server
//! stops, or the client reads nothing for [`WRITE_TIMEOUT`]. The connection cannot detect the
//! latter with HTTP/2, where a client that does not read still answers pings.
//!
//! An aborted stream ends with an error, so that clients do not mistake it for a complete one.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use model::JobId;
use model::store::StoreError;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::admission::pool::Permit;
use crate::backend::BackendError;
use crate::backend::files::Content;
use crate::limits::{NODE_TIMEOUT, STREAM_KEEP_ALIVE_INTERVAL, WRITE_TIMEOUT};
use crate::service::caller::Caller;
use crate::service::error::Code;

/// Content from a node. An error means that it is incomplete.
pub(crate) struct JobStream {
    channel: Arc<Mutex<Channel>>,
    _monitor: AbortOnDropHandle<()>,
}

/// State shared by the stream and its monitor.
struct Channel {
    /// Content, and the permits of the stream and of its node. `None` after the end.
    open: Option<(Content, (Permit, Permit))>,
    /// Time at which the last chunk was passed to the connection. `None` if it has asked for more
    /// since.
    last_chunk: Option<Instant>,
    /// Why the stream was aborted, until the error is passed to the connection.
    error: Option<BackendError>,
    waker: Option<Waker>,
}

impl Caller {
    /// Resolves when the caller may no longer access the files of a job: the server stops, the
    /// token or account becomes invalid, or the job is no longer visible to them.
    pub(crate) async fn access_revoked(&self, job: Option<JobId>) -> BackendError {
        loop {
            tokio::select! {
                () = self.service.stopping.cancelled() => return StoreError::Stopped.into(),
                () = sleep(STREAM_KEEP_ALIVE_INTERVAL) => {}
            }
            let snapshot = self.service.local_snapshot();
            let is_valid = self.is_valid(&snapshot.data, self.service.now());
            if !is_valid || !self.service.account_exists(&self.user).await {
                return BackendError::Rejected("the token is no longer valid".into());
            }
            let Some(job) = job else { continue };
            // Other errors, such as disk errors, do not mean that access was revoked.
            let result = self.find_results(&snapshot, job.into()).await;
            if result.is_err_and(|error| error.code == Code::NotFound) {
                return BackendError::Rejected("the job is no longer visible to you".into());
            }
        }
    }
}

impl JobStream {
    pub(crate) fn new(
        content: Content,
        caller: Caller,
        job: impl Into<Option<JobId>>,
        permits: (Permit, Permit),
    ) -> JobStream {
        let channel = Arc::new(Mutex::new(Channel {
            open: Some((content, permits)),
            last_chunk: None,
            error: None,
            waker: None,
        }));
        let shared = channel.clone();
        let job = job.into();
        let monitor = async move { monitor(shared, caller.access_revoked(job)).await };
        JobStream {
            channel,
            _monitor: AbortOnDropHandle::new(tokio::spawn(monitor)),
        }
    }
}

impl Stream for JobStream {
    type Item = Result<Bytes, BackendError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut channel = self.channel.lock().unwrap_or_else(PoisonError::into_inner);
        channel.last_chunk = None;
        if let Some(error) = channel.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        let Some((chunks, _)) = &mut channel.open else {
            return Poll::Ready(None);
        };
        let polled = chunks.poll_next_unpin(context);
        match &polled {
            Poll::Ready(Some(_)) => channel.last_chunk = Some(Instant::now()),
            Poll::Ready(None) => channel.open = None,
            Poll::Pending => channel.waker = Some(context.waker().clone()),
        }
        polled
    }
}

impl Drop for JobStream {
    /// Stops the transfer on the node immediately, without waiting for the monitor to end.
    fn drop(&mut self) {
        let mut channel = self.channel.lock().unwrap_or_else(PoisonError::into_inner);
        let open = channel.open.take();
        drop(channel);
        drop(open);
    }
}

/// Aborts the stream when access is revoked or the client stalls. Ends with the body.
async fn monitor(channel: Arc<Mutex<Channel>>, revoked: impl Future<Output = BackendError>) {
    let mut revoked = pin!(revoked);
    let error = loop {
        let previous = channel
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .last_chunk;
        let due = previous.unwrap_or_else(Instant::now) + WRITE_TIMEOUT;
        tokio::select! {
            error = &mut revoked => break error,
            () = sleep_until(due) => {}
        }
        let last_chunk = channel
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .last_chunk;
        // If the time has changed, another chunk was passed on.
        if previous.is_some() && last_chunk == previous {
            let seconds = WRITE_TIMEOUT.as_secs();
            break BackendError::Rejected(format!("the client read nothing for {seconds} s"));
        }
    };
    let mut channel = channel.lock().unwrap_or_else(PoisonError::into_inner);
    let open = channel.open.take();
    if open.is_some() {
        channel.error = Some(error);
    }
    let waker = channel.waker.take();
    drop(channel);
    drop(open);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Waits for the response of a node, for at most [`NODE_TIMEOUT`].
pub(crate) async fn from_node<T>(
    response: impl Future<Output = Result<T, BackendError>>,
) -> Result<T, BackendError> {
    let timed_out = |_| Err(BackendError::Unreachable("request timed out".into()));
    (timeout(NODE_TIMEOUT, response).await).unwrap_or_else(timed_out)
}
