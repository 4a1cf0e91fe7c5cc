//! Secrets of users and projects. Values are encrypted before they are proposed, and never
//! returned.

use api_types::users::secret::{Secret, SecretList, SecretRequest};
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::Timestamp;
use model::command::{Command, RemoveSecret};
use model::limits::{SECRET_BYTES_MAX, WEBHOOK_KEY_BYTES};
use model::projects::quota::QuotaSubject;
use model::users::secret::{self, SecretKind};

use crate::convert;
use crate::front_end::extract::{Json, PathName, PathNames};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's secrets, and those of projects that the caller may charge jobs to.
///
/// The response contains no values.
#[utoipa::path(
    get, path = "/secrets", tag = "secrets", responses((status = 200, body = SecretList)),
)]
pub(crate) async fn list_secrets(caller: Caller) -> Result<Json<SecretList>, Error> {
    Ok(Json(caller.list_secrets()?))
}

/// Create or update a secret of the caller.
///
/// New attempts use the new value; running attempts keep the old one.
#[utoipa::path(
    put, path = "/secrets/{name}", tag = "secrets",
    params(("name" = String, Path, description = "Secret name")),
    request_body = SecretRequest,
    responses((status = 200, body = Secret), (status = 201, body = Secret)),
)]
pub(crate) async fn put_secret(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<SecretRequest>,
) -> Result<Stored<Secret>, Error> {
    let owner = QuotaSubject::User(caller.name().clone());
    put_secret_of(&caller, owner, name, request).await
}

/// Delete a secret of the caller. Attempts that need it will fail to start.
#[utoipa::path(
    delete, path = "/secrets/{name}", tag = "secrets",
    params(("name" = String, Path, description = "Secret name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_secret(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    let owner = QuotaSubject::User(caller.name().clone());
    remove_secret_of(&caller, owner, name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create or update a secret of a project. For managers of the project.
#[utoipa::path(
    put, path = "/projects/{name}/secrets/{secret}", tag = "secrets",
    params(
        ("name" = String, Path, description = "Project name"),
        ("secret" = String, Path, description = "Secret name"),
    ),
    request_body = SecretRequest,
    responses((status = 200, body = Secret), (status = 201, body = Secret)),
)]
pub(crate) async fn put_project_secret(
    caller: Caller,
    PathNames(project, name): PathNames,
    Json(request): Json<SecretRequest>,
) -> Result<Stored<Secret>, Error> {
    put_secret_of(&caller, QuotaSubject::Project(project), name, request).await
}

/// Delete a secret of a project. For managers of the project.
#[utoipa::path(
    delete, path = "/projects/{name}/secrets/{secret}", tag = "secrets",
    params(
        ("name" = String, Path, description = "Project name"),
        ("secret" = String, Path, description = "Secret name"),
    ),
    responses((status = 204)),
)]
pub(crate) async fn remove_project_secret(
    caller: Caller,
    PathNames(project, name): PathNames,
) -> Result<StatusCode, Error> {
    remove_secret_of(&caller, QuotaSubject::Project(project), name).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Lists the caller's secrets, and those of projects that the caller may charge jobs to.
    pub(crate) fn list_secrets(&self) -> Result<SecretList, Error> {
        let state = self.read()?;
        let own = QuotaSubject::User(self.name().clone());
        let projects = state
            .projects()
            .filter(|project| project.can_submit(self.name()));
        let project_owners = projects.map(|project| QuotaSubject::Project(project.name.clone()));
        let owners: Vec<QuotaSubject> = std::iter::once(own).chain(project_owners).collect();
        let items = owners.iter().flat_map(|owner| state.secrets_of(owner));
        Ok(SecretList {
            items: items.map(secret_to_api).collect(),
        })
    }
}

