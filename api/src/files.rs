//! Job files, on their node or in a kept copy. Everyone who may see a job can read its files; only
//! the owner can change them.

pub(crate) mod changes;
pub(crate) mod consumers;
pub(crate) mod download;
pub(crate) mod images;
pub(crate) mod kept;
pub(crate) mod logs;
pub(crate) mod results;
mod source;
pub(crate) mod stream;
pub(crate) mod tasks;
pub(crate) mod uploads;
pub(crate) mod views;
pub(crate) mod volumes;
mod written_archive;

use api_types::files::{File, FileListQuery, FilePage};
use model::files::disk_usage::RemainingQuota;
use model::store::StoreError;
use model::users::FileRoot;
use model::users::{Role, Scope};
use model::{JobRef, State};

use crate::admission::pool::Permit;
use crate::backend::files::{FileError, FileRef};
use crate::backend::{self, BackendError};
use crate::convert::time;
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::jobs::record::{AttemptInfo, JobRecord};
use crate::limits::PAGE_MAX;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Access that a request needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    Write,
}

/// The file that a request addresses, and the permits for the request and for its node.
pub(crate) struct FileTarget {
    pub(crate) file: FileRef,
    pub(crate) node: FileNode,
    pub(crate) permits: (Permit, Permit),
    /// The disk quotas that limit uploads.
    pub(crate) disk_quotas: Vec<RemainingQuota>,
    pub(crate) is_for_guest: bool,
    is_finished: bool,
    /// True if its task has no later attempt.
    is_last: bool,
}

/// The node with the files, for errors.
pub(crate) struct FileNode {
    name: String,
    is_removed: bool,
    /// True if the attempt has results on a volume.
    is_published: bool,
    /// Hint if the node denies access.
    denied_hint: &'static str,
}

/// List the files of a job.
///
/// The directory of an attempt contains its output (`stdout.log`, `stderr.log`), a summary
/// (`summary.json`, once it has finished), and `work`, which the job sees as `/mnt/go-docker`.
/// Symbolic links are listed but not followed: `god.log` and `god.err` lead to the
/// first two files.
#[utoipa::path(
    get, path = "/jobs/{id}/files", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileListQuery),
    responses((status = 200, body = FilePage)),
)]
pub(crate) async fn list_files(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileListQuery>,
) -> Result<Json<FilePage>, Error> {
    Ok(Json(caller.list_files(id, query).await?))
}

impl Caller {
    fn require_owner_of_files(&self, record: &JobRecord<'_>, id: JobRef) -> Result<(), Error> {
        let owner = record.owner();
        if self.name() != owner {
            let detail = format!("only {owner} can change the files of job {id}");
            return Err(Error::forbidden(detail, "ask the owner, or copy the files"));
        }
        Ok(())
    }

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

