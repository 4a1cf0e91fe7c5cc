//! Conditional requests (RFC 9110, section 13) for projects, queues, reservations, volumes,
//! accounts, identity providers and the policy. `GET` returns the version as `ETag`; `PUT` and
//! `DELETE` with `If-Match` fail if the object has changed since.
//!
//! The version is a hash of the stored record. `apply` compares the record itself, so of two
//! concurrent changes one fails.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::Response;
use model::RecordKey;
use sha2::{Digest, Sha256};

use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Length of a version, in bytes of the hash.
const VERSION_BYTES: usize = 8;
/// The version of objects that are not stored, which have their default values.
const DEFAULT_VERSION: &str = "\"default\"";

/// Middleware that runs after authentication.
pub(crate) async fn conditional(
    State(service): State<Service>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let Some(key) = record_of(request.uri().path()) else {
        return Ok(next.run(request).await);
    };
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let conditions = [header::IF_MATCH, header::IF_NONE_MATCH];
    let headers = request.headers();
    if !reads && !conditions.iter().any(|name| headers.contains_key(name)) {
        return Ok(next.run(request).await);
    }
    // Read before the handler reads the object: a version can then be too old, which only causes a
    // conflict, but never too new.
    let precondition = service.precondition(key).await?;
    let version = version(precondition.record.as_deref());
    if reads {
        let mut response = next.run(request).await;
        if let (true, Ok(version)) = (response.status().is_success(), version.parse()) {
            response.headers_mut().insert(header::ETAG, version);
        }
        return Ok(response);
    }
    let exists = precondition.record.is_some();
    if matches(request.headers(), exists, &version) == Some(false) {
        return Err(Error::changed("the object has changed"));
    }
    if let Some(caller) = request.extensions_mut().get_mut::<Caller>() {
        caller.precondition = Some(precondition);
    }
    Ok(next.run(request).await)
}

/// The record for a path. Names that need percent-encoding are not valid.
fn record_of(path: &str) -> Option<RecordKey> {
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let key = match parts[..] {
        ["policy"] | ["policy", "software" | "web" | "safety"] => RecordKey::Policy,
        ["projects", name] => RecordKey::Project(name.into()),
        ["queues", name] => RecordKey::Queue(name.into()),
        ["reservations", name] => RecordKey::Reservation(name.into()),
        ["volumes", name] => RecordKey::Volume(name.into()),
        ["identity-providers", name] => RecordKey::IdentityProvider(name.into()),
        ["users", name] | ["users", name, "quota"] => RecordKey::User(name.into()),
        _ => return None,
    };
    Some(key)
}

fn version(record: Option<&[u8]>) -> String {
    record.map_or_else(
        || DEFAULT_VERSION.into(),
        |record| {
            format!(
                "\"{}\"",
                hex::encode(&Sha256::digest(record)[..VERSION_BYTES])
            )
        },
    )
}

/// Evaluates the conditions in the request headers. `None` if there are none.
fn matches(headers: &HeaderMap, exists: bool, version: &str) -> Option<bool> {
    let contains = |value: &HeaderValue, expected: &str| {
        let list = value.to_str().unwrap_or_default().split(',');
        list.map(str::trim).any(|tag| tag == expected)
    };
    if let Some(value) = headers.get(header::IF_MATCH) {
        return Some(contains(value, version) || (exists && contains(value, "*")));
    }
    let value = headers.get(header::IF_NONE_MATCH)?;
    Some(!(contains(value, version) || exists && contains(value, "*")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stored_objects_have_a_version() {
        let record = |path: &str| record_of(&format!("{}{path}", api_types::PREFIX));
        assert_eq!(record("/policy"), Some(RecordKey::Policy));
        assert_eq!(
            record("/projects/lab"),
            Some(RecordKey::Project("lab".into()))
        );
        let ada = Some(RecordKey::User("ada".into()));
        assert_eq!(
            (record("/users/ada"), record("/users/ada/quota")),
            (ada.clone(), ada)
        );
        for path in [
            "/users",
            "/users/ada/password",
            "/jobs/1",
            "/projects/lab/members/ada",
            "",
        ] {
            assert_eq!(record(path), None, "{path}");
        }
    }

    #[test]
    fn conditions_follow_rfc_9110() {
        let headers = |name: header::HeaderName, value: &'static str| {
            HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
        };
        let version = "\"ab\"";
        for (name, value, exists, expected) in [
            (header::IF_MATCH, "\"ab\"", true, true),
            (header::IF_MATCH, "\"cd\", \"ab\"", true, true),
            (header::IF_MATCH, "\"cd\"", true, false),
            (header::IF_MATCH, "*", true, true),
            (header::IF_MATCH, "*", false, false),
            (header::IF_NONE_MATCH, "*", false, true),
            (header::IF_NONE_MATCH, "*", true, false),
        ] {
            let found = matches(&headers(name.clone(), value), exists, version);
            assert_eq!(found, Some(expected), "{name}: {value}, {exists}");
        }
        assert_eq!(matches(&HeaderMap::new(), true, version), None);
    }
}
