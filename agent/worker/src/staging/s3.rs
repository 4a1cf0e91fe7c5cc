//! URLs of S3 objects, presigned with credentials from a secret.

use std::time::Duration;

use model::staging::S3Object;
use reqwest::Url;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use transport::message::SecretFile;

use super::download::parse_url;

/// Validity of a signature. Servers check it when the download begins.
const SIGNATURE_TTL: Duration = Duration::from_secs(15 * 60);

/// Returns the path-style URL of an object. It must not be logged or shown.
pub(super) fn presigned_url(object: S3Object<'_>, secrets: &[SecretFile]) -> Result<Url, String> {
    let credentials = object.secret.map(|name| credentials(name, secrets));
    let credentials = credentials.transpose()?;
    let (name, region) = (object.bucket.to_owned(), object.region.to_owned());
    let bucket = Bucket::new(parse_url(object.endpoint)?, UrlStyle::Path, name, region);
    let bucket = bucket.map_err(|error| format!("invalid endpoint: {error}"))?;
    let request = bucket.get_object(credentials.as_ref(), object.key);
    Ok(request.sign(SIGNATURE_TTL))
}

fn credentials(name: &str, secrets: &[SecretFile]) -> Result<Credentials, String> {
    let secret = secrets.iter().find(|secret| secret.name == name);
    let text = secret.and_then(|secret| str::from_utf8(&secret.value.0).ok());
    let parts: Vec<&str> = text.unwrap_or_default().trim().splitn(3, ':').collect();
    match parts[..] {
        [key, secret] => Ok(Credentials::new(key, secret)),
        [key, secret, token] => Ok(Credentials::new_with_token(key, secret, token)),
        _ => Err(format!(
            "secret {name} is not ACCESS_KEY:SECRET_KEY[:SESSION_TOKEN]"
        )),
    }
}
