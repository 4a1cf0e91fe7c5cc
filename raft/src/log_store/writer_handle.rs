//! Runs the log writer on its own thread, or as a task in the simulator.

use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::Notify;

use super::writer::LogWriter;
use crate::env::Env;
use crate::thread::JoinOnDrop;

/// A running writer.
pub(crate) enum WriterHandle {
    Thread(JoinOnDrop),
    Inline {
        writer: Arc<Mutex<LogWriter>>,
        wake: Arc<Notify>,
    },
}

impl WriterHandle {
    pub(crate) fn start(writer: LogWriter) -> io::Result<WriterHandle> {
        let env = writer.shared.env.clone();
        if env.has_threads() {
            let thread = JoinOnDrop::start("raft-log", move || writer.run())?;
            return Ok(WriterHandle::Thread(thread));
        }
        let (writer, wake) = (Arc::new(Mutex::new(writer)), Arc::new(Notify::new()));
        tokio::spawn(write(Arc::downgrade(&writer), wake.clone(), env));
        Ok(WriterHandle::Inline { writer, wake })
    }

    /// Signals that operations are queued.
    pub(crate) fn wake(&self) {
        match self {
            WriterHandle::Thread(_) => {}
            WriterHandle::Inline { wake, .. } => wake.notify_one(),
        }
    }

    /// Waits until all queued operations are written. Blocks.
    pub(crate) fn end(&self) {
        match self {
            WriterHandle::Thread(thread) => thread.join(),
            WriterHandle::Inline { writer, wake } => {
                write_queued(writer);
                wake.notify_one();
            }
        }
    }
}

/// Writes queued operations, each time after the simulated disk latency.
async fn write(writer: Weak<Mutex<LogWriter>>, wake: Arc<Notify>, env: Env) {
    loop {
        wake.notified().await;
        env.latency().await;
        let Some(writer) = writer.upgrade() else {
            return;
        };
        write_queued(&writer);
    }
}

fn write_queued(writer: &Mutex<LogWriter>) {
    let mut writer = writer.lock().unwrap_or_else(PoisonError::into_inner);
    while writer.write_queued() {}
}

impl Drop for WriterHandle {
    fn drop(&mut self) {
        self.wake();
    }
}
