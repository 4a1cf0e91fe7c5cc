//! Pushes, lists, shares and removes the images that the heads store (ADR 61).

use std::collections::BTreeSet;

use api_types::files::kept::KeptQuery;
use api_types::files::stored_image::{
    ImageRemovalQuery, PushRequest, PushResponse, ShareImageRequest, StoredImage, StoredImageList,
    StoredImageQuery,
};
use axum::http::StatusCode;
use model::command::{ChangeImage, ImageChange};
use model::files::stored_image::{ImageDraft, full_name, owner_of};
use model::files::upload::{Digest, Upload};
use model::jobs::image::familiar;
use model::users::{Role, UserName};
use model::{Command, State};

use super::image_draft::{NewImage, architectures};
use crate::files::kept::losses;
use crate::files::uploads::{REQUEST_BYTES_MAX, part_from_api};
use crate::front_end::extract::{Json, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Images of other users in one list.
const SHARED_MAX: usize = 5_000;

/// List the images that a user has stored, and those that are shared with that user.
#[utoipa::path(
    get, path = "/stored-images", tag = "files", params(KeptQuery),
    responses((status = 200, body = StoredImageList)),
)]
pub(crate) async fn list_stored_images(
    caller: Caller,
    Query(query): Query<KeptQuery>,
) -> Result<Json<StoredImageList>, Error> {
    let user = crate::files::kept::listed_user(&caller, query)?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let complete = state
        .uploads()
        .images_of(caller.name())
        .filter(|(_, upload, _)| upload.is_complete);
    let layers = BTreeSet::from_iter(
        complete
            .flat_map(|(.., image)| &image.layers)
            .map(|layer| layer.digest),
    );
    Ok(Json(StoredImageList {
        items: visible_to(&state, &user),
        usage_bytes: state.kept_usage(&user).0,
        quota_bytes: state.keep_quota().0,
        architectures: architectures(&state),
        layers: layers.iter().map(Digest::to_string).collect(),
    }))
}

/// Store an image, or complete it.
///
/// Send the missing parts with `PUT /upload-parts/{digest}`, and repeat this request until none is
/// missing. Only then does the tag move to the new version.
#[utoipa::path(
    post, path = "/stored-images", tag = "files",
    request_body = PushRequest,
    responses((status = 200, body = PushResponse)),
)]
pub(crate) async fn push_image(
    caller: Caller,
    Json(request): Json<PushRequest, REQUEST_BYTES_MAX>,
) -> Result<Json<PushResponse>, Error> {
    let mut draft = ImageDraft {
        config: request.config,
        layers: Vec::new(),
    };
    for layer in request.layers {
        let digest = Digest::parse(&layer.digest)
            .ok_or_else(|| Error::invalid("layers", "a digest is malformed", "use sha256"))?;
        let blobs = layer
            .parts
            .iter()
            .map(|part| part_from_api(part).map(|part| part.blob));
        draft
            .layers
            .push((digest, layer.size_bytes, blobs.collect::<Result<_, _>>()?));
    }
    let state = caller.service.linearizable_snapshot().await?.data;
    let image = NewImage::new(&state, caller.name(), &request.name, draft)?;
    let pinned_name = image.pinned_name();
    if let Some(create) = image.create {
        caller.apply_and_read(create).await?;
    }
    let (uploads, (blob, config)) = (caller.service.backend().uploads(), image.config);
    uploads.write(caller.name().clone(), blob, config).await?;
    let missing = uploads.missing(caller.name().clone(), image.id).await?;
    if missing.is_empty() {
        caller.apply(image.complete).await?;
    }
    Ok(Json(PushResponse {
        name: familiar(&image.name.to_string()),
        pinned_name,
        missing: missing.iter().map(|blob| blob.digest.to_string()).collect(),
    }))
}

/// Remove a stored image, unless an unfinished or a kept job needs it.
///
/// Its owner and administrators may. With the last tag, the earlier versions go too.
#[utoipa::path(
    delete, path = "/stored-images", tag = "files", params(StoredImageQuery, ImageRemovalQuery),
    responses((status = 204)),
)]
pub(crate) async fn remove_stored_image(
    caller: Caller,
    Query(query): Query<StoredImageQuery>,
    Query(removal): Query<ImageRemovalQuery>,
) -> Result<StatusCode, Error> {
    let name = full_name(caller.name(), &format!("{:.1000}", query.name));
    // The command of anybody else is denied, and audited.
    let may_remove =
        caller.has_role(Role::Admin) || owner_of(&name).as_ref() == Some(caller.name());
    if may_remove
        && removal.force != Some(true)
        && let Some(lost) = losses::summary(&losses::of_image(&caller, &query.name).await?)
    {
        let hint = "to remove it all the same, add --force (`force=true` in the API)";
        return Err(Error::conflict(
            format!("{name} is not removed: {lost}"),
            hint,
        ));
    }
    change(&caller, &query.name, ImageChange::Remove).await
}

/// Let the members of a project run an image of the caller, or no longer.
#[utoipa::path(
    post, path = "/stored-images:share", tag = "files",
    request_body = ShareImageRequest,
    responses((status = 204)),
)]
pub(crate) async fn share_image(
    caller: Caller,
    Json(request): Json<ShareImageRequest>,
) -> Result<StatusCode, Error> {
    change(
        &caller,
        &request.name,
        ImageChange::Share(format!("{:.300}", request.project), !request.remove),
    )
    .await
}

/// The user's own images, and the tags of those that others share with that user.
pub(crate) fn visible_to(state: &State, user: &UserName) -> Vec<StoredImage> {
    let uploads = state.uploads();
    let own = uploads
        .images_of(user)
        .flat_map(|(id, upload, _)| to_api(user, id, upload));
    let shared = uploads
        .image_owners()
        .filter(|owner| *owner != user)
        .flat_map(|owner| {
            let images = uploads.images_of(owner).filter(|(.., image)| {
                !image.tags.is_empty() && state.is_image_shared_with(image, user)
            });
            images.flat_map(|(id, upload, _)| to_api(owner, id, upload))
        });
    let shared = shared.take(SHARED_MAX).map(|image| StoredImage {
        projects: Vec::new(),
        ..image
    });
    let mut all = Vec::from_iter(own.chain(shared));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

async fn change(caller: &Caller, name: &str, change: ImageChange) -> Result<StatusCode, Error> {
    let name = full_name(caller.name(), &format!("{name:.1000}"));
    let user = owner_of(&name).unwrap_or_else(|| caller.name().clone());
    caller
        .acting_for(&user, &name)
        .apply(Command::ChangeImage(Box::new(ChangeImage {
            user,
            name,
            change,
        })))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn to_api(owner: &UserName, id: Digest, upload: &Upload) -> Vec<StoredImage> {
    let Some(image) = upload.image() else {
        return Vec::new();
    };
    let state = match (upload.lost_at, upload.is_complete, image.tags.is_empty()) {
        (Some(_), ..) => "lost",
        (None, false, _) => "incomplete",
        (None, true, true) => "replaced",
        (None, true, false) => "ready",
    };
    let (tags, size_bytes) = (
        image.tags.iter().map(|tag| format!(":{tag}")),
        upload.size().0,
    );
    let versions = tags.chain(image.tags.is_empty().then(|| format!("@{id}")));
    Vec::from_iter(versions.map(|version| StoredImage {
        name: familiar(&(upload.name.clone() + &version)),
        owner: owner.0.clone(),
        digest: id.to_string(),
        architecture: image.architecture.clone(),
        size_bytes,
        projects: image.projects.iter().cloned().collect(),
        state: state.into(),
    }))
}
