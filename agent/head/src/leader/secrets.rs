//! Secret requests of workers: returns the secrets of an attempt's job, if the attempt is assigned
//! to that node and has not ended.

use model::jobs::Job;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::users::secret::{Secret, SecretKind, SecretRef};
use model::{NodeId, State};
use transport::message::{
    RegistryCredentials, SecretBytes, SecretFile, SecretRequest, SecretRequestKind, SecretResponse,
};
use transport::tls::SecretCipher;

pub(super) fn handle(
    state: &State,
    cipher: Option<&SecretCipher>,
    node: NodeId,
    request: SecretRequest,
) -> SecretResponse {
    let Some(job) = state.job_of_attempt(node, request.attempt) else {
        return SecretResponse::UnknownAttempt;
    };
    if !is_enabled(state, &job.owner) {
        return SecretResponse::Rejected(format!("user {} is disabled", job.owner));
    }
    let response = match request.kind {
        SecretRequestKind::Files => {
            files(state, cipher, job, &job.spec.secrets).map(SecretResponse::Files)
        }
        SecretRequestKind::Inputs => {
            let staging = job.spec.staging.as_deref();
            let requested = staging.map_or(&[][..], |staging| &staging.secrets);
            files(state, cipher, job, requested).map(SecretResponse::Files)
        }
        SecretRequestKind::Environment => variables(cipher, job).map(SecretResponse::Files),
        SecretRequestKind::Registry(step) => {
            credentials(state, cipher, job, step).map(SecretResponse::Registry)
        }
    };
    response.unwrap_or_else(SecretResponse::Rejected)
}

fn is_enabled(state: &State, owner: &UserName) -> bool {
    state.user(&owner.0).is_some_and(|user| !user.disabled)
}

fn files(
    state: &State,
    cipher: Option<&SecretCipher>,
    job: &Job,
    requested: &[SecretRef],
) -> Result<Vec<SecretFile>, String> {
    let mut files = Vec::new();
    for (reference, secret) in state.secrets_for(job, requested)? {
        files.push(SecretFile {
            name: reference.file_name().into(),
            value: decrypt(cipher, secret)?,
        });
    }
    Ok(files)
}

fn variables(cipher: Option<&SecretCipher>, job: &Job) -> Result<Vec<SecretFile>, String> {
    let decrypt = || {
        let aad = JobSpec::env_aad(&job.owner);
        model::format::decode(&cipher?.decrypt_for(&aad, job.spec.encrypted_env.as_ref()?)?).ok()
    };
    let variables: Vec<(String, String)> = decrypt().ok_or("cannot decrypt the environment")?;
    let file = |(name, value): (String, String)| SecretFile {
        name,
        value: SecretBytes(value.into()),
    };
    Ok(variables.into_iter().map(file).collect())
}

fn credentials(
    state: &State,
    cipher: Option<&SecretCipher>,
    job: &Job,
    step: usize,
) -> Result<Option<RegistryCredentials>, String> {
    let spec = &job.spec;
    let secret = state.registry_credentials(&job.owner, &spec.project, spec.image_of_step(step));
    let Some((secret, SecretKind::Registry { host, login })) =
        secret.map(|secret| (secret, &secret.kind))
    else {
        return Ok(None);
    };
    Ok(Some(RegistryCredentials {
        host: host.clone(),
        login: login.clone(),
        password: decrypt(cipher, secret)?,
        credential_id: format!(
            "{} {}",
            Secret::aad(&secret.owner, &secret.name),
            secret.changed_at.0
        ),
    }))
}

fn decrypt(cipher: Option<&SecretCipher>, secret: &Secret) -> Result<SecretBytes, String> {
    let aad = Secret::aad(&secret.owner, &secret.name);
    let plaintext = cipher.and_then(|cipher| cipher.decrypt_for(&aad, &secret.ciphertext));
    let reason = || format!("cannot decrypt secret {}: set it again", secret.name);
    plaintext.map(SecretBytes).ok_or_else(reason)
}
