//! Keeps the cookies of other hosts from an app.
//!
//! The script of any app can set a cookie for the whole domain, and a request does not show who has
//! set its cookies. So each cookie that an app sets gets a companion with its digest, and the
//! policy can hold back those without one. Companions have the prefix `__Host-`, with which
//! browsers let no other host set them.

use std::collections::HashSet;

use axum::http::{HeaderMap, HeaderValue, header};
use sha2::{Digest, Sha256};

/// Browsers accept a cookie with this prefix only from its own host.
const HOST_PREFIX: &str = "__Host-";
/// Bytes of SHA-256 in the name and in the value of a companion.
const NAME_BYTES: usize = 6;
const VALUE_BYTES: usize = 16;

/// The name of the cookie that lets a browser into an app.
pub(super) fn access_cookie() -> String {
    format!("{HOST_PREFIX}{}", proxy::COOKIE)
}

/// Removes the cookies from a request that another host may have set.
pub(super) fn remove_foreign(headers: &mut HeaderMap) {
    let prefix = format!("{}-", access_cookie());
    let digests: HashSet<&[u8]> = proxy::cookie_pairs(headers)
        .map(name_and_value)
        .filter(|(name, _)| name.starts_with(prefix.as_bytes()))
        .map(|(_, digest)| digest)
        .collect();
    let own = proxy::cookie_pairs(headers).filter(|pair| {
        let (name, value) = name_and_value(pair);
        name.starts_with(HOST_PREFIX.as_bytes())
            || digests.contains(digest(name, value, VALUE_BYTES).as_bytes())
    });
    let own = Vec::from_iter(own).join(&b"; "[..]);
    headers.remove(header::COOKIE);
    if let Ok(own) = HeaderValue::from_bytes(&own) {
        headers.insert(header::COOKIE, own);
    }
}

/// Adds the companions of the cookies in the response to a request for `path`.
pub(super) fn add_companions(headers: &mut HeaderMap, path: &str) {
    let cookies = headers.get_all(header::SET_COOKIE).iter();
    for companion in Vec::from_iter(cookies.filter_map(|cookie| companion(cookie, path))) {
        headers.append(header::SET_COOKIE, companion);
    }
}

/// A companion is replaced, and expires, together with its cookie.
fn companion(cookie: &HeaderValue, request_path: &str) -> Option<HeaderValue> {
    let mut parts = cookie.as_bytes().split(|byte| *byte == b';');
    let (name, value) = name_and_value(parts.next()?);
    if name.starts_with(HOST_PREFIX.as_bytes()) {
        return None;
    }
    // The default path of RFC 6265, section 5.1.4.
    let directory = &request_path.as_bytes()[..request_path.rfind('/')?.max(1)];
    let mut path = directory;
    let mut expiry = Vec::new();
    for attribute in parts {
        let (key, text) = name_and_value(attribute);
        match &key.to_ascii_lowercase()[..] {
            b"path" if text.starts_with(b"/") => path = text,
            b"path" => path = directory,
            b"expires" | b"max-age" => expiry.push(attribute.trim_ascii()),
            _ => {}
        }
    }
    let start = format!(
        "{}-{}={}; Path=/; Secure; HttpOnly; SameSite=Lax",
        access_cookie(),
        digest(name, path, NAME_BYTES),
        digest(name, value, VALUE_BYTES)
    );
    expiry.insert(0, start.as_bytes());
    HeaderValue::from_bytes(&expiry.join(&b"; "[..])).ok()
}

/// Splits a cookie as browsers do: without `=`, its name is empty.
fn name_and_value(pair: &[u8]) -> (&[u8], &[u8]) {
    match pair.iter().position(|byte| *byte == b'=') {
        Some(at) => (pair[..at].trim_ascii(), pair[at + 1..].trim_ascii()),
        None => (&[], pair.trim_ascii()),
    }
}

fn digest(name: &[u8], text: &[u8], bytes: usize) -> String {
    hex::encode(&Sha256::digest([name, b"=", text].concat())[..bytes])
}
