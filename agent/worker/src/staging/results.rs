//! Fetches the results that an attempt takes from earlier jobs, through a head (ADR 59).

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_core::backoff::Backoff;
use bytes::{Buf, Bytes};
use model::FencingToken;
use model::files::lineage::ResultPart;
use model::files::record::Origin;
use safepath::{CopyOptions, Kind, PathError, Root, escape};
use tokio::sync::mpsc;
use transport::duplex;
use transport::message::{CallError, CallRequest, Chunk};

use super::{TRANSFER_BYTES_MAX, Transfer, TransferError, about};
use crate::calls::CallClient;
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::uploaded::all_below;
use crate::uploads::AttemptUploads;

/// How long a request is repeated while a node with results does not respond.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(50),
    max: Duration::from_secs(3),
};
/// Replaced files that a note names.
const NAMED_MAX: usize = 5;

const TOO_LARGE: &str = "with their holes, they exceed the limit of inputs; raise --disk-limit";

type Part = ResultPart<Chunk>;

/// What is known of fetched results besides their files.
#[derive(Default)]
pub(super) struct Taken {
    /// What was left out or replaced.
    pub(super) notes: Vec<String>,
    /// The files that the job passes on, by their paths in the working directory.
    pub(super) origins: Vec<(PathBuf, Origin)>,
}

/// The response of a head. As a reader, it yields the archive.
struct Response<'a> {
    transfer: &'a AttemptUploads,
    parts: (mpsc::Sender<()>, duplex::Receiver<Part>),
    current: Bytes,
    /// The part that has followed the data.
    end: Option<Part>,
    taken: Taken,
}

/// Where the results at one position go.
struct Place {
    position: u32,
    top: PathBuf,
    /// True if it is `out` for the files `out.txt`, which those of `out.csv` may share.
    is_shared: bool,
}

