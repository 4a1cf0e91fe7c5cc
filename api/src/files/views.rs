//! Views: addresses at which a browser shows the files of a job or a volume (ADR 60).
//!
//! A report runs in a sandbox without an origin, so it has neither the cookies nor the pages of the
//! web UI. Its neighbour files are then requested without cookies, and the address has a key.

use std::path::Path;
use std::time::Duration;

use api_types::files::record::VolumeFilesQuery;
use api_types::files::share::{View, ViewQuery};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;
use model::users::TokenId;
use model::{Credential, JobId, JobRef, Millis, Timestamp};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::download::OpenFile;
use crate::files::{Access, volumes::volume_files};
use crate::front_end::extract::{JobIdPath, Json, PathName, Query};
use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

pub(crate) const ROUTE: &str = "/api/v1/views/{key}/{*path}";
const PURPOSE: &str = "view";
const LIFETIME: Millis = Millis::seconds(2 * 3_600);
/// A page requests more files at once than a user may have open, so a request waits for its turn.
const BUSY_TIMEOUT: Duration = Duration::from_secs(20);
const BUSY_INTERVAL: Duration = Duration::from_millis(150);

/// Scripts run, but without an origin, and they load nothing from other hosts.
const POLICY: &str = "sandbox allow-scripts allow-downloads allow-modals; \
    default-src 'self' 'unsafe-inline' 'unsafe-eval' data: blob:; form-action 'none'";
/// A page without an origin has no storage, and libraries stop at that error.
const STORAGE_SCRIPT: &str = "<script>for(const n of['localStorage','sessionStorage']){\
    const m=new Map;Object.defineProperty(window,n,{value:{getItem:k=>m.get(k)??null,\
    setItem(k,v){m.set(k,''+v)},removeItem(k){m.delete(k)},clear(){m.clear()}}})}\
    Object.defineProperty(document,'cookie',{get:()=>'',set(){}})</script>";
const HTML: &str = "text/html; charset=utf-8";
const PDF: &str = "application/pdf";
/// What browsers show, by extension. All else is saved. The first are what pages consist of.
const PAGE_TYPES: &[(&str, &str)] = &[
    ("html htm", HTML),
    ("css", "text/css"),
    ("js mjs", "text/javascript"),
    ("png", "image/png"),
    ("jpg jpeg", "image/jpeg"),
    ("gif", "image/gif"),
    ("webp", "image/webp"),
    ("svg", "image/svg+xml"),
    ("woff", "font/woff"),
    ("woff2", "font/woff2"),
    ("ttf", "font/ttf"),
];
const DATA_TYPES: &[(&str, &str)] = &[
    ("pdf", PDF),
    ("json", "application/json"),
    ("txt log", "text/plain; charset=utf-8"),
    ("wasm", "application/wasm"),
    ("mp4", "video/mp4"),
    ("webm", "video/webm"),
];

/// What a key contains. Each request is checked with the permissions that its token has then.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Grant {
    token: TokenId,
    expires_at: Timestamp,
    root: Root,
}

#[derive(Clone, Serialize, Deserialize)]
enum Root {
    /// A job, its task, and the number of an attempt.
    Attempt(JobId, Option<u32>, Option<u32>),
    Array(JobId),
    Volume(String, VolumeFilesQuery),
    /// A part of an attempt or an array. As a variant, it is refused by the heads of releases that
    /// would open all their files.
    OneFile(Box<Root>, ShownFile),
}

/// The file of a job for which a key was made. Its path is empty if none was named.
#[derive(Clone, Serialize, Deserialize)]
struct ShownFile {
    path: String,
    inputs: Inputs,
}

/// Whether a job has uploads or results of other jobs among its files.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Inputs {
    None,
    /// Its node tells them from its results, as for a guest.
    Recorded,
    /// Any file may be an upload.
    Unrecorded,
}

