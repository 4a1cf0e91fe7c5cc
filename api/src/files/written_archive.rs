//! Archives that a head packs from records: of an array, of a kept copy, and for a guest.

use std::io;
use std::path::{Component, Path, PathBuf};

use api_types::files::record::{FileRecord, FileRecordKind};
use axum::body::Body;
use bytes::Bytes;
use model::JobRef;
use model::files::record::RecordQuery;
use notation::result_paths::{place, stays_inside, task_label, unescape};

use super::packer::Packer;
use super::records::Output;
use super::task_reader::{Sink, TaskReader};
use crate::backend::files::ArchiveKind;
use crate::jobs::tasks::Selection;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The last file of an archive that lacks something, as nodes name it.
const LEFT_OUT: &str = "god.left-out";
const LEFT_OUT_BYTES_MAX: usize = 1 << 20;

/// What to pack.
pub(super) struct Request {
    pub(super) id: JobRef,
    pub(super) path: String,
    pub(super) kind: ArchiveKind,
    /// Without one: the newest success of each task, in the layout of a download.
    pub(super) attempt: Option<u32>,
}

struct Archive {
    packer: Packer,
    output: Output,
    from: PathBuf,
    wants_successes: bool,
    /// Of the current task in an array.
    label: Option<String>,
    /// True between the first and the last record of a file.
    is_in_file: bool,
    left_out: String,
}

/// The archive, without its end if a node fails or no longer has the files.
pub(super) fn body(caller: &Caller, request: Request) -> Result<Body, Error> {
    if caller.service.state().meta().version < 3 {
        return Err(Error::conflict(
            "this archive needs cluster version 3",
            "use goctl files get",
        ));
    }
    let permits = (
        caller.stream_permit()?,
        caller.permit(&caller.service.admission.task_reads)?,
    );
    let (reader, job) = (caller.clone(), request.id.job);
    Ok(Output::respond(caller, Some(job), permits, |output| {
        Box::pin(send(reader, request, output))
    })
    .into_body())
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
        packer: Packer::new(request.kind),
        output,
        from: unescape(&request.path),
        wants_successes,
        label: None,
        is_in_file: false,
        left_out: String::new(),
    };
    reader
        .send(
            request.path,
            RecordQuery {
                only_written: true,
                ..RecordQuery::default()
            },
            &mut archive,
        )
        .await?;
    let Archive {
        mut packer,
        output,
        left_out,
        ..
    } = archive;
    let record = FileRecord {
        kind: FileRecordKind::File,
        size_bytes: left_out.len() as u64,
        modified_ms: caller.service.now().0,
        ..FileRecord::default()
    };
    let finish = || {
        if !left_out.is_empty() {
            packer.begin(Path::new(LEFT_OUT), &record)?;
            packer.write(&record, left_out.as_bytes())?;
        }
        packer.finish()
    };
    output.send(finish().map_err(|error| failed(&error))?).await;
    Ok(())
}

impl Sink for Archive {
    async fn put(&mut self, record: FileRecord, content: Bytes) -> Result<(), Error> {
        self.add(&record, &content)
            .map_err(|error| failed(&error))?;
        if let Some(chunk) = self.packer.chunk() {
            self.output.send(chunk).await;
        }
        Ok(())
    }
}

impl Archive {
    fn add(&mut self, record: &FileRecord, content: &[u8]) -> io::Result<()> {
        let message = record.message.as_deref().unwrap_or_default();
        match record.kind {
            FileRecordKind::Task => {
                self.label = task_label(record).filter(|_| self.wants_successes);
                if record.attempt.is_none() {
                    self.leave_out("the task has not succeeded");
                }
            }
            FileRecordKind::File | FileRecordKind::Directory | FileRecordKind::Link => {
                if record.offset == 0 {
                    self.begin(record)?;
                }
                self.packer.write(record, content)?;
                self.is_in_file =
                    record.offset.saturating_add(content.len() as u64) < record.size_bytes;
            }
            FileRecordKind::Absent => {
                self.leave_out(&format!("it has not written {}", record.path))
            }
            _ if self.is_in_file || record.path.is_empty() => {
                return Err(io::Error::other(message));
            }
            _ => self.leave_out(message),
        }
        Ok(())
    }

    fn begin(&mut self, record: &FileRecord) -> io::Result<()> {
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
        let is_single = below == Path::new("") && record.kind != FileRecordKind::Directory;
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
        self.packer.begin(&path, record)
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