impl Place {
    /// Removes what an upload has there, such as older results. Returns why it cannot be used.
    fn clear(
        self,
        work: &Root,
        used: &mut Vec<Place>,
        notes: &mut Vec<String>,
    ) -> Result<Option<String>, PathError> {
        match used
            .iter()
            .find(|other| other.top.starts_with(&self.top) || self.top.starts_with(&other.top))
        {
            Some(other)
                if other.position == self.position
                    || other.top == self.top && other.is_shared && self.is_shared => {}
            Some(_) => {
                return Ok(Some(format!(
                    "other results are in {}; give each a place of its own",
                    self.top.display()
                )));
            }
            None => {
                notes.extend(self.replaced_uploads(work));
                match work.remove(&self.top) {
                    Ok(()) | Err(PathError::Missing(_)) => used.push(self),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(None)
    }

    /// A note that names the files in this place, unless it has none.
    fn replaced_uploads(&self, work: &Root) -> Option<String> {
        let name = |path: &Path| format!("{:.200}", escape(path.as_os_str().as_encoded_bytes()));
        work.metadata(&self.top).ok()?;
        let mut names = Vec::new();
        let has_all = all_below(work, &self.top, |path, entry| {
            if entry.kind != Kind::Directory {
                if names.len() == NAMED_MAX {
                    return Ok(false);
                }
                names.push(name(path));
            }
            Ok(true)
        });
        match has_all {
            Ok(true) if names.is_empty() => return None,
            Ok(true) => {}
            Ok(false) => names.push("and more".into()),
            // It is a file or a link.
            Err(_) => names.push(name(&self.top)),
        }
        Some(format!(
            "the results in {} replace the uploaded {}; JOB:PATH:TARGET puts them elsewhere",
            name(&self.top),
            names.join(", ")
        ))
    }
}

impl Transfer {
    /// Unpacks all results into the working directory. Waits as long as no head serves it. Blocks.
    pub(super) fn fetch_results(
        &self,
        storage: &AttemptDirs,
        calls: &CallClient,
        transfer: &AttemptUploads,
        options: &mut CopyOptions<'_>,
    ) -> Result<Taken, TransferError> {
        let work = self.work()?;
        let mut replaced = Vec::new();
        let mut taken = Taken::default();
        for (position, input) in (0..).zip(&self.assignment.spec.attachments().lineage().inputs) {
            let subject = format!("results of {input}");
            let request = CallRequest::Results(self.assignment.attempt_ref(), position);
            // A repeated request writes the same files again, which count only once.
            let mut reserved = 0;
            let mut fetch = |head| {
                let mut response = match Response::open(calls, transfer, &request, head)
                    .map_err(PathError::Reader)?
                {
                    Ok(response) => response,
                    Err(CallError::Unavailable(_)) => return Ok(Part::Busy),
                    Err(CallError::Refused(reason)) => return Ok(Part::Refused(reason)),
                };
                let (top, local) = match response.receive().map_err(PathError::Reader)? {
                    Part::Top(top) => (PathBuf::from(top), None),
                    Part::Local(attempt) => (PathBuf::from(&input.to), Some(attempt)),
                    other => return Ok(other),
                };
                let place = Place {
                    position,
                    is_shared: top != Path::new(&input.to),
                    top,
                };
                if let Some(reason) = place.clear(&work, &mut replaced, &mut taken.notes)? {
                    return Ok(Part::Refused(reason));
                }
                let mut written = 0_u64;
                let reserve = &mut |bytes| {
                    written = written.saturating_add(bytes);
                    let more = written.saturating_sub(reserved);
                    reserved += more;
                    (options.reserve)(more)
                };
                let mut options = CopyOptions {
                    makes_holes: true,
                    reserve,
                    temporary_name: options.temporary_name,
                    is_durable: false,
                };
                if let Some(attempt) = local {
                    tracing::debug!(%attempt, "copying results on this node");
                    let dir = storage.attempt_dir(attempt, FencingToken(0)).dir;
                    let source = storage.layers.open(&dir, self.ids.clone(), false)?;
                    let from = Path::new("work").join(&input.path);
                    return work
                        .copy_from(&source.root, &from, input.to.as_ref(), &mut options)
                        .map(|()| Part::Complete);
                }
                // Holes need no room, but pass the head as zeros.
                let limit = self
                    .assignment
                    .spec
                    .disk_limit
                    .unwrap_or_default()
                    .max(TRANSFER_BYTES_MAX);
                let mut limited = (&mut response).take(limit.0);
                let unpacked = work.unpack(&mut limited, "".as_ref(), &mut options);
                if limited.limit() == 0 {
                    return Ok(Part::Refused(TOO_LARGE.into()));
                }
                match response.end {
                    None | Some(Part::Complete) => {
                        unpacked?;
                        for note in response.taken.notes {
                            taken.notes.push(format!("{subject}: {note}"));
                        }
                        taken.origins.append(&mut response.taken.origins);
                        Ok(Part::Complete)
                    }
                    Some(failure) => Ok(failure),
                }
            };
            let mut unavailable_since = None;
            for tries in 1.. {
                match fetch(u64::from(self.assignment.attempt.task.index) + u64::from(tries))
                    .map_err(about(&subject))?
                {
                    Part::Complete => break,
                    Part::Busy
                    | Part::Top(_)
                    | Part::Data(_)
                    | Part::Local(_)
                    | Part::Note(_)
                    | Part::Origin(..) => {}
                    Part::Unavailable(_)
                        if unavailable_since.get_or_insert_with(Instant::now).elapsed()
                            < UNAVAILABLE_TIMEOUT => {}
                    Part::Unavailable(reason) | Part::Refused(reason) => {
                        return Err(format!("{subject}: {reason}").into());
                    }
                }
                std::thread::sleep(BACKOFF.delay(tries));
            }
        }
        Ok(taken)
    }
}

impl<'a> Response<'a> {
    fn open(
        calls: &CallClient,
        transfer: &'a AttemptUploads,
        request: &CallRequest,
        head: u64,
    ) -> io::Result<Result<Response<'a>, CallError>> {
        transfer.block_on(async {
            let parts = duplex::split(calls.call(request, head).await?);
            Ok(Response {
                transfer,
                parts,
                current: Bytes::new(),
                end: None,
                taken: Taken::default(),
            })
        })
    }

    /// A head that has left counts as busy: another one serves the request.
    fn receive(&mut self) -> io::Result<Part> {
        Ok(self
            .transfer
            .block_on(self.parts.1.receive())?
            .unwrap_or(Part::Busy))
    }
}

impl Read for Response<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() && self.end.is_none() {
            match self.receive()? {
                Part::Data(Chunk(bytes)) => self.current = bytes,
                Part::Note(line) => self.taken.notes.push(line),
                Part::Origin(path, origin) => {
                    let path = OsString::from_vec(path).into();
                    self.taken.origins.push((path, origin));
                }
                end => self.end = Some(end),
            }
        }
        let count = self.current.len().min(buffer.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
