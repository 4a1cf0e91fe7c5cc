//! Requests to S3 servers, as path-style URLs that are presigned with credentials from a secret.
//! These URLs must not be logged or shown.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use model::files::staging::S3Object;
use reqwest::header::ETAG;
use reqwest::{Method, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action, UrlStyle};
use transport::message::SecretFile;

use super::failure::element;
use super::http::{Http, parse_url};

/// Validity of a signature. Servers check it when the request begins.
const SIGNATURE_TTL: Duration = Duration::from_secs(15 * 60);
/// The region of S3 servers that have none.
const DEFAULT_REGION: &str = "us-east-1";
/// Larger files are uploaded in parts of this size, or in [`PARTS_MAX`] larger ones.
const PART_BYTES: u64 = 64 << 20;
/// Parts of one upload, as Amazon limits them.
const PARTS_MAX: u16 = 10_000;
/// Bytes of the tag of a part.
const ETAG_BYTES_MAX: usize = 256;

/// A bucket, with the credentials for it.
pub(super) struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Option<Credentials>,
}

/// The content of a secret.
#[derive(Default)]
struct Account<'a> {
    credentials: Option<Credentials>,
    endpoint: Option<&'a str>,
    region: Option<&'a str>,
}

impl Bucket {
    /// The bucket of an object. What its URL names takes precedence over the secret.
    pub(super) fn of(object: S3Object<'_>, secrets: &[SecretFile]) -> Result<Bucket, String> {
        let account = object.secret.map(|name| Account::find(name, secrets));
        let account = account.transpose()?.unwrap_or_default();
        let region = object.region.or(account.region).unwrap_or(DEFAULT_REGION);
        let endpoint = match object.endpoint.or(account.endpoint) {
            Some(endpoint) => parse_url(endpoint)?,
            None => parse_url(&format!("https://s3.{region}.amazonaws.com"))?,
        };
        let (name, region) = (object.bucket.to_owned(), region.to_owned());
        let bucket = rusty_s3::Bucket::new(endpoint, UrlStyle::Path, name, region);
        Ok(Bucket {
            bucket: bucket.map_err(|error| format!("invalid endpoint: {error}"))?,
            credentials: account.credentials,
        })
    }

    /// The URL to download an object from.
    pub(super) fn download_url(&self, key: &str) -> Url {
        let request = self.bucket.get_object(self.credentials.as_ref(), key);
        request.sign(SIGNATURE_TTL)
    }

    /// The URL of a small request that fails if the bucket or the account does not exist.
    pub(super) fn probe_url(&self) -> Url {
        let mut request = self.bucket.list_objects_v2(self.credentials.as_ref());
        request.with_max_keys(1);
        request.sign(SIGNATURE_TTL)
    }

    /// Returns a page of the keys with a prefix, and the token of the next page.
    pub(super) fn list(
        &self,
        http: &mut Http<'_>,
        prefix: &str,
        token: Option<String>,
    ) -> Result<(Vec<String>, Option<String>), String> {
        let mut request = self.bucket.list_objects_v2(self.credentials.as_ref());
        request.with_prefix(prefix);
        if let Some(token) = token {
            request.with_continuation_token(token);
        }
        let text = http.get_text(&|| request.sign(SIGNATURE_TTL))?;
        let page = ListObjectsV2::parse_response(&text).map_err(|_| invalid_response())?;
        let keys = page.contents.into_iter().map(|object| object.key);
        Ok((keys.collect(), page.next_continuation_token))
    }

    /// Uploads the first `length` bytes of a file.
    pub(super) fn upload(
        &self,
        http: &mut Http<'_>,
        key: &str,
        (file, length): (&Arc<File>, u64),
    ) -> Result<(), String> {
        let (bucket, credentials) = (&self.bucket, self.credentials.as_ref());
        if length <= PART_BYTES {
            let url = || bucket.put_object(credentials, key).sign(SIGNATURE_TTL);
            return http.put(&url, file, 0..length).map(drop);
        }
        let create = bucket.create_multipart_upload(credentials, key);
        let text = http.send(&Method::POST, &|| create.sign(SIGNATURE_TTL), "")?;
        let id = element(&text, "UploadId").ok_or_else(invalid_response)?;
        let result = self.upload_parts(http, key, id, (file, length));
        if result.is_err() {
            let abort = bucket.abort_multipart_upload(credentials, key, id);
            // If this fails too, the parts stay until a lifecycle rule of the bucket removes them.
            let _ = http.send(&Method::DELETE, &|| abort.sign(SIGNATURE_TTL), "");
        }
        result
    }

    fn upload_parts(
        &self,
        http: &mut Http<'_>,
        key: &str,
        id: &str,
        (file, length): (&Arc<File>, u64),
    ) -> Result<(), String> {
        let (bucket, credentials) = (&self.bucket, self.credentials.as_ref());
        let (size, mut tags) = (length.div_ceil(PARTS_MAX.into()).max(PART_BYTES), vec![]);
        let starts = (0..length.div_ceil(size)).map(|index| index * size);
        for (number, start) in (1..=PARTS_MAX).zip(starts) {
            let part = bucket.upload_part(credentials, key, number, id);
            let range = start..length.min(start + size);
            let headers = http.put(&|| part.sign(SIGNATURE_TTL), file, range)?;
            let tag = headers.get(ETAG).and_then(|tag| tag.to_str().ok());
            let tag = tag.filter(|tag| tag.len() <= ETAG_BYTES_MAX);
            tags.push(tag.ok_or_else(invalid_response)?.to_owned());
        }
        let tags = tags.iter().map(String::as_str);
        let complete = bucket.complete_multipart_upload(credentials, key, id, tags);
        let url = || complete.sign(SIGNATURE_TTL);
        let body = complete.clone().body().map_err(|_| invalid_response())?;
        let text = http.send(&Method::POST, &url, &body)?;
        element(&text, "ETag")
            .map(drop)
            .ok_or_else(invalid_response)
    }
}

impl<'a> Account<'a> {
    /// Parses a secret. Errors do not quote it.
    fn find(name: &str, secrets: &'a [SecretFile]) -> Result<Account<'a>, String> {
        let secret = secrets.iter().find(|secret| secret.name == name);
        let text = secret.and_then(|secret| str::from_utf8(&secret.value.0).ok());
        let invalid = || {
            format!(
                "secret {name} is not ACCESS_KEY:SECRET_KEY[:SESSION_TOKEN] [endpoint=URL] \
                 [region=NAME]"
            )
        };
        let mut words = text.unwrap_or_default().split_whitespace();
        let keys: Vec<&str> = words.next().unwrap_or_default().splitn(3, ':').collect();
        let mut account = Account {
            credentials: Some(match keys[..] {
                [key, secret] => Credentials::new(key, secret),
                [key, secret, token] => Credentials::new_with_token(key, secret, token),
                _ => return Err(invalid()),
            }),
            ..Account::default()
        };
        for word in words {
            match word.split_once('=') {
                Some(("endpoint", url)) => account.endpoint = Some(url),
                Some(("region", name)) => account.region = Some(name),
                _ => return Err(invalid()),
            }
        }
        Ok(account)
    }
}

fn invalid_response() -> String {
    "unexpected response of the S3 server".into()
}
