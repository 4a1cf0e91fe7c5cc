//! Optimistic concurrency control with entity tags: a write is rejected if the object has changed
//! since it was read.

use std::cell::RefCell;
use std::collections::HashMap;

use reqwest::{Method, Response, StatusCode};

use super::Request;

/// Name and value of a conditional request header.
type Condition = (&'static str, String);

/// Preconditions for writes, by path, from earlier reads.
#[derive(Default)]
pub(super) struct Preconditions(RefCell<HashMap<String, Condition>>);

impl Preconditions {
    /// Stores the entity tag of a read object. A successful write clears all of them.
    pub(super) fn record_etag(&self, request: &Request, response: &Response) {
        let mut known = self.0.borrow_mut();
        let status = response.status();
        if request.method != Method::GET {
            if status.is_success() {
                known.clear();
            }
            return;
        }
        let tag = response.headers().get("ETag");
        let condition = match tag.and_then(|tag| tag.to_str().ok()) {
            Some(tag) if status.is_success() => ("If-Match", tag.to_owned()),
            _ if status == StatusCode::NOT_FOUND => ("If-None-Match", "*".to_owned()),
            _ => return,
        };
        known.insert(request.path.clone(), condition);
    }

    /// Returns the precondition for a write, if the object was read before.
    pub(super) fn condition(&self, request: &Request) -> Option<Condition> {
        let changes = [Method::PUT, Method::DELETE].contains(&request.method);
        let known = self.0.borrow();
        known.get(&request.path).filter(|_| changes).cloned()
    }

    /// Removes the precondition before a retry: the failed attempt may have changed the object.
    pub(super) fn forget(&self, request: &Request) {
        self.0.borrow_mut().remove(&request.path);
    }
}