async fn put_secret_of(
    caller: &Caller,
    owner: QuotaSubject,
    name: String,
    request: SecretRequest,
) -> Result<Stored<Secret>, Error> {
    let is_new = caller.service.state().secret(&owner, &name).is_none();
    let value = value(&request)?;
    let (kind, value) = match (kind(request.registry, request.login)?, request.webhook) {
        (kind, None) => (kind, value),
        (SecretKind::File, Some(url)) => (SecretKind::Webhook { url }, webhook_key(&value)?),
        (_, Some(_)) => {
            let message = "registry and webhook exclude each other";
            return Err(Error::invalid("webhook", message, "use two secrets"));
        }
    };
    let associated_data = secret::Secret::aad(&owner, &name);
    let encrypted = caller
        .service
        .backend()
        .encrypt_for(&associated_data, &value);
    let encrypted = encrypted.ok_or_else(|| Error::internal("encrypting the secret failed"))?;
    let secret = secret::Secret {
        owner: owner.clone(),
        name: name.clone(),
        kind,
        ciphertext: encrypted,
        // `apply` sets the times, from the cluster's clock.
        created_at: Timestamp(0),
        changed_at: Timestamp(0),
        changed_by: caller.name().clone(),
    };
    let state = caller.apply_and_read(Command::PutSecret(secret)).await?;
    let stored = state
        .secret(&owner, &name)
        .ok_or_else(|| Error::unknown("secret", &name))?;
    Ok(Stored {
        is_new,
        object: secret_to_api(stored),
    })
}

async fn remove_secret_of(caller: &Caller, owner: QuotaSubject, name: String) -> Result<(), Error> {
    let by = caller.name().clone();
    let remove = RemoveSecret { owner, name, by };
    caller.apply(Command::RemoveSecret(remove)).await
}

fn secret_to_api(secret: &secret::Secret) -> Secret {
    let (registry, login) = match &secret.kind {
        SecretKind::File | SecretKind::Webhook { .. } => (None, None),
        SecretKind::Registry { host, login } => (Some(host.clone()), Some(login.clone())),
    };
    Secret {
        name: secret.name.clone(),
        project: match &secret.owner {
            QuotaSubject::User(_) => None,
            QuotaSubject::Project(name) => Some(name.clone()),
        },
        registry,
        login,
        webhook: match &secret.kind {
            SecretKind::Webhook { url } => Some(url.clone()),
            SecretKind::File | SecretKind::Registry { .. } => None,
        },
        created_at: convert::time(secret.created_at),
        changed_at: convert::time(secret.changed_at),
        changed_by: secret.changed_by.0.clone(),
    }
}

/// Decodes the value in the request. Error messages must not contain it.
fn value(request: &SecretRequest) -> Result<Vec<u8>, Error> {
    let (field, value) = match (&request.value, &request.value_base64) {
        (Some(text), None) => ("value", text.clone().into_bytes()),
        (None, Some(text)) => {
            let decode_error = |_| {
                Error::invalid(
                    "value_base64",
                    "is not valid Base64",
                    "encode it with padding, as `base64` does",
                )
            };
            ("value_base64", STANDARD.decode(text).map_err(decode_error)?)
        }
        (Some(_), Some(_)) | (None, None) => {
            let message = "requires either value or value_base64";
            return Err(Error::invalid("value", message, "set one of them"));
        }
    };
    if value.is_empty() || value.len() > SECRET_BYTES_MAX {
        let message = format!("{} bytes, must be 1 to {SECRET_BYTES_MAX}", value.len());
        let hint = "store large data in a volume";
        return Err(Error::invalid(field, message, hint));
    }
    Ok(value)
}

/// Decodes a signing key in the format of Standard Webhooks.
fn webhook_key(value: &[u8]) -> Result<Vec<u8>, Error> {
    let encoded = value.trim_ascii().strip_prefix(b"whsec_");
    let key = encoded.and_then(|encoded| STANDARD.decode(encoded).ok());
    let key = key.filter(|key| WEBHOOK_KEY_BYTES.contains(&key.len()));
    key.ok_or_else(|| {
        let (min, max) = WEBHOOK_KEY_BYTES.into_inner();
        let message = format!("must be whsec_ and {min} to {max} bytes in Base64");
        let hint = "create a key with: echo whsec_$(head -c 32 /dev/urandom | base64)";
        Error::invalid("value", message, hint)
    })
}

fn kind(registry: Option<String>, login: Option<String>) -> Result<SecretKind, Error> {
    match (registry, login) {
        (None, None) => Ok(SecretKind::File),
        (Some(host), Some(login)) => Ok(SecretKind::Registry { host, login }),
        (Some(_), None) => {
            let message = "is required with registry";
            Err(Error::invalid(
                "login",
                message,
                "set the user name at the registry",
            ))
        }
        (None, Some(_)) => {
            let message = "is required with login";
            Err(Error::invalid(
                "registry",
                message,
                "set the registry host, as in image references",
            ))
        }
    }
}
