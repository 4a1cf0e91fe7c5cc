//! The ways in which a program fails.

use std::io;
use std::path::PathBuf;

use model::Millis;

/// Why a program gave no usable answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PluginError {
    #[error("the program must be in {} (node.scheduler_programs) on every head", .0.display())]
    NotAllowed(PathBuf),
    #[error("cannot start the program: {0}")]
    Start(io::Error),
    #[error("cannot start the program as the user nobody: {0}")]
    StartUnprivileged(io::Error),
    #[error("the program did not read its request within {} ms", .0.0)]
    WriteTimeout(Millis),
    #[error("the program did not answer within {} ms (does it flush standard output?)", .0.0)]
    ReadTimeout(Millis),
    /// Usually, it has exited.
    #[error("the program closed its standard input or output")]
    Closed,
    #[error("invalid answer: {0}")]
    Invalid(String),
    #[error("cannot communicate with the program: {0}")]
    Io(#[from] io::Error),
}
