//! Keeps a response that an app sends before it has read the request, such as a 413.
//!
//! Such an app closes the connection while the body is still on its way. Neither the failed write
//! to the app nor the unread data of the client may end a connection before the response is out.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};
use tokio::io::AsyncWrite;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::{Body, BoxError};

/// How long the rest of a request is read and discarded.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);

/// The sending half of a connection to an app. After its first error it discards all data, so that
/// only the receiving half decides how the exchange ends.
pub(crate) struct QuietWriter<W>(pub(crate) Option<W>);

/// The body of a request over HTTP/1. If it is dropped early, the rest is read and discarded
/// (lingering close). Closing a socket with unread data resets it, and the response is lost.
pub(crate) struct LingeringBody(pub(crate) Body);

impl<W: Unpin> QuietWriter<W> {
    fn poll<T>(
        &mut self,
        discarded: T,
        operation: impl FnOnce(Pin<&mut W>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Some(writer) = &mut self.0
            && let Ok(done) = ready!(operation(Pin::new(writer)))
        {
            return Poll::Ready(Ok(done));
        }
        self.0 = None;
        Poll::Ready(Ok(discarded))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for QuietWriter<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(data.len(), |writer| writer.poll_write(context, data))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll((), |writer| writer.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll((), |writer| writer.poll_shutdown(context))
    }
}

impl hyper::body::Body for LingeringBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.0).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.0 = Body::default();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for LingeringBody {
    fn drop(&mut self) {
        if !self.0.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            let mut rest = std::mem::take(&mut self.0);
            runtime.spawn(async move {
                let discard = async { while let Some(Ok(_)) = rest.frame().await {} };
                let _ = timeout(LINGER_TIMEOUT, discard).await;
            });
        }
    }
}
