//! HTTP requests, independent of the head they are sent to.

use std::path::{Path, PathBuf};

use api_types::header;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde::Serialize;

use crate::error::CliError;

/// An HTTP request, independent of the head it is sent to.
pub struct Request {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Option<Vec<u8>>,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) is_idempotent: bool,
    pub(super) long_poll: bool,
    pub(super) is_slow: bool,
    pub(super) is_upgrade: bool,
    pub(super) upload: Option<Content>,
}

/// A body that is not JSON. Each try reads it anew.
pub(super) enum Content {
    File(PathBuf),
    Generated(Box<dyn Fn() -> reqwest::Body>),
}

impl Request {
    /// Creates a GET request.
    pub fn get(path: impl Into<String>) -> Request {
        Request::new(Method::GET, path)
    }

    /// Creates a request without a body. All methods except POST are idempotent.
    pub fn new(method: Method, path: impl Into<String>) -> Request {
        let is_idempotent = method != Method::POST;
        Request {
            method,
            path: path.into(),
            body: None,
            headers: Vec::new(),
            is_idempotent,
            long_poll: false,
            is_slow: false,
            is_upgrade: false,
            upload: None,
        }
    }

    /// Adds a query string; fields that are `None` are omitted.
    ///
    /// # Errors
    /// Returns an error if the query cannot be serialized.
    pub fn query(mut self, query: &impl Serialize) -> Result<Request, CliError> {
        let value = serde_json::to_value(query).map_err(|e| CliError::failed(e.to_string()))?;
        let mut pairs = Vec::new();
        for (name, value) in value.as_object().into_iter().flatten() {
            let text = match value {
                serde_json::Value::String(text) => text.clone(),
                serde_json::Value::Null => continue,
                _ => value.to_string(),
            };
            pairs.push(format!("{name}={}", percent_encode(&text)));
        }
        if !pairs.is_empty() {
            self.path = format!("{}?{}", self.path, pairs.join("&"));
        }
        Ok(self)
    }

    /// Adds a JSON body.
    ///
    /// # Errors
    /// Returns an error if the body cannot be serialized.
    pub fn body(mut self, body: &impl Serialize) -> Result<Request, CliError> {
        let json = serde_json::to_vec(body).map_err(|e| CliError::failed(e.to_string()))?;
        self.body = Some(json);
        Ok(self)
    }

    /// Uses a file as the body, streamed from disk.
    pub fn upload(mut self, file: &Path) -> Request {
        self.upload = Some(Content::File(file.to_owned()));
        self
    }

    /// Uses what a function returns as the body.
    pub fn content(mut self, body: impl Fn() -> reqwest::Body + 'static) -> Request {
        self.upload = Some(Content::Generated(Box::new(body)));
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Request {
        self.headers.push((name, value.into()));
        self
    }

    /// Adds an idempotency key, which makes the request idempotent.
    pub fn idempotency_key(self, idempotency_key: &str) -> Request {
        self.header(header::IDEMPOTENCY_KEY, idempotency_key)
            .idempotent()
    }

    pub(super) fn has_idempotency_key(&self) -> bool {
        let mut names = self.headers.iter().map(|(name, _)| *name);
        names.any(|name| name == header::IDEMPOTENCY_KEY)
    }

    /// Marks the request as idempotent, so that it can be retried.
    pub fn idempotent(mut self) -> Request {
        self.is_idempotent = true;
        self
    }

    /// Leaves it to the caller to repeat a request that may have taken effect.
    pub fn not_idempotent(mut self) -> Request {
        self.is_idempotent = false;
        self
    }

    /// Allows [`LONG_POLL_SECONDS`](crate::limits::LONG_POLL_SECONDS) for each response.
    pub fn long_poll(mut self) -> Request {
        self.long_poll = true;
        self
    }

    /// Allows as much time for the response as after an upload.
    pub fn slow(mut self) -> Request {
        self.is_slow = true;
        self
    }

    /// Asks the server to switch the connection to another protocol.
    pub fn upgrade(mut self, protocol: &str) -> Request {
        self.is_upgrade = true;
        self.header("Connection", "Upgrade")
            .header("Upgrade", protocol)
    }
}

/// Percent-encodes a text for a path or a query.
pub fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
