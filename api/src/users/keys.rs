//! SSH public keys of users.

use api_types::users::key::{SshKey, SshKeyList, SshKeyRequest};
use axum::http::StatusCode;
use model::command::{Command, RemoveSshKey};
use model::name::is_printable_name;
use model::users::{self, Role, Scope};
use ssh_key::{HashAlg, PublicKey};

use super::find_visible;
use crate::convert;
use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Minimum size of RSA keys in bits.
const RSA_BITS_MIN: usize = 2048;

/// List the caller's SSH public keys.
#[utoipa::path(get, path = "/keys", tag = "keys", responses((status = 200, body = SshKeyList)))]
pub(crate) async fn list_keys(caller: Caller) -> Result<Json<SshKeyList>, Error> {
    Ok(Json(caller.list_keys()?))
}

/// Add an SSH public key for the caller. The token also needs the scope `jobs`.
#[utoipa::path(
    post, path = "/keys", tag = "keys", request_body = SshKeyRequest,
    responses((status = 201, body = SshKey)),
)]
pub(crate) async fn add_key(
    caller: Caller,
    Json(request): Json<SshKeyRequest>,
) -> Result<(StatusCode, Json<SshKey>), Error> {
    // The key must not be able to do more than the token that adds it.
    caller.require(Scope::Jobs, Role::User)?;
    let parsed = parse(&request.key)?;
    let label = request
        .label
        .unwrap_or_else(|| parsed.comment().to_string());
    if !label.is_empty() && !is_printable_name(&label) {
        let message = "must be at most 128 printable bytes";
        return Err(Error::invalid("label", message, "choose a short label"));
    }
    let mut without_comment = parsed.clone();
    without_comment.set_comment("");
    let key = without_comment
        .to_openssh()
        .map_err(|error| Error::internal(error.to_string()))?;
    let fingerprint = parsed.fingerprint(HashAlg::Sha256).to_string();
    let command = Command::PutSshKey(users::SshKey {
        user: caller.name().clone(),
        fingerprint: fingerprint.clone(),
        key: key.trim().to_owned(),
        label,
        ..users::SshKey::default()
    });
    let state = caller.apply_and_read(command).await?;
    let stored = state
        .ssh_keys_of(caller.name())
        .find(|key| key.fingerprint == fingerprint);
    let stored = stored.ok_or_else(|| Error::not_found(format!("key {fingerprint}")))?;
    let created = key_to_api(stored);
    Ok((StatusCode::CREATED, Json(created)))
}

/// Remove one of the caller's SSH public keys.
#[utoipa::path(
    delete, path = "/keys/{fingerprint}", tag = "keys",
    params(("fingerprint" = String, Path, description = "`SHA256:…`, percent-encoded")),
    responses((status = 204)),
)]
pub(crate) async fn remove_key(
    caller: Caller,
    PathName(fingerprint): PathName,
) -> Result<StatusCode, Error> {
    let user = caller.name().clone();
    caller
        .apply(Command::RemoveSshKey(RemoveSshKey { user, fingerprint }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the SSH public keys of a user.
#[utoipa::path(
    get, path = "/users/{name}/keys", tag = "keys", params(("name" = String, Path)),
    responses((status = 200, body = SshKeyList)),
)]
pub(crate) async fn list_user_keys(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<SshKeyList>, Error> {
    let state = caller.read()?;
    let keys = state.ssh_keys_of(&find_visible(&state, &caller, &name)?.name);
    Ok(Json(SshKeyList {
        items: keys.map(key_to_api).collect(),
    }))
}

/// Remove all SSH public keys of a user.
#[utoipa::path(
    delete, path = "/users/{name}/keys", tag = "keys", params(("name" = String, Path)),
    responses((status = 204)),
)]
pub(crate) async fn remove_user_keys(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.require(Scope::Account, Role::User)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let keys = state.ssh_keys_of(&find_visible(&state, &caller, &name)?.name);
    let removals = Vec::from_iter(keys.map(|key| RemoveSshKey {
        user: key.user.clone(),
        fingerprint: key.fingerprint.clone(),
    }));
    for removal in removals {
        caller.apply(Command::RemoveSshKey(removal)).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Lists the caller's SSH public keys.
    pub(crate) fn list_keys(&self) -> Result<SshKeyList, Error> {
        let state = self.read()?;
        let keys = state.ssh_keys_of(self.name()).map(key_to_api);
        Ok(SshKeyList {
            items: keys.collect(),
        })
    }
}

fn key_to_api(key: &users::SshKey) -> SshKey {
    SshKey {
        fingerprint: key.fingerprint.clone(),
        key: key.key.clone(),
        label: key.label.clone(),
        created_at: convert::time(key.created_at),
    }
}

fn parse(text: &str) -> Result<PublicKey, Error> {
    let hint = "use one line of a .pub file, without options";
    let invalid_key = |message: String| Error::invalid("key", message, hint);
    let parsed = PublicKey::from_openssh(text.trim())
        .map_err(|error| invalid_key(format!("is not a public key: {error}")))?;
    if parsed.algorithm().is_dsa() {
        return Err(invalid_key(
            "DSA keys are not supported: they are insecure".into(),
        ));
    }
    if let Some(rsa) = parsed.key_data().rsa() {
        let bits = rsa.key_size() as usize;
        if bits < RSA_BITS_MIN {
            return Err(invalid_key(format!(
                "RSA key has {bits} bits, must have at least {RSA_BITS_MIN}"
            )));
        }
    }
    Ok(parsed)
}
