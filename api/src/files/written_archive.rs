//! Archives that a head packs from records: of the tasks of an array, and for a guest.

use std::io;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use api_types::files::record::FileRecord;
use axum::body::Body;
use futures_util::{StreamExt, stream};
use model::JobRef;
use model::files::kept::index::Omission;
use model::files::record::RecordQuery;
use notation::result_paths::{place, stays_inside, task_label, unescape};
use results::read::Packing;
use results::{Item, Kind, ReadError};
use tokio::time::timeout;

use super::source::NOT_KEPT_REVISION;
use crate::backend::files::ArchiveKind;
use crate::files::tasks::records::Output;
use crate::files::tasks::task_reader::{Sink, TaskReader};
use crate::jobs::tasks::Selection;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes of the list of what an archive lacks.
const LEFT_OUT_BYTES_MAX: usize = 1 << 20;

const FIRST_CHUNK_TIMEOUT: Duration = Duration::from_secs(5);

/// What to pack.
pub(super) struct Request {
    pub(super) id: JobRef,
    pub(super) path: String,
    pub(super) kind: ArchiveKind,
    /// Without one: the newest success of each task, in the layout of a download.
    pub(super) attempt: Option<u32>,
}

struct Archive {
    packer: Packing,
    output: Output,
    from: PathBuf,
    wants_successes: bool,
    /// Of the current task in an array.
    label: Option<String>,
    /// False if the archive fails for results that were not kept, and whose node is gone.
    accepts_only_kept: bool,
    left_out: String,
}

/// The archive, without its end if a node fails or no longer has the files.
pub(super) async fn body(caller: &Caller, request: Request) -> Result<Body, Error> {
    let permits = (
        caller.stream_permit()?,
        caller.permit(&caller.service.admission.task_reads)?,
    );
    let (reader, job) = (caller.clone(), request.id.job);
    let response = Output::respond(caller, Some(job), permits, |output| {
        Box::pin(send(reader, request, output))
    });
    // An early failure gets a response that says why.
    let mut chunks = response.into_body().into_data_stream();
    let first = timeout(FIRST_CHUNK_TIMEOUT, chunks.next())
        .await
        .unwrap_or_default();
    if let Some(Err(error)) = &first {
        return Err(Error::conflict(
            error.to_string(),
            "goctl files get delivers the rest, and names what is missing",
        ));
    }
    Ok(Body::from_stream(stream::iter(first).chain(chunks)))
}

async fn send(caller: Caller, request: Request, output: Output) -> Result<(), Error> {
    let snapshot = caller.service.local_snapshot();
    let wants_successes = request.attempt.is_none();
    let mut sources = snapshot.data.result_sources(request.id.job, None);
    sources.retain(|job| wants_successes && *job >= request.id.job);
    let mut reader =
        TaskReader::new(&caller, &snapshot, request.id, Selection::ALL, &sources).await?;
    reader.attempt = request.attempt;
    reader.reads_only_successes = wants_successes;
    let mut archive = Archive {
        packer: Packing::new(request.kind),
        output,
        from: unescape(&request.path),
        wants_successes,
        label: None,
        accepts_only_kept: caller.revision >= NOT_KEPT_REVISION,
        left_out: String::new(),
    };
    reader
        .send(
            request.path,
            RecordQuery {
                only_written: true,
                follows_links: true,
                ..RecordQuery::default()
            },
            &mut archive,
        )
        .await?;
    let rest = archive.packer.finish(&archive.left_out);
    archive
        .output
        .send(rest.map_err(|error| failed(&error))?)
        .await;
    Ok(())
}

impl Sink for Archive {
    async fn begin_task(&mut self, header: FileRecord) -> Result<(), Error> {
        if self.wants_successes {
            self.label = task_label(&header);
        }
        if header.attempt.is_none() {
            self.leave_out("the task has not succeeded");
        }
        Ok(())
    }

    async fn put(&mut self, item: Item) -> Result<(), Error> {
        self.add(&item).map_err(|error| failed(&error))?;
        if let Some(chunk) = self.packer.chunk() {
            self.output.send(chunk).await;
        }
        Ok(())
    }

    async fn fail(&mut self, error: ReadError) -> Result<(), Error> {
        Err(error.into())
    }
}

impl Archive {
    fn add(&mut self, item: &Item) -> io::Result<()> {
        if self.packer.is_in_file() {
            return self.packer.append(item);
        }
        let complaint = item.complaint().unwrap_or_default();
        match item.kind {
            Kind::File(_) | Kind::Directory | Kind::Link(_) => self.begin(item)?,
            Kind::Absent => self.leave_out(&format!("it has not written {}", item.path)),
            Kind::Unreadable(_) => self.leave_out(&complaint),
            Kind::NotKept(Omission::Evicted, _) => self.leave_out(&complaint),
            Kind::NotKept(..) if self.accepts_only_kept => self.leave_out(&complaint),
            Kind::NotKept(..) | Kind::Damaged(_) => return Err(io::Error::other(complaint)),
        }
        Ok(())
    }

    fn begin(&mut self, item: &Item) -> io::Result<()> {
        let record = &item.to_record();
        let path = unescape(&record.path);
        let below = path.strip_prefix(&self.from).ok().filter(|below| {
            below
                .components()
                .all(|part| matches!(part, Component::Normal(_)))
        });
        let below = below.ok_or(io::ErrorKind::InvalidFilename)?;
        if record
            .target
            .iter()
            .any(|target| !stays_inside(&unescape(target), below.iter().count()))
        {
            self.leave_out(&format!("the link {} leads out of the folder", record.path));
            return Ok(());
        }
        // A node packs what is in the directory of an attempt, without the name of the directory.
        let is_single = below == Path::new("") && item.kind != Kind::Directory;
        let name = self
            .from
            .file_name()
            .filter(|_| self.wants_successes || is_single);
        let name = Path::new(name.unwrap_or_default());
        let (top, rest) = place(name, self.label.as_deref(), record, below.into());
        let path = PathBuf::from_iter(top.iter().chain(&rest));
        if path == Path::new("") {
            return Ok(());
        }
        if let Err(reason) = self.packer.begin(&path, item)? {
            self.leave_out(&format!("{}: {reason}", item.path));
        }
        Ok(())
    }

    fn leave_out(&mut self, reason: &str) {
        if self.left_out.len() < LEFT_OUT_BYTES_MAX {
            self.left_out
                .extend(self.label.iter().map(|label| format!("{label}: ")));
            self.left_out.extend([reason, "\n"]);
            self.left_out.extend(
                (self.left_out.len() >= LEFT_OUT_BYTES_MAX).then_some("and perhaps more\n"),
            );
        }
    }
}

fn failed(error: &io::Error) -> Error {
    Error::conflict(
        error.to_string(),
        "`goctl files get` delivers all that is available",
    )
}
