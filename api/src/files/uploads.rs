//! Uploads: files and long lists of entries that the heads store for the jobs of one user.

pub(crate) mod environments;
pub(crate) mod job_rows;
pub(crate) mod sheets;
pub(crate) mod storage;

use api_types::files::upload::{
    self as api, UploadKind, UploadList, UploadRequest, UploadResponse,
};
use axum::extract::Request;
use axum::http::StatusCode;
use model::command::{ChangeUpload, UploadChange};
use model::files::upload::{Blob, Content, Digest, Part, Upload};
use model::jobs::image;
use model::limits::{PART_BYTES_MAX, TEXT_BYTES_MAX, UPLOAD_PARTS_MAX};
use model::{Command, State};
use sha2::{Digest as _, Sha256};

use crate::convert::time;
use crate::front_end::extract::{Json, PathName};
use crate::request_limits::read_body;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes of a request with the most parts.
pub(super) const REQUEST_BYTES_MAX: usize = UPLOAD_PARTS_MAX * 160;
/// Hexadecimal digits by which a path can name an upload.
const PREFIX_DIGITS_MIN: usize = 8;

/// Create an upload, or complete it.
///
/// Send the parts that the response lists as missing, and repeat this request until none is. The
/// upload is then on disk on a majority of the heads. Parts of the caller's earlier uploads are not
/// missing, so the same steps resume an interrupted upload, at any head.
#[utoipa::path(
    post, path = "/uploads", tag = "files",
    request_body = UploadRequest,
    responses((status = 200, body = UploadResponse)),
)]
pub(crate) async fn create_upload(
    caller: Caller,
    Json(request): Json<UploadRequest, REQUEST_BYTES_MAX>,
) -> Result<Json<UploadResponse>, Error> {
    let content = match request.kind {
        UploadKind::Files => Content::Files,
        UploadKind::Entries => Content::Entries,
        UploadKind::Environment => {
            return Err(Error::invalid(
                "kind",
                "only a job builds an environment",
                "use POST /environments",
            ));
        }
    };
    if !(1..=UPLOAD_PARTS_MAX).contains(&request.parts.len()) {
        return Err(Error::invalid(
            "parts",
            format!("must be 1 to {UPLOAD_PARTS_MAX}"),
            "put large data into a volume",
        ));
    }
    let parts = request
        .parts
        .iter()
        .map(part_from_api)
        .collect::<Result<Vec<_>, _>>()?;
    let id = upload_id(&content, &parts, caller.confined_job());
    let state = caller.service.linearizable_snapshot().await?.data;
    if state.uploads().get(caller.name(), id).is_none() {
        let name = request.name[..request.name.floor_char_boundary(TEXT_BYTES_MAX)].into();
        caller
            .change_upload(
                id,
                UploadChange::Create {
                    name,
                    content,
                    parts,
                },
            )
            .await?;
    }
    let missing = caller
        .service
        .backend()
        .uploads()
        .missing(caller.name().clone(), id)
        .await?;
    if missing.is_empty() {
        caller.change_upload(id, UploadChange::Complete).await?;
    }
    Ok(Json(UploadResponse {
        id: id.to_string(),
        missing: missing.iter().map(|blob| blob.digest.to_string()).collect(),
    }))
}

/// The ID of an upload. That of a confined job covers the job too, which shows later that it knew
/// the digests of the parts.
pub(crate) fn upload_id(content: &Content, parts: &[Part], job: Option<model::JobId>) -> Digest {
    let mut hash = Sha256::new_with_prefix(model::format::encode(&(content, parts)));
    if let Some(job) = job {
        hash.update(job.0.to_be_bytes());
    }
    Digest(hash.finalize().into())
}

/// Send a part of an upload.
#[utoipa::path(
    put, path = "/upload-parts/{digest}", tag = "files",
    params(("digest" = String, Path, description = "`sha256:` and the digest of the body")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 204, description = "The part is on disk on a majority of the heads")),
)]
pub(crate) async fn put_upload_part(
    caller: Caller,
    PathName(digest): PathName,
    request: Request,
) -> Result<StatusCode, Error> {
    let unknown = || {
        Error::not_found("upload with this part").with_hint("create it first, with POST /uploads")
    };
    let digest = Digest::parse(&digest).ok_or_else(unknown)?;
    let (parts, body) = request.into_parts();
    let content = read_body(
        &parts,
        body,
        PART_BYTES_MAX,
        Some(&caller.service.admission),
    )
    .await?;
    let blob = Blob {
        digest,
        size: u32::try_from(content.len()).unwrap_or(0),
    };
    let is_expected = |state: &State| state.uploads().has_blob(caller.name(), blob);
    if !is_expected(&caller.service.state())
        && !is_expected(&caller.service.linearizable_snapshot().await?.data)
    {
        return Err(unknown());
    }
    caller
        .service
        .backend()
        .uploads()
        .write(caller.name().clone(), blob, content)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the caller's uploads and environments.
#[utoipa::path(
    get, path = "/uploads", tag = "files",
    responses((status = 200, body = UploadList)),
)]
pub(crate) async fn list_uploads(caller: Caller) -> Result<Json<UploadList>, Error> {
    let state = caller.read()?;
    let mut uploads = Vec::from_iter(state.uploads().of(caller.name()));
    uploads.sort_by_key(|(_, upload)| std::cmp::Reverse(upload.used_at));
    Ok(Json(UploadList {
        items: uploads
            .into_iter()
            .map(|(id, upload)| summary(&caller, &state, id, upload))
            .collect(),
        usage_bytes: state.uploads().usage(caller.name()).0,
        quota_bytes: state.policy().software.upload_quota.0,
    }))
}

