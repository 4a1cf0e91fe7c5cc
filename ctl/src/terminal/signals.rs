//! Signals that terminate goctl, and the console events that stand for them on Windows.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

/// The number of SIGINT.
pub const SIGINT: u8 = 2;

/// The signals that would terminate goctl before it has restored the terminal.
pub struct Signals(Listeners);

#[cfg(unix)]
type Listeners = (Signal, Signal, Signal, Signal);
#[cfg(windows)]
type Listeners = (CtrlClose, CtrlC, CtrlBreak, CtrlShutdown);

impl Signals {
    /// Handles SIGHUP, SIGINT, SIGQUIT and SIGTERM from now on.
    ///
    /// # Errors
    /// Returns the error of the system.
    pub fn new() -> io::Result<Signals> {
        #[cfg(unix)]
        let signals = (
            signal(SignalKind::hangup())?,
            signal(SignalKind::interrupt())?,
            signal(SignalKind::quit())?,
            signal(SignalKind::terminate())?,
        );
        #[cfg(windows)]
        let signals = (
            windows::ctrl_close()?,
            windows::ctrl_c()?,
            windows::ctrl_break()?,
            windows::ctrl_shutdown()?,
        );
        Ok(Signals(signals))
    }

    /// Waits for a signal and returns its number. Cancel safe.
    pub async fn next(&mut self) -> u8 {
        let (hangup, interrupt, quit, terminate) = &mut self.0;
        tokio::select! {
            _ = hangup.recv() => 1,
            _ = interrupt.recv() => SIGINT,
            _ = quit.recv() => 3,
            _ = terminate.recv() => 15,
        }
    }
}
