//! Limits the memory of requests in progress and of unread pages: per user, per address without a
//! session, and in total. The limits of the API do not cover them, because the web UI reads the
//! responses of the API at once.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api_types::problem::code;
use api_types::users::Role;
use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;

use crate::error::{Error, Result};
use crate::limits::{
    ADDRESS_BYTES_MAX, ALL_ADDRESSES_BYTES_MAX, ALL_USERS_BYTES_MAX, REQUEST_BYTES, RESERVED_BYTES,
    UNSENT_BYTES, USER_BYTES_MAX,
};
use crate::page::is_html;
use crate::session::Session;

/// Who or what bytes are charged to.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Account {
    User(String),
    /// All users but administrators, whom the load of others must not lock out.
    AllUsers,
    Address(IpAddr),
    AllAddresses,
}

impl Account {
    fn of(request: &Request) -> Vec<Account> {
        if let Some(session) = request.extensions().get::<Session>() {
            let all = (!session.has_role(Role::Admin)).then_some(Account::AllUsers);
            let user = Account::User(session.name().into());
            return all.into_iter().chain([user]).collect();
        }
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
        let address = peer.map(|peer| match peer.ip().to_canonical() {
            // One host can have all addresses of a /64 network.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        });
        let address = address.map(Account::Address);
        address.into_iter().chain([Account::AllAddresses]).collect()
    }

    fn bytes_max(&self) -> usize {
        match self {
            Account::User(_) => USER_BYTES_MAX,
            Account::AllUsers => ALL_USERS_BYTES_MAX,
            Account::Address(_) => ADDRESS_BYTES_MAX,
            Account::AllAddresses => ALL_ADDRESSES_BYTES_MAX,
        }
    }
}

/// The bytes in use, by account.
#[derive(Clone, Default)]
pub(crate) struct Budget(Arc<Mutex<HashMap<Account, usize>>>);

impl Budget {
    fn lock(&self) -> MutexGuard<'_, HashMap<Account, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn acquire(&self, accounts: Vec<Account>) -> Result<Permit> {
        let permit = Permit(Arc::new(Charge {
            budget: self.clone(),
            accounts,
            bytes: AtomicUsize::new(0),
        }));
        permit.add(REQUEST_BYTES)?;
        Ok(permit)
    }
}

/// The bytes of one request, which has it as an extension. They are released with its last clone.
#[derive(Clone)]
pub(crate) struct Permit(Arc<Charge>);

struct Charge {
    budget: Budget,
    accounts: Vec<Account>,
    bytes: AtomicUsize,
}

impl Permit {
    /// Charges more bytes, unless that exceeds a limit.
    fn add(&self, bytes: usize) -> Result<()> {
        let mut used = self.0.budget.lock();
        let total = |account: &Account| used.get(account).unwrap_or(&0) + bytes;
        // Others cannot lock out a client that uses little. The limit on connections still applies.
        let uses_little = |account: &Account| total(account) <= RESERVED_BYTES;
        let is_full = |account: &Account| total(account) > account.bytes_max();
        if self.0.accounts.iter().any(is_full) && !self.0.accounts.iter().any(uses_little) {
            let detail = "too many pages or forms are in progress";
            let error = Error::new(StatusCode::TOO_MANY_REQUESTS, code::OVERLOADED, detail);
            return Err(error.hint("close some tabs, and try again"));
        }
        for account in &self.0.accounts {
            *used.entry(account.clone()).or_default() += bytes;
        }
        self.0.bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// Holds the permit until a streamed body has ended.
    pub(crate) fn attach(self, body: Body) -> Body {
        Body::from_stream(body.into_data_stream().inspect(move |_| _ = &self))
    }
}

impl Charge {
    fn release(&self) {
        let mut used = self.budget.lock();
        let bytes = self.bytes.swap(0, Relaxed);
        for account in &self.accounts {
            let rest = used.remove(account).unwrap_or(0) - bytes;
            if rest > 0 {
                used.insert(account.clone(), rest);
            }
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.release();
    }
}

/// Charges the body of a request that is about to be read, up to `limit` bytes.
pub(crate) fn charge_body(request: &Request, limit: usize) -> Result<()> {
    let bytes = content_length(request.headers()).map_or(limit, |bytes| bytes.min(limit));
    let permit = request.extensions().get::<Permit>();
    permit.map_or(Ok(()), |permit| permit.add(bytes))
}

fn content_length(headers: &HeaderMap) -> Option<usize> {
    let length = headers.get(header::CONTENT_LENGTH)?;
    length.to_str().ok()?.parse().ok()
}

/// Middleware of all pages.
pub(crate) async fn limit(State(budget): State<Budget>, request: Request, next: Next) -> Response {
    let response = async move {
        let permit = budget.acquire(Account::of(&request))?;
        respond(permit, request, next).await
    };
    // In a task, so that a client cannot release the permit by cancelling while the work goes on.
    let response = tokio::spawn(response).await.map_err(Error::internal);
    response.flatten().unwrap_or_else(|error| {
        let hint = error.0.hint.as_deref().unwrap_or_default();
        (error.status(), format!("{}\n{hint}\n", error.0.detail)).into_response()
    })
}

async fn respond(permit: Permit, mut request: Request, next: Next) -> Result<Response> {
    request.extensions_mut().insert(permit.clone());
    let response = next.run(request).await;
    // A compressed page has no length yet. Other streams hold a permit themselves.
    if !is_html(response.headers()) && response.body().size_hint().exact().is_none() {
        return Ok(response);
    }
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.map_err(Error::internal)?;
    permit.0.release();
    permit.add(UNSENT_BYTES + bytes.len())?;
    let body = Bytes::from_owner(Unsent(bytes, permit));
    Ok(Response::from_parts(parts, body.into()))
}

/// A response. The connection drops it when it is sent.
struct Unsent(
    Bytes,
    #[expect(dead_code, reason = "held until dropped")] Permit,
);

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: usize) -> Vec<Account> {
        vec![Account::AllUsers, Account::User(name.to_string())]
    }

    #[test]
    fn bytes_are_limited_per_user_and_in_total_until_released() -> Result<()> {
        let budget = Budget::default();
        let mut held = Vec::new();
        for name in 0..ALL_USERS_BYTES_MAX / USER_BYTES_MAX {
            let permit = budget.acquire(user(name))?;
            permit.add(USER_BYTES_MAX - REQUEST_BYTES)?;
            assert!(budget.acquire(user(name)).is_err());
            held.push(permit);
        }
        held.push(budget.acquire(user(99))?);
        assert!(budget.acquire(user(99)).is_err());
        drop(held);
        assert!(budget.lock().is_empty());
        Ok(())
    }
}