/// Show an upload of the caller, or an environment with its packages.
#[utoipa::path(
    get, path = "/uploads/{id}", tag = "files",
    params(("id" = String, Path, description = "Its ID, or at least its first 8 digits")),
    responses((status = 200, body = api::Upload)),
)]
pub(crate) async fn show_upload(
    caller: Caller,
    PathName(id): PathName,
) -> Result<Json<api::Upload>, Error> {
    caller.require_reading()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(caller.show_upload(&state, &id)?))
}

/// Remove an upload or an environment that no unfinished job and no template needs.
#[utoipa::path(
    delete, path = "/uploads/{id}", tag = "files",
    params(("id" = String, Path, description = "Its ID, or at least its first 8 digits")),
    responses((status = 204)),
)]
pub(crate) async fn remove_upload(
    caller: Caller,
    PathName(id): PathName,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let (id, _) = find(&caller, &state, &id)?;
    caller.change_upload(id, UploadChange::Remove).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Commits a change of one of the caller's uploads, and returns the state after it.
    pub(crate) async fn change_upload(
        &self,
        id: Digest,
        change: UploadChange,
    ) -> Result<std::sync::Arc<State>, Error> {
        let user = self.name().clone();
        self.apply_and_read(Command::ChangeUpload(Box::new(ChangeUpload {
            user,
            id,
            change,
        })))
        .await
    }

    /// Converts one of the caller's uploads with all its fields.
    pub(crate) fn show_upload(&self, state: &State, id: &str) -> Result<api::Upload, Error> {
        let (id, upload) = find(self, state, id)?;
        self.check_upload(state, id)?;
        let packages = upload
            .environment()
            .map_or("", |built| &built.installed.packages);
        Ok(api::Upload {
            packages: packages.lines().map(String::from).collect(),
            ..summary(self, state, id, upload)
        })
    }
}

fn find<'a>(caller: &Caller, state: &'a State, text: &str) -> Result<(Digest, &'a Upload), Error> {
    let digits = text.strip_prefix(api::DIGEST_PREFIX).unwrap_or(text);
    let mut matches = state
        .uploads()
        .of(caller.name())
        .filter(|(id, _)| id.hex().starts_with(digits));
    match (matches.next(), matches.next()) {
        (Some(only), None) if digits.len() >= PREFIX_DIGITS_MIN => Ok(only),
        _ => Err(Error::unknown("upload", digits).with_hint("`goctl uploads` lists yours")),
    }
}

fn summary(caller: &Caller, state: &State, id: Digest, upload: &Upload) -> api::Upload {
    let needed_by = state.upload_needed_by(caller.name(), id);
    api::Upload {
        id: id.to_string(),
        name: upload.name.clone(),
        kind: match upload.content {
            Content::Files | Content::Results | Content::Image(_) | Content::Checkpoint => {
                UploadKind::Files
            }
            Content::Entries => UploadKind::Entries,
            Content::Environment(_) => UploadKind::Environment,
        },
        size_bytes: upload.size().0,
        entries: upload.entry_count(),
        complete: upload.is_complete,
        lost_at: upload.lost_at.map(time),
        expires_at: needed_by
            .is_none()
            .then(|| time(upload.expires_at(&state.policy().software))),
        needed_by,
        build: upload.environment().map(|environment| environment.build.0),
        image: upload
            .environment()
            .map(|environment| image::familiar(&environment.image)),
        packages: Vec::new(),
    }
}

pub(super) fn part_from_api(part: &api::UploadPart) -> Result<Part, Error> {
    let digest = Digest::parse(&part.digest);
    let digest = digest.ok_or_else(|| {
        Error::invalid(
            "parts",
            "a digest is malformed",
            "use sha256: and 64 hexadecimal digits",
        )
    })?;
    Ok(Part {
        blob: Blob {
            digest,
            size: part.size_bytes,
        },
        entries: part.entries,
    })
}
