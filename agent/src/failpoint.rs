//! Fault injection: stops this process at a named point of its disk writes.
//!
//! `GODOCKER_FAILPOINT=append-synced:40` sends SIGSTOP to the process the fortieth time that a head
//! reaches that [`raft::Failpoint`]. The test then cuts the power, kills the process or sends
//! SIGCONT. Without the variable nothing is checked.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::sys::signal::{Signal, raise};
use raft::{Failpoint, Failpoints};

use crate::error::AgentError;

/// Environment variable with the failpoint and the count, `name:count`.
pub(crate) const VARIABLE: &str = "GODOCKER_FAILPOINT";

/// Reads the failpoint from the environment.
///
/// # Errors
/// [`AgentError::Runtime`] if the value is malformed.
pub(crate) fn from_environment() -> Result<Failpoints, AgentError> {
    match std::env::var(VARIABLE) {
        Ok(text) => stop_at(&text),
        Err(_) => Ok(Failpoints::default()),
    }
}

fn stop_at(text: &str) -> Result<Failpoints, AgentError> {
    let (wanted, count) = parse(text).ok_or_else(|| AgentError::Runtime {
        reason: format!("{VARIABLE}={text} is invalid: use the form append-synced:40"),
    })?;
    let hits = AtomicU64::new(0);
    Ok(Failpoints::new(move |point| {
        if point == wanted && hits.fetch_add(1, Ordering::Relaxed) + 1 == count {
            raise(Signal::SIGSTOP).map_err(io::Error::from)?;
        }
        Ok(())
    }))
}

fn parse(text: &str) -> Option<(Failpoint, u64)> {
    let (name, count) = text.split_once(':')?;
    let point = Failpoint::ALL
        .into_iter()
        .find(|point| point.name() == name)?;
    let count = count.parse().ok().filter(|count| *count > 0)?;
    Some((point, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failpoint_parses_by_its_name() {
        for point in Failpoint::ALL {
            assert_eq!(parse(&format!("{}:3", point.name())), Some((point, 3)));
        }
        for wrong in ["append-synced", "append-synced:0", "nowhere:1", ":1", ""] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
