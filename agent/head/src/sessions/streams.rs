//! Opens the stream of a session, and writes to it.

use tokio::sync::{mpsc, watch};
use transport::limits::SESSION_PRIORITY;
use transport::message::{HeartbeatAck, Hello, StreamRequest, ToWorker};
use transport::{Connection, FrameReceiver, FrameSender, TransportError};

pub(super) async fn open(
    connection: &Connection,
) -> Result<(Hello, FrameSender, FrameReceiver), TransportError> {
    let mut stream = connection.accept().await?;
    stream.sender.set_priority(SESSION_PRIORITY)?;
    let Some(StreamRequest::Session(hello)) = stream.receiver.receive_authorized().await? else {
        return Err(TransportError::Closed("expected a session request".into()));
    };
    Ok((hello, stream.sender, stream.receiver))
}

/// Sends heartbeat responses before commands, so that a long queue cannot let the lease expire.
pub(super) async fn write(
    mut sender: FrameSender,
    mut commands: mpsc::Receiver<ToWorker>,
    mut acks: watch::Receiver<Option<HeartbeatAck>>,
) -> Result<(), TransportError> {
    loop {
        let message = tokio::select! {
            biased;
            Ok(()) = acks.changed() => {
                let ack = acks.borrow_and_update().clone();
                ack.map(ToWorker::HeartbeatAck)
            }
            command = commands.recv() => match command {
                Some(command) => Some(command),
                None => return Ok(()),
            },
        };
        if let Some(message) = message {
            sender.send(&message).await?;
        }
    }
}
