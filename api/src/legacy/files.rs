//! The files of jobs. The original has one directory for the logs and the files of a job; here the
//! logs are beside `work`.

use api_types::files::storage::FileRemovalQuery;
use api_types::files::{File, FileKind, FileListQuery, FileQuery};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use model::JobRef;
use serde_json::{Value, json};

use super::{LIST_MAX, Reply, job_ref, message};
use crate::front_end::extract::{PathName, PathNames};
use crate::history::audit_buffer::Outcome;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The directory that the job sees.
const WORK: &str = "work";
const STDOUT: &str = "stdout.log";
const STDERR: &str = "stderr.log";
/// The original's names of the files beside [`WORK`], and ours.
const BESIDE_WORK: [(&str, &str); 3] = [
    ("god.log", STDOUT),
    ("god.err", STDERR),
    ("god.info", "god.info"),
];
/// The client tells directories from files by exactly this type.
const DIRECTORY_TYPE: &str = "application/json; charset=UTF-8";

pub(super) async fn list_root(caller: Caller, PathName(id): PathName) -> Result<Response, Error> {
    let id = job_ref(&id)?;
    let beside = entries(&caller, id, "").await?;
    let mut files = entries(&caller, id, WORK).await?;
    for (name, own_name) in BESIDE_WORK {
        files.retain(|file| file.name != name);
        let found = beside.iter().find(|file| file.name == own_name);
        files.extend(found.map(|file| File {
            name: name.into(),
            ..file.clone()
        }));
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(listing(&files))
}

/// Lists a directory, or downloads a file.
pub(super) async fn read(
    caller: Caller,
    PathNames(id, path): PathNames,
) -> Result<Response, Error> {
    let name = path.trim_matches('/');
    if name.is_empty() {
        return list_root(caller, PathName(id)).await;
    }
    let id = job_ref(&id)?;
    let path = match BESIDE_WORK.iter().find(|(original, _)| *original == name) {
        Some((_, own_name)) => (*own_name).to_owned(),
        None => format!("{WORK}/{name}"),
    };
    let opened = match caller.open_file(id, file_query(&path)).await {
        Err(error) if error.code == Code::IsADirectory => {
            return Ok(listing(&entries(&caller, id, &path).await?));
        }
        opened => opened?,
    };
    let length = opened.file.length;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, "attachment".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
    ];
    Ok((headers, Body::from_stream(opened.read(0, length))).into_response())
}

/// Removes the files of a finished job, and empties its logs.
pub(super) async fn archive(caller: Caller, PathName(id): PathName) -> Reply {
    let id = job_ref(&id)?;
    if !caller
        .read_job(id, |job, _| job.state.is_finished())
        .await?
    {
        return Err(Error::conflict(
            format!("job {id} is not over"),
            "kill it first",
        ));
    }
    let files = entries(&caller, id, WORK).await?;
    let mut paths = vec![STDOUT.to_owned(), STDERR.to_owned()];
    paths.extend(files.iter().map(|file| format!("{WORK}/{}", file.name)));
    let event = caller.start_event(WORK);
    for path in paths {
        // The original archives a job to free its node.
        let query = FileRemovalQuery {
            path,
            node_only: Some(true),
            ..FileRemovalQuery::default()
        };
        if let Err(error) = caller.remove_file(id, query).await {
            event.finish(Outcome::Failed(error.detail.clone()));
            return Err(error);
        }
    }
    event.finish(Outcome::Done);
    if files.len() >= LIST_MAX {
        let detail = format!("only {LIST_MAX} files were removed");
        return Err(Error::conflict(detail, "repeat the request"));
    }
    Ok(message("Task archived"))
}

pub(super) async fn refuse_archive() -> Error {
    let detail = "jobs cannot be purged, or archived by age: the cluster removes old files and \
                  records by itself";
    Error::unreadable(detail, "to free disk space now, archive single jobs")
}

fn file_query(path: &str) -> FileQuery {
    FileQuery {
        path: path.to_owned(),
        attempt: None,
    }
}

/// The first [`LIST_MAX`] entries of a directory.
async fn entries(caller: &Caller, id: JobRef, path: &str) -> Result<Vec<File>, Error> {
    let mut files = Vec::new();
    let mut cursor = None;
    loop {
        let query = FileListQuery {
            path: Some(path.to_owned()),
            cursor,
            ..FileListQuery::default()
        };
        let page = caller.list_files(id, query).await?;
        files.extend(page.items);
        cursor = page.next_cursor;
        if cursor.is_none() || files.len() >= LIST_MAX {
            return Ok(files);
        }
    }
}

fn listing(files: &[File]) -> Response {
    let entries = files.iter().map(|file| {
        let is_directory = file.kind == FileKind::Directory;
        let kind = if is_directory { "dir" } else { "file" };
        json!({"name": file.name, "type": kind, "size": file.size_bytes})
    });
    let body = entries.collect::<Value>().to_string();
    ([(header::CONTENT_TYPE, DIRECTORY_TYPE)], body).into_response()
}
