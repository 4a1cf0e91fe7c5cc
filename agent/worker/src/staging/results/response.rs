//! The response of a head to a request for results.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::time::{Duration, Instant};

use agent_core::backoff::Backoff;
use bytes::{Buf, Bytes};
use model::files::lineage::{ListedResult, ResultPart};
use safepath::PathError;
use tokio::sync::mpsc;
use transport::duplex;
use transport::message::{CallError, CallRequest, Chunk};

use super::Taken;
use crate::calls::CallClient;
use crate::staging::{TransferError, describe_fetch};
use crate::uploads::AttemptUploads;

/// How long a request is repeated while a node with results does not respond.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(50),
    max: Duration::from_secs(3),
};

pub(super) type Part = ResultPart<Chunk>;

/// As a reader, it yields the archive.
pub(super) struct Response<'a> {
    transfer: &'a AttemptUploads,
    _sender: mpsc::Sender<()>,
    receiver: duplex::Receiver<Part>,
    current: Bytes,
    /// The part that has followed the data.
    pub(super) end: Option<Part>,
    pub(super) taken: Taken,
    pub(super) listed: Vec<ListedResult>,
}

/// Repeats a request until `read` has got all of a response, which it tells by returning
/// [`ResultPart::Complete`]. Waits as long as no head serves it. Blocks.
pub(super) fn request(
    calls: &CallClient,
    transfer: &AttemptUploads,
    request: &CallRequest,
    mut read: impl FnMut(Response<'_>) -> Result<Part, PathError>,
) -> Result<(), TransferError> {
    let first_head = u64::from(transfer.assignment.attempt.task.index);
    let mut unavailable_since = None;
    for tries in 1.. {
        let called = transfer.block_on(async {
            let stream = calls.call(request, first_head + u64::from(tries)).await?;
            Ok(duplex::split(stream))
        });
        let last = match called.map_err(|error| describe_fetch(PathError::Reader(error)))? {
            Ok(parts) => read(Response::new(transfer, parts)).map_err(describe_fetch)?,
            Err(CallError::Unavailable(_)) => Part::Busy,
            Err(CallError::Refused(reason)) => Part::Refused(reason),
        };
        match last {
            Part::Complete => break,
            Part::Unavailable(_)
                if unavailable_since.get_or_insert_with(Instant::now).elapsed()
                    < UNAVAILABLE_TIMEOUT => {}
            Part::Unavailable(reason) | Part::Refused(reason) => return Err(reason.into()),
            Part::Busy
            | Part::Top(_)
            | Part::Data(_)
            | Part::Local(_)
            | Part::Note(_)
            | Part::Origin(..)
            | Part::Listed(_)
            | Part::Unlisted => {}
        }
        std::thread::sleep(BACKOFF.delay(tries));
    }
    Ok(())
}

impl<'a> Response<'a> {
    fn new(
        transfer: &'a AttemptUploads,
        (sender, receiver): (mpsc::Sender<()>, duplex::Receiver<Part>),
    ) -> Response<'a> {
        Response {
            transfer,
            _sender: sender,
            receiver,
            current: Bytes::new(),
            end: None,
            taken: Taken::default(),
            listed: Vec::new(),
        }
    }

    /// A head that has left counts as busy: another one serves the request.
    pub(super) fn receive(&mut self) -> Result<Part, PathError> {
        self.next_part().map_err(PathError::Reader)
    }

    fn next_part(&mut self) -> io::Result<Part> {
        let part = self.transfer.block_on(self.receiver.receive())?;
        Ok(part.unwrap_or(Part::Busy))
    }
}

impl Read for Response<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() && self.end.is_none() {
            match self.next_part()? {
                Part::Data(Chunk(bytes)) => self.current = bytes,
                Part::Note(line) => self.taken.notes.push(line),
                Part::Origin(path, origin) => {
                    let path = OsString::from_vec(path).into();
                    self.taken.origins.push((path, origin));
                }
                Part::Listed(result) => self.listed.push(result),
                end => self.end = Some(end),
            }
        }
        let count = self.current.len().min(buffer.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