        let list = tokio::select! {
            list = Box::pin(source::list(self, &target, query.cursor, limit)) => {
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
            missing: list.missing,
        })
    }

    /// Finds the requested attempt and its node, and checks access.
    async fn find_file(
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
        let record = self.find_results(&snapshot, id).await?;
        let owner = record.owner().clone();
        if access == Access::Write {
            self.require_owner_of_files(&record, id)?;
        }
        let requested = record
            .attempt(number)?
            .filter(|attempt| record.shows_files_of(attempt))
            .ok_or_else(|| {
                let hint = "see `goctl show` for the reason; files exist once the job has started";
                Error::not_found(format!("file of job {id}: it has not started")).with_hint(hint)
            })?;
        if access == Access::Write
            && !requested.finished
            && self.is_unrelated_job(&snapshot.data, id.job, record.spec())
        {
            let detail = format!("a job cannot write into job {id}, which is unrelated and runs");
            return Err(Error::forbidden(detail, "pass the files through a volume"));
        }
        // Other jobs of the user run what a build installs.
        if access == Access::Write
            && self.calling_job().is_some()
            && record.spec().attachments().is_build
        {
            let detail = format!("a job cannot write into job {id}, which builds an environment");
            return Err(Error::forbidden(detail, "name the package in its file"));
        }
        let task = requested.id.task;
        if access == Access::Write && task.job != id.job {
            let detail = format!("the files of task {id} are those of task {task}");
            return Err(Error::conflict(
                detail,
                "name that task, which changes both",
            ));
        }
        let kept = snapshot.data.kept_job(task.job);
        let is_in_copy =
            kept.is_some_and(|kept| !kept.awaits_copy() && ::results::paths::covers(kept, &path));
        // The limit of a node must not hold up the readers of a copy.
        let of_source = if is_in_copy && access == Access::Read {
            self.stream_permit()?
        } else {
            self.node_permit(requested.node)?
        };
        let permits = (permit, of_source);
        let is_root_active = record.spec().run_as_root && !record.is_finished();
        let denied_hint = if requested.is_published && access == Access::Read {
            "results on a volume need your own permissions there, or a share of their job"
        } else {
            denied_hint(access, &path, is_root_active)
        };
        let node = snapshot.data.node(requested.node);
        let target = FileTarget {
            file: FileRef {
                requester: self.name().clone(),
                attempt: requested.id,
                node: requested.node,
                owner,
                path,
                root: FileRoot::Attempt,
                is_published: requested.is_published,
            },
            node: FileNode {
                name: node.map_or_else(|| requested.node.to_string(), |node| node.name.clone()),
                is_removed: node.is_none(),
                is_published: requested.is_published,
                denied_hint,
            },
            permits,
            is_for_guest: record.is_for_guest,
            is_finished: requested.finished,
            is_last: (record.attempt(None)?).is_none_or(|last| last.id == requested.id),
            disk_quotas: disk_quotas(&snapshot.data, &record, &requested),
        };
        // Emptying the working directory frees only the node.
        if access == Access::Write && target.file.path != ::results::paths::WORK {
            self.require_unpublished(&target.file).await?;
        }
        Ok(target)
    }

    async fn require_unpublished(&self, file: &FileRef) -> Result<(), Error> {
        let Some(published) = self.service.results.published_at(file).await? else {
            return Ok(());
        };
        let folder = published.folder;
        Err(Error::conflict(
            format!(
                "{:.200} belongs to a path that is kept in {}/{}",
                file.path, folder.volume, folder.path
            ),
            "the cluster changes nothing there; removing `work` with --node-only frees the node",
        ))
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
fn node_error(error: BackendError, node: &FileNode) -> Error {
    match error {
        BackendError::Unreachable(_) | BackendError::File(FileError::NodeUnavailable, _)
            if node.is_removed =>
        {
            error_of_removed_node(error)
        }
        BackendError::Unreachable(reason) => {
            let reason = format!("{}: {reason}", node.name);
            Error::from(BackendError::Unreachable(reason))
                .with_hint("the files are on that node: retry when `goctl nodes` shows it as ready")
        }
        BackendError::File(FileError::Denied, _) => Error::from(error).with_hint(node.denied_hint),
        BackendError::File(FileError::Damaged, _) if node.is_published => {
            let hint = "restore it on the volume, or delete it and use `goctl rerun --missing`";
            Error::from(error).with_hint(hint)
        }
        other => Error::from(other),
    }
}

/// Converts the error of a request for files whose node has left the cluster.
fn error_of_removed_node(error: BackendError) -> Error {
    match error {
        // The field tells clients that waiting does not help.
        BackendError::Unreachable(_) | BackendError::File(FileError::NodeUnavailable, _) => {
            let hint = "only what `goctl keep` lists is left; `goctl rerun` runs the job again";
            Error::new(Code::NodeUnreachable, ::results::NODE_REMOVED, hint).with_field("node")
        }
        other => Error::from(other),
    }
}

fn entry_to_api(entry: backend::files::FileEntry) -> File {
    File {
        name: entry.name,
        kind: entry.kind,
        size_bytes: entry.size,
        modified_at: time(model::Timestamp(entry.modified_ms)),
        mode: format!("{:04o}", entry.mode),
        target: entry.target,
    }
}
