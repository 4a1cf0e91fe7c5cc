//! Job files, on the node that ran the attempt. Everyone who may see a job can read its files; only
//! the owner can change them.

use api_types::files::{ArchiveQuery, File, FileKind, FileListQuery, FilePage, FileQuery};
use model::files::disk_usage::RemainingQuota;
use model::store::StoreError;
use model::users::{Role, Scope};
use model::{AttemptId, JobId, JobRef, State};

use super::caller::Caller;
use super::convert::time;
use super::error::Error;
use super::job_record::{AttemptInfo, JobRecord};
use super::job_stream::JobStream;
use super::pool::Permit;
use crate::backend::BackendError;
use crate::backend::files::{self, ArchiveKind, FileError, FileRef};
use crate::limits::PAGE_MAX;

/// Access that a request needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    Read,
    Write,
}

/// The file that a request addresses, and the permits for the request and for its node.
pub(super) struct FileTarget {
    pub(super) file: FileRef,
    pub(super) node: FileNode,
    pub(super) permits: (Permit, Permit),
    /// The disk quotas that limit uploads.
    pub(super) disk_quotas: Vec<RemainingQuota>,
}

/// The node with the files, for errors.
pub(super) struct FileNode {
    name: String,
    /// Hint if the node denies access.
    denied_hint: &'static str,
}

/// A job file that is open for reading.
pub(crate) struct OpenFile {
    pub(crate) attempt: AttemptId,
    pub(crate) file: files::OpenFile,
    caller: Caller,
    job: JobId,
    permits: (Permit, Permit),
}

impl OpenFile {
    /// Reads `length` bytes from `offset`.
    pub(crate) fn read(self, offset: u64, length: u64) -> JobStream {
        let content = (self.file.send)(offset, length);
        JobStream::new(content, self.caller, self.job, self.permits)
    }
}

/// Job files as an archive.
pub(crate) struct Archive {
    pub(crate) attempt: AttemptId,
    pub(crate) kind: ArchiveKind,
    pub(crate) content: JobStream,
}

impl Caller {
    /// Lists the files of a job. Symbolic links are listed but not followed.
    pub(crate) async fn list_files(
        &self,
        id: JobRef,
        query: FileListQuery,
    ) -> Result<FilePage, Error> {
        let limit = query.limit.unwrap_or(PAGE_MAX);
        if !(1..=PAGE_MAX).contains(&limit) {
            let message = format!("must be 1 to {PAGE_MAX}");
            let hint = "get further pages with `cursor`";
            return Err(Error::invalid("limit", message, hint));
        }
        let path = query.path.unwrap_or_default();
        let target = self
            .find_file(id, query.attempt, path, Access::Read)
            .await?;
        let attempt = target.file.attempt;
        let files = self.service.backend().files();
        let list = tokio::select! {
            list = files.list(target.file, query.cursor, limit) => {
                list.map_err(|error| node_error(error, &target.node))?
            }
            () = self.service.stopping.cancelled() => return Err(StoreError::Stopped.into()),
        };
        drop(target.permits);
        let items: Vec<File> = list.entries.into_iter().map(entry_to_api).collect();
        let last = items.last().filter(|_| list.more);
        Ok(FilePage {
            attempt: attempt.to_string(),
            node: target.node.name,
            next_cursor: last.map(|file| file.name.clone()),
            items,
        })
    }

    /// Opens a job file for reading.
    pub(crate) async fn open_file(&self, id: JobRef, query: FileQuery) -> Result<OpenFile, Error> {
        let target = self
            .find_file(id, query.attempt, query.path, Access::Read)
            .await?;
        let attempt = target.file.attempt;
        let result = self.service.backend().files().open(target.file).await;
        let file = result.map_err(|error| node_error(error, &target.node))?;
        Ok(OpenFile {
            attempt,
            file,
            caller: self.clone(),
            job: id.job,
            permits: target.permits,
        })
    }

