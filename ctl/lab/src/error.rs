//! The errors of this package.

use model::Rejection;

/// Why a trace cannot be read or replayed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A line of a trace is invalid.
    #[error("line {line}: {message}")]
    Line {
        /// Its number, from 1.
        line: usize,
        /// What is wrong, and in which field.
        message: String,
    },
    /// The state machine has rejected the nodes, users, projects, queues or policy.
    #[error("cannot set up the simulated cluster: {0}")]
    Setup(String),
    /// The program of a policy has failed, or a plan was invalid.
    #[error("policy {policy} failed after {seconds} simulated seconds: {message}")]
    Policy {
        /// The name of the policy.
        policy: String,
        /// Virtual time since the start of the trace.
        seconds: u64,
        /// What went wrong.
        message: String,
    },
    /// A plot cannot be drawn.
    #[error("cannot draw a plot: {0}")]
    Plot(String),
}

pub(crate) fn describe(rejection: Rejection) -> String {
    match rejection {
        Rejection::Invalid { field, message } | Rejection::QuotaExceeded { field, message } => {
            format!("{field}: {message}")
        }
        Rejection::LimitExceeded { name, limit } => format!("more than {limit} {name}"),
        other => format!("{other:?}"),
    }
}
