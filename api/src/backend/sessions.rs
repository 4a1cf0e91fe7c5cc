//! Sessions in the attempts of any node.

use std::pin::Pin;

use bytes::Bytes;
use futures_util::Stream;
use model::users::UserName;
use model::{AttemptId, NodeId};
use tokio::sync::mpsc;

use super::BackendError;

pub use api_types::sessions::{
    ClientMessage, EndReason, ProcessExit, Program, SessionEnd, SessionInfo, SessionRequest,
    WindowSize,
};

/// A request to open a session.
#[derive(Debug)]
pub struct OpenSession {
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that runs it.
    pub node: NodeId,
    /// The user, who owns the job.
    pub owner: UserName,
    /// What to open.
    pub request: SessionRequest,
    /// The input. It is consumed independently of the output, and dropped when the session ends.
    pub input: mpsc::Receiver<Input>,
}

/// An open session.
pub struct NodeSession {
    /// What the node has opened.
    pub info: SessionInfo,
    /// Ends without [`Output::End`] if the node is lost. Dropping it ends the session.
    pub output: Pin<Box<dyn Stream<Item = Output> + Send>>,
}

/// Input of a session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Standard input, or data for the port. Any length.
    Data(Bytes),
    /// End of input, a new size, or a signal.
    Control(ClientMessage),
}

/// Output of a session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Standard output, or data from the port: at most `DATA_BYTES_MAX` bytes.
    Stdout(Bytes),
    /// Standard error.
    Stderr(Bytes),
    /// End of the data from the port.
    Eof,
    /// The last item.
    End(SessionEnd),
}

/// Why a session cannot be opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionError {
    /// The attempt does not run on the node.
    NotRunning,
    /// The node has too many sessions; with a message for people.
    Busy(String),
    /// The node has refused it, for this reason.
    Failed(String),
    /// The request has failed.
    Backend(BackendError),
}