    /// Reads job files as an archive, which is created while it is sent. It omits files that the
    /// job's user cannot read.
    pub(crate) async fn archive_files(
        &self,
        id: JobRef,
        query: ArchiveQuery,
    ) -> Result<Archive, Error> {
        let kind = match query.format.as_deref() {
            None | Some("tar.gz") => ArchiveKind::TarGz,
            Some("tar") => ArchiveKind::Tar,
            Some("zip") => ArchiveKind::Zip,
            Some(_) => {
                let message = "must be `tar`, `tar.gz` or `zip`";
                return Err(Error::invalid(
                    "format",
                    message,
                    "use one of these formats",
                ));
            }
        };
        let path = query.path.unwrap_or_default();
        let target = self
            .find_file(id, query.attempt, path, Access::Read)
            .await?;
        let attempt = target.file.attempt;
        let result = self
            .service
            .backend()
            .files()
            .archive(target.file, kind)
            .await;
        let content = result.map_err(|error| node_error(error, &target.node))?;
        Ok(Archive {
            attempt,
            kind,
            content: JobStream::new(content, self.clone(), id.job, target.permits),
        })
    }

    /// Finds the requested attempt and its node, and checks access.
    pub(super) async fn find_file(
        &self,
        id: JobRef,
        number: Option<u32>,
        path: String,
        access: Access,
    ) -> Result<FileTarget, Error> {
        let scope = match access {
            Access::Read => Scope::Read,
            Access::Write => Scope::Jobs,
        };
        self.require(scope, Role::User)?;
        let permit = self.stream_permit()?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let owner = record.owner().clone();
        if access == Access::Write && *self.name() != owner {
            let detail = format!("only {owner} can change the files of job {id}");
            return Err(Error::forbidden(detail, "ask the owner, or copy the files"));
        }
        let requested = record.attempt(number)?.ok_or_else(|| {
            let hint = "see `goctl show` for the reason; files exist once the job has started";
            Error::not_found(format!("file of job {id}: it has not started")).with_hint(hint)
        })?;
        let permits = (permit, self.node_permit(requested.node)?);
        let is_root_active = record.spec().run_as_root && !record.is_finished();
        let denied_hint = denied_hint(access, &path, is_root_active);
        let node = snapshot.data.node(requested.node);
        Ok(FileTarget {
            file: FileRef {
                requester: self.name().clone(),
                attempt: requested.id,
                node: requested.node,
                owner,
                path,
            },
            node: FileNode {
                name: node.map_or_else(|| requested.node.to_string(), |node| node.name.clone()),
                denied_hint,
            },
            permits,
            disk_quotas: disk_quotas(&snapshot.data, &record, &requested),
        })
    }
}

/// What helps if the node denies access to a file.
fn denied_hint(access: Access, path: &str, is_root_active: bool) -> &'static str {
    if is_root_active {
        "wait until the job has finished: its files then belong to its owner"
    } else if access == Access::Write && !path.starts_with("work/") {
        "only files below `work` can be changed; logs can be removed once the job has finished"
    } else {
        "the job's user lacks the permission: `goctl files ls` shows the mode"
    }
}

/// The disk quotas that limit uploads to an attempt. Empty for a running attempt with a disk limit:
/// its quota is reserved, and its node enforces the limit.
fn disk_quotas(
    state: &State,
    record: &JobRecord<'_>,
    attempt: &AttemptInfo,
) -> Vec<RemainingQuota> {
    let spec = record.spec();
    if !attempt.finished && spec.disk_limit.is_some() {
        return Vec::new();
    }
    state.remaining_disk_quotas(record.owner(), &spec.project, attempt.node)
}

/// Converts a node's error, and adds the name of the node.
pub(super) fn node_error(error: BackendError, node: &FileNode) -> Error {
    match error {
        BackendError::Unreachable(reason) => {
            let reason = format!("{}: {reason}", node.name);
            Error::from(BackendError::Unreachable(reason))
                .with_hint("the files are on that node: retry when `goctl nodes` shows it as ready")
        }
        BackendError::File(FileError::Denied, _) => Error::from(error).with_hint(node.denied_hint),
        other => Error::from(other),
    }
}

fn entry_to_api(entry: files::FileEntry) -> File {
    File {
        name: entry.name,
        kind: match entry.kind {
            files::FileKind::File => FileKind::File,
            files::FileKind::Directory => FileKind::Directory,
            files::FileKind::Link => FileKind::Link,
            files::FileKind::Other => FileKind::Other,
        },
        size_bytes: entry.size,
        modified_at: time(entry.modified),
        mode: format!("{:04o}", entry.mode),
        target: entry.target,
    }
}
