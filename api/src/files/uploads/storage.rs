//! What the heads and the bucket store for all users.

use std::collections::BTreeMap;

use api_types::files::storage::{StorageList, StorageQuery, UserStorage};
use model::projects::quota::QuotaSubject;
use model::users::{Role, Scope};

use crate::front_end::extract::{Json, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the kept results, images, uploads and shares of each user. For administrators.
#[utoipa::path(
    get, path = "/storage", tag = "files", params(StorageQuery),
    responses((status = 200, body = StorageList)),
)]
pub(crate) async fn list_storage(
    caller: Caller,
    Query(query): Query<StorageQuery>,
) -> Result<Json<StorageList>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let mut shares = BTreeMap::new();
    for (owner, job, _) in state.shares() {
        *shares.entry(state.holder_of(owner, job)).or_default() += 1;
    }
    let mut items = Vec::new();
    for user in state.users() {
        let mut own = UserStorage {
            upload_bytes: state.uploads().usage(&user.name).0,
            checkpoint_bytes: state.uploads().checkpoint_usage(&user.name),
            shared_jobs: shares.get(&user.name).copied().unwrap_or(0),
            ..UserStorage::default()
        };
        for (_, kept) in state.kept_jobs_of(&user.name) {
            own.kept_jobs += 1;
            own.kept_bytes += kept.size().0;
            own.failing_jobs += u64::from(kept.trouble().is_some());
        }
        own.image_bytes = state.kept_usage(&user.name).0 - own.kept_bytes - own.checkpoint_bytes;
        if query.include_jobs == Some(true) {
            let on_nodes = state.disk_usage_by(&QuotaSubject::User(user.name.clone()));
            let gpus = state.user_usage(&user.name).allocated.rounded_gpus();
            own.job_bytes = Some(on_nodes.0).filter(|bytes| *bytes > 0);
            own.gpus = Some(gpus).filter(|gpus| *gpus > 0);
        }
        if own != UserStorage::default() {
            items.push(UserStorage {
                user: user.name.0.clone(),
                disabled: user.disabled,
                ..own
            });
        }
    }
    Ok(Json(StorageList {
        items,
        keep_quota_bytes: state.keep_quota().0,
        upload_quota_bytes: state.policy().software.upload_quota.0,
    }))
}
