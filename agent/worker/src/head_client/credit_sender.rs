//! The sending side of credit-based flow control, for logs, files and archives.

use bytes::Bytes;
use transport::limits::DATA_WINDOW_FRAMES;
use transport::message::WindowUpdate;
use transport::{Stream, TransportError};

/// Sends frames with credit-based flow control.
pub(super) struct CreditSender<'a> {
    stream: &'a mut Stream,
    /// Frames sent and not yet acknowledged.
    in_flight: u32,
}

impl<'a> CreditSender<'a> {
    pub(super) fn new(stream: &'a mut Stream) -> CreditSender<'a> {
        CreditSender {
            stream,
            in_flight: 0,
        }
    }

    /// Sends a frame once the receiver's window allows it.
    pub(super) async fn send(&mut self, frame: Bytes) -> Result<(), TransportError> {
        while self.in_flight >= DATA_WINDOW_FRAMES {
            match self.stream.receiver.receive::<WindowUpdate>().await? {
                Some(WindowUpdate(count)) => self.in_flight = self.in_flight.saturating_sub(count),
                None => {
                    return Err(TransportError::Closed(
                        "the receiver closed the stream".into(),
                    ));
                }
            }
        }
        self.stream.sender.send_owned(frame).await?;
        self.in_flight += 1;
        Ok(())
    }

    /// Waits until the receiver stops reading.
    pub(super) async fn stopped(&mut self) {
        self.stream.sender.stopped().await;
    }
}