/// Get a key with which a browser shows the files of a job.
#[utoipa::path(
    get, path = "/jobs/{id}/view", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ViewQuery),
    responses((status = 200, body = View)),
)]
pub(crate) async fn view_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ViewQuery>,
) -> Result<Json<View>, Error> {
    caller.require_reading()?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let job = caller.find_results(&snapshot, id).await?;
    let root = if job.array().is_some() && id.task.is_none() {
        Root::Array(id.job)
    } else {
        Root::Attempt(id.job, id.task, query.attempt)
    };
    let given = job.spec().attachments();
    let sources = given.lineage().source_jobs();
    let mut is_recorded = snapshot.data.tells_uploads_apart(id.job, job.spec());
    for source in &sources {
        let earlier = caller.service.results.finished_job(*source).await?;
        is_recorded &=
            earlier.is_some_and(|job| snapshot.data.tells_uploads_apart(job.id, &job.spec));
    }
    let has_inputs =
        !given.files.is_empty() || !given.lineage().inputs.is_empty() || !sources.is_empty();
    let inputs = if !has_inputs && query.path.is_some() {
        Inputs::None
    } else if is_recorded {
        Inputs::Recorded
    } else {
        Inputs::Unrecorded
    };
    let path = query.path.unwrap_or_default();
    create(
        &caller,
        Root::OneFile(Box::new(root), ShownFile { path, inputs }),
    )
}

/// Get a key with which a browser shows one file of a volume.
///
/// It also opens the pages, styles, scripts, fonts and images in and below the folder of that file.
#[utoipa::path(
    get, path = "/volumes/{name}/view", tag = "files",
    params(("name" = String, Path, description = "Volume name"), VolumeFilesQuery),
    responses((status = 200, body = View)),
)]
pub(crate) async fn view_volume(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<VolumeFilesQuery>,
) -> Result<Json<View>, Error> {
    volume_files::open(&caller, &name, &query).await?;
    create(&caller, Root::Volume(name, query))
}

fn create(caller: &Caller, root: Root) -> Result<Json<View>, Error> {
    let Credential::Token(token) = caller.credential.clone() else {
        return Err(Error::forbidden(
            "a view needs a token",
            "open the job in the web UI",
        ));
    };
    let grant = Grant {
        token,
        expires_at: caller.service.now().plus(LIFETIME),
        root,
    };
    Ok(Json(View {
        key: caller
            .service
            .seal(PURPOSE, &serde_json::json!(grant).to_string())?,
    }))
}

/// Middleware of [`ROUTE`], which takes the caller from the key.
pub(crate) async fn authenticate(
    State(service): State<Service>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let invalid = || {
        Error::not_found("such view, or no longer").with_hint("open the file in the web UI again")
    };
    let text = service
        .unseal(PURPOSE, split(request.uri().path()).0)
        .ok_or_else(invalid)?;
    let grant: Grant = serde_json::from_str(&text).map_err(|_| invalid())?;
    let state = service.state();
    let token = state
        .token(&grant.token)
        .filter(|_| service.now() < grant.expires_at)
        .ok_or_else(invalid)?;
    let info = crate::peer::request_info(request.method(), request.uri(), request.extensions());
    let caller = service.token_caller(&state, token, info).await?;
    request.extensions_mut().insert(caller);
    request.extensions_mut().insert(grant);
    Ok(next.run(request).await)
}

/// Sends a file of a view. With the query `download`, browsers save it.
pub(crate) async fn read(
    caller: Caller,
    axum::Extension(grant): axum::Extension<Grant>,
    uri: axum::http::Uri,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let mut path = percent_decode_str(split(uri.path()).1)
        .decode_utf8_lossy()
        .into_owned();
    if path.ends_with('/') {
        path += "index.html";
    }
    let deadline = Instant::now() + BUSY_TIMEOUT;
    let opened = loop {
        match Box::pin(open(&caller, &grant.root, &path)).await {
            Err(error)
                if error.retry_after.is_some()
                    && error.code != Code::NodeUnreachable
                    && Instant::now() < deadline =>
            {
                sleep(BUSY_INTERVAL).await
            }
            opened => break opened?,
        }
    };
    let (mut parts, mut body) = opened.respond(&path, &headers).await?.into_parts();
    parts.headers.insert(
        header::ACCESS_CONTROL_ALLOW_ORIGIN,
        HeaderValue::from_static("*"),
    );
    parts.headers.insert(
        header::REFERRER_POLICY,
        HeaderValue::from_static("no-referrer"),
    );
    let shown = shown_type(&path);
    if let Some(shown) =
        shown.filter(|_| parts.status.is_success() && uri.query() != Some("download"))
    {
        parts.headers.remove(header::CONTENT_DISPOSITION);
        parts
            .headers
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(shown));
        // Browsers show no PDF in a sandbox. Their viewers have an origin of their own.
        let policy = if shown == PDF {
            "script-src 'none'; form-action 'none'"
        } else {
            POLICY
        };
        parts.headers.insert(
            header::CONTENT_SECURITY_POLICY,
            HeaderValue::from_static(policy),
        );
        if shown == HTML && parts.status == StatusCode::OK {
            parts.headers.remove(header::CONTENT_LENGTH);
            parts.headers.remove(header::ACCEPT_RANGES);
            let chunks = body.into_data_stream().enumerate();
            body = Body::from_stream(chunks.map(|(number, chunk)| {
                if number == 0 {
                    chunk.map(with_storage)
                } else {
                    chunk
                }
            }));
        }
    }
    Ok((parts, body).into_response())
}

