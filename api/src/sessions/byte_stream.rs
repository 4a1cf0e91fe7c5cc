//! The session of a forwarded port as a stream of bytes.

use std::io;

use api_types::sessions::EndReason;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt, future, stream};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};
use tokio_util::sync::{PollSendError, PollSender};

use super::{JobSession, SessionOutput};
use crate::backend::sessions::{Input, Output};

/// The session takes no more input.
struct Closed;

impl From<PollSendError<Input>> for Closed {
    fn from(_: PollSendError<Input>) -> Closed {
        Closed
    }
}

impl From<Closed> for io::Error {
    fn from(Closed: Closed) -> io::Error {
        io::ErrorKind::BrokenPipe.into()
    }
}

impl JobSession {
    /// Reading fails if the session ends before the job has closed the connection, so that its data
    /// does not look complete.
    pub(crate) fn into_byte_stream(self) -> impl AsyncRead + AsyncWrite + Send + Unpin {
        let chunks = stream::try_unfold(self.output, next_chunk).boxed().fuse();
        let sink = PollSender::new(self.input.0).with(to_input);
        tokio::io::join(
            StreamReader::new(chunks),
            SinkWriter::new(CopyToBytes::new(sink)),
        )
    }
}

fn to_input(data: Bytes) -> future::Ready<Result<Input, Closed>> {
    future::ok(Input::Data(data))
}

async fn next_chunk(mut output: SessionOutput) -> io::Result<Option<(Bytes, SessionOutput)>> {
    match output.next().await {
        Output::Stdout(data) | Output::Stderr(data) => Ok(Some((data, output))),
        Output::End(end) if end.reason != EndReason::Closed => Err(io::Error::other(end.message)),
        Output::Eof | Output::End(_) => Ok(None),
    }
}
