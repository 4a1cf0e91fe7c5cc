//! Closes connections whose client does not read the response, and connections that are evicted.
//!
//! HTTP/1.1 servers have no write timeout of their own: without this one, a client that does not
//! read keeps its connection open forever. Read timeouts are part of the server's configuration.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::limits::WRITE_TIMEOUT;

/// A stream that fails when a write makes no progress for [`WRITE_TIMEOUT`], or when it is closed.
#[derive(Debug)]
pub(crate) struct WriteTimeout<S> {
    inner: S,
    /// Runs while a write is pending.
    write_timer: Option<Pin<Box<Sleep>>>,
    is_enabled: Arc<AtomicBool>,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl<S> WriteTimeout<S> {
    pub(crate) fn new(inner: S, close: CancellationToken, is_enabled: Arc<AtomicBool>) -> Self {
        WriteTimeout {
            inner,
            write_timer: None,
            is_enabled,
            closed: Box::pin(close.cancelled_owned()),
        }
    }

    /// Fails if the stream was closed. Otherwise the current task is woken when it is closed.
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.closed.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }

    fn apply_timeout<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.write_timer = None;
            return polled;
        }
        self.check_open(context)?;
        if !self.is_enabled.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        let write_timer = self
            .write_timer
            .get_or_insert_with(|| Box::pin(sleep(WRITE_TIMEOUT)));
        write_timer
            .as_mut()
            .poll(context)
            .map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_read(context, buffer);
        if polled.is_pending() {
            self.check_open(context)?;
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.apply_timeout(polled, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(context, bytes);
        self.apply_timeout(polled, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_flush(context);
        self.apply_timeout(polled, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_shutdown(context);
        self.apply_timeout(polled, context)
    }
}
