//! A client of the REST API that calls its routes in the same process.

use api_types::jobs::{Job, JobPage};
use api_types::problem::{Problem, code};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{Extensions, Method, header, request};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sse_stream::{Sse, SseStream};
use tower::ServiceExt;

use crate::error::{Error, Result};
use crate::limits::API_RESPONSE_BYTES_MAX;

/// Characters that are escaped in a segment of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b':');

/// Joins segments to an absolute path. A segment cannot add other segments or a query.
pub(crate) fn path(segments: &[&str]) -> String {
    let escape = |segment: &&str| format!("/{}", utf8_percent_encode(segment, ESCAPED));
    segments.iter().map(escape).collect()
}

/// Appends a query to a path. Fields that are `None` are left out.
pub(crate) fn with_query(path: &str, query: &impl Serialize) -> String {
    match serde_html_form::to_string(query) {
        Ok(query) if !query.is_empty() => format!("{path}?{query}"),
        _ => path.to_owned(),
    }
}

/// The API, as the client of one request sees it.
#[derive(Clone)]
pub(crate) struct Api {
    routes: Router,
    /// Of the browser's request: its address and connection count for limits and the audit log.
    extensions: Extensions,
    token: Option<String>,
}

impl Api {
    pub(crate) fn new(routes: Router, extensions: Extensions) -> Api {
        Api {
            routes,
            extensions,
            token: None,
        }
    }

    /// The same client, authenticated by a bearer token.
    pub(crate) fn with_token(self, token: &str) -> Api {
        let token = Some(token.to_owned());
        Api { token, ..self }
    }

    pub(crate) fn get(&self, segments: &[&str]) -> Call {
        self.call(Method::GET, segments)
    }

    pub(crate) fn post(&self, segments: &[&str]) -> Call {
        self.call(Method::POST, segments)
    }

    pub(crate) fn put(&self, segments: &[&str]) -> Call {
        self.call(Method::PUT, segments)
    }

    pub(crate) fn delete(&self, segments: &[&str]) -> Call {
        self.call(Method::DELETE, segments)
    }

    /// Reads several jobs in one request. Those that are not found are left out.
    pub(crate) async fn jobs(&self, ids: &[u64]) -> Result<Vec<Job>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let ids = Vec::from_iter(ids.iter().map(u64::to_string)).join(",");
        let page: JobPage = self.get(&["jobs"]).query(&[("ids", ids)]).json().await?;
        Ok(page.items)
    }

    fn call(&self, method: Method, segments: &[&str]) -> Call {
        let mut head = Request::builder().method(method);
        if let Some(extensions) = head.extensions_mut() {
            extensions.clone_from(&self.extensions);
        }
        if let Some(token) = &self.token {
            head = head
                .header(header::AUTHORIZATION, format!("Bearer {token}"))
                .header(
                    api_types::header::REVISION,
                    api_types::header::NEWEST_REVISION,
                );
        }
        Call {
            routes: self.routes.clone(),
            uri: format!("{}{}", api_types::PREFIX, path(segments)),
            head,
            body: Body::empty(),
        }
    }
}

/// A request to the API that has not been sent yet.
#[must_use]
pub(crate) struct Call {
    routes: Router,
    uri: String,
    head: request::Builder,
    body: Body,
}

impl Call {
    /// Sets the query: a struct or a list of pairs.
    pub(crate) fn query(self, query: &impl Serialize) -> Call {
        let uri = with_query(&self.uri, query);
        Call { uri, ..self }
    }

    pub(crate) fn header(self, name: &str, value: impl AsRef<[u8]>) -> Call {
        let head = self.head.header(name, value.as_ref());
        Call { head, ..self }
    }

    /// Sets the body to a value in JSON.
    pub(crate) fn body(self, value: &impl Serialize) -> Call {
        let bytes = serde_json::to_vec(value).unwrap_or_default();
        let call = self.header("content-type", "application/json");
        let call = call.header("content-length", bytes.len().to_string());
        call.raw_body(bytes.into())
    }

    pub(crate) fn raw_body(self, body: Body) -> Call {
        Call { body, ..self }
    }

    /// Returns the response with its body unread.
    ///
    /// # Errors
    /// The problem that the API reports, if the status is 400 or above.
    pub(crate) async fn send(self) -> Result<Response> {
        let request = self.head.uri(self.uri).body(self.body);
        let request = request.map_err(|error| Error::bad_request(error.to_string()))?;
        let response = self.routes.oneshot(request).await.into_response();
        if response.status().as_u16() < 400 {
            return Ok(response);
        }
        Err(read_json::<Problem>(response).await?.into())
    }

    /// Sends a `PUT` that creates the object `name`, and does not replace one.
    pub(crate) async fn send_if_absent(self, name: &str) -> Result<Response> {
        match self.header("if-none-match", "*").send().await {
            Err(error) if error.is(code::PRECONDITION_FAILED) => Err(Error::exists(name)),
            response => response,
        }
    }

    /// Sends a `PUT` that replaces an object, unless its `ETag` is no longer `version`.
    pub(crate) async fn send_if_unchanged(self, version: &str) -> Result<Response> {
        match self.header("if-match", version).send().await {
            Err(error) if error.is(code::PRECONDITION_FAILED) => Err(Error::changed()),
            response => response,
        }
    }

    /// Returns the body of the response, parsed from JSON. Fails like [`Call::send`].
    pub(crate) async fn json<T: DeserializeOwned>(self) -> Result<T> {
        read_json(self.send().await?).await
    }

    /// Returns the server-sent events of the response. Fails like [`Call::send`].
    pub(crate) async fn events(self) -> Result<impl Stream<Item = Sse> + Send + use<>> {
        let events = SseStream::new(self.send().await?.into_body());
        Ok(events.scan((), |(), event| std::future::ready(event.ok())))
    }
}

/// Reads the body of a response of the API, for callers that need its headers too.
pub(crate) async fn read_json<T: DeserializeOwned>(response: Response) -> Result<T> {
    let bytes = to_bytes(response.into_body(), API_RESPONSE_BYTES_MAX).await;
    let bytes = bytes.map_err(Error::internal)?;
    serde_json::from_slice(&bytes).map_err(Error::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_cannot_change_the_route() {
        let path = path(&["users", "a/tokens?x=1#y"]);
        assert_eq!(path, "/users/a%2Ftokens%3Fx%3D1%23y");
    }
}
