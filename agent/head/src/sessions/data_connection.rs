//! The second connection with a worker, for requests of this head: logs, files, usage and job
//! sessions. They share neither windows nor congestion control with heartbeats.
//!
//! Workers do not listen, so the head requests it in the session. It is closed when it is idle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::sleep;
use transport::message::ToWorker;
use transport::{Connection, Stream, TransportError};

use super::Session;

/// A connection without streams is closed after one to two of these intervals.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// Interval at which the request to connect is repeated. A worker ignores it until it has seen the
/// end of the previous connection.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

/// The data connection of a session.
#[derive(Default)]
pub(super) struct DataConnection {
    current: watch::Sender<Option<Connection>>,
    /// Held by the caller that requests the connection.
    requesting: Mutex<()>,
    /// True if a stream was opened in the current interval.
    was_used: AtomicBool,
}

impl Session {
    /// Opens a stream on the data connection. Waits without a timeout until the worker connects.
    ///
    /// # Errors
    /// If the session or the data connection ends.
    pub async fn open_stream(&self) -> Result<Stream, TransportError> {
        let connection = tokio::select! {
            connection = self.data_connection() => connection,
            error = self.connection.closed() => return Err(error),
        };
        connection.open().await
    }

    async fn data_connection(&self) -> Connection {
        let _requesting = self.data.requesting.lock().await;
        let mut changes = self.data.current.subscribe();
        loop {
            // Before the connection is read, so that it is not closed as idle in between.
            self.data.was_used.store(true, Ordering::SeqCst);
            let current = changes.borrow_and_update().clone();
            if let Some(connection) = current.filter(Connection::is_open) {
                return connection;
            }
            // If the queue is full, the next iteration tries again.
            let _ = self.outgoing.try_send(ToWorker::ConnectData);
            let _ = tokio::time::timeout(REQUEST_INTERVAL, changes.changed()).await;
        }
    }

    /// Keeps a data connection until it is idle or replaced, or the session ends.
    pub(super) async fn serve_data(&self, connection: Connection) {
        let current = &self.data.current;
        if let Some(previous) = current.send_replace(Some(connection.clone())) {
            previous.close("replaced by a new data connection");
        }
        while connection.is_open() {
            tokio::select! {
                _ = connection.closed() => {}
                _ = self.connection.closed() => connection.close("session ended"),
                // Runs under the lock of `current`.
                () = sleep(IDLE_INTERVAL) => current.send_modify(|_| {
                    let was_used = self.data.was_used.swap(false, Ordering::SeqCst);
                    if !was_used && !connection.has_streams() {
                        connection.close("idle");
                    }
                }),
            }
        }
        current.send_if_modified(|current| current.take_if(|it| !it.is_open()).is_some());
    }
}
