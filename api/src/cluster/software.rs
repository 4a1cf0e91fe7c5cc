//! The policy for what users bring: uploads, environments and images.

use api_types::files::upload as api;
use model::files::upload::SoftwarePolicy;
use model::{Bytes, Command, Millis};

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the policy for uploads, environments and the default image.
#[utoipa::path(
    get, path = "/policy/software", tag = "policy",
    responses((status = 200, body = api::SoftwarePolicy)),
)]
pub(crate) async fn show_software_policy(
    caller: Caller,
) -> Result<Json<api::SoftwarePolicy>, Error> {
    Ok(Json(to_api(&*caller.read()?)))
}

/// Set the policy for uploads, environments and the default image. For administrators.
#[utoipa::path(
    put, path = "/policy/software", tag = "policy",
    request_body = api::SoftwarePolicy,
    responses((status = 200, body = api::SoftwarePolicy)),
)]
pub(crate) async fn put_software_policy(
    caller: Caller,
    Json(request): Json<api::SoftwarePolicy>,
) -> Result<Json<api::SoftwarePolicy>, Error> {
    let defaults = SoftwarePolicy::default();
    let keep_quota = request
        .keep_quota_bytes
        .map_or_else(|| caller.service.state().keep_quota(), Bytes);
    let policy = SoftwarePolicy {
        keep_quota: Some(keep_quota).filter(|quota| *quota != model::files::kept::DEFAULT_QUOTA),
        default_image: request.default_image,
        upload_quota: request
            .upload_quota_bytes
            .map_or(defaults.upload_quota, Bytes),
        upload_retention: request
            .upload_retention_seconds
            .map_or(defaults.upload_retention, Millis::seconds),
        environment_retention: request
            .environment_retention_seconds
            .map_or(defaults.environment_retention, Millis::seconds),
        build_network: request.build_network,
        build_volume: request.build_volume,
        package_indexes: request.package_indexes.unwrap_or(defaults.package_indexes),
        conda_channels: request.conda_channels.unwrap_or(defaults.conda_channels),
    };
    let state = caller
        .apply_and_read(Command::SetSoftwarePolicy(Box::new(policy)))
        .await?;
    Ok(Json(to_api(&state)))
}

pub(crate) fn to_api(state: &model::State) -> api::SoftwarePolicy {
    let policy = state.policy().software.clone();
    api::SoftwarePolicy {
        keep_quota_bytes: Some(state.keep_quota().0),
        default_image: policy.default_image,
        upload_quota_bytes: Some(policy.upload_quota.0),
        upload_retention_seconds: Some(policy.upload_retention.0 / 1000),
        environment_retention_seconds: Some(policy.environment_retention.0 / 1000),
        build_network: policy.build_network,
        build_volume: policy.build_volume,
        package_indexes: Some(policy.package_indexes),
        conda_channels: Some(policy.conda_channels),
    }
}