async fn open(caller: &Caller, root: &Root, path: &str) -> Result<OpenFile, Error> {
    let outside = || Error::not_found("such file in this view");
    let (root, shown) = match root {
        Root::OneFile(whole, shown) => (&**whole, Some(shown)),
        Root::Attempt(..) | Root::Array(_) | Root::Volume(..) => (root, None),
    };
    let (id, attempt, path) = match root {
        Root::OneFile(..) => return Err(outside()),
        Root::Attempt(job, task, attempt) => (
            JobRef {
                job: *job,
                task: *task,
            },
            *attempt,
            path,
        ),
        Root::Array(job) => {
            let (index, path) = path.split_once('/').ok_or_else(outside)?;
            (
                JobRef {
                    job: *job,
                    task: Some(index.parse().map_err(|_| outside())?),
                },
                None,
                path,
            )
        }
        // A page in a volume may be anybody's, and must not read the keys and data beside it.
        Root::Volume(name, query) => {
            let file = query.path.as_deref().unwrap_or_default();
            if Path::new(file) != Path::new(path) && !is_neighbour(file, path) {
                return Err(outside());
            }
            return volume_files::open(
                caller,
                name,
                &VolumeFilesQuery {
                    path: Some(path.into()),
                    ..query.clone()
                },
            )
            .await;
        }
    };
    let mut target = caller
        .find_file(id, attempt, path.into(), Access::Read)
        .await?;
    if let Some(shown) = shown
        && !shown.includes(path)
    {
        if shown.inputs == Inputs::Unrecorded {
            return Err(outside());
        }
        target.is_for_guest = true;
    }
    OpenFile::new(caller, target, Some(id.job)).await
}

impl ShownFile {
    /// True if its key opens this file without asking whether the job has written it. Only the
    /// job's own node can tell that, while others can read its files from shared storage.
    fn includes(&self, path: &str) -> bool {
        if self.inputs == Inputs::None && shown_type(path).is_some() {
            return true;
        }
        let is_page = |path: &str| media_type(PAGE_TYPES, path) == Some(HTML);
        path == self.path || is_page(&self.path) && !is_page(path) && is_neighbour(&self.path, path)
    }
}

/// True if `path` is what pages consist of, and lies in or below the folder of `file`.
fn is_neighbour(file: &str, path: &str) -> bool {
    let folder = Path::new(file).parent();
    folder.is_some_and(|folder| Path::new(path).starts_with(folder))
        && media_type(PAGE_TYPES, path).is_some()
}

/// The key and the path in an address.
fn split(address: &str) -> (&str, &str) {
    address
        .strip_prefix(crate::peer::VIEWS)
        .and_then(|rest| rest.split_once('/'))
        .unwrap_or_default()
}

fn shown_type(path: &str) -> Option<&'static str> {
    media_type(PAGE_TYPES, path).or(media_type(DATA_TYPES, path))
}

fn media_type(types: &[(&str, &'static str)], path: &str) -> Option<&'static str> {
    let extension = Path::new(path).extension()?;
    let (_, found) = types.iter().find(|(known, _)| {
        known
            .split(' ')
            .any(|known| extension.eq_ignore_ascii_case(known))
    })?;
    Some(found)
}

/// Puts [`STORAGE_SCRIPT`] after the document type, which must stay first.
fn with_storage(start: Bytes) -> Bytes {
    const DOCTYPE: &[u8] = b"<!doctype";
    let text = start
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&start)
        .trim_ascii_start();
    let has_doctype = text
        .get(..DOCTYPE.len())
        .is_some_and(|word| word.eq_ignore_ascii_case(DOCTYPE));
    match text
        .iter()
        .position(|byte| *byte == b'>')
        .filter(|_| has_doctype || text.starts_with(b"<html>"))
    {
        Some(end) => [&text[..=end], STORAGE_SCRIPT.as_bytes(), &text[end + 1..]]
            .concat()
            .into(),
        None => start,
    }
}
