//! Limits the memory of the web UI for requests in progress and unread pages. The limits of REST
//! responses do not cover it, because the web UI reads these at once.

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;

use super::pool::{Client, Permit, Pool, hold_until_sent};

/// Bytes that each request in progress is charged, in addition to its form.
const REQUEST_BYTES: usize = 512 << 10;
/// Bytes that each unread response is charged, in addition to its body.
const UNSENT_BYTES: usize = 320 << 10;
/// Bytes that a user or address may use even if all together are at their limit.
const RESERVED_BYTES: usize = 576 << 10;
/// Bytes of the requests in progress and unread pages of one user.
const USER_BYTES_MAX: usize = 32 << 20;
/// The same for all users together, except administrators.
const ALL_USERS_BYTES_MAX: usize = 256 << 20;
/// The same for one address without a session.
const ADDRESS_BYTES_MAX: usize = 16 << 20;
/// The same for all addresses together.
const ALL_ADDRESSES_BYTES_MAX: usize = 128 << 20;

/// The bytes that the web UI of one head uses. Clones share them.
#[derive(Clone, Debug)]
pub struct PageMemory {
    users: Pool,
    /// Has no total, so that the load of others cannot lock out an administrator.
    admins: Pool,
    addresses: Pool,
}

/// The bytes of one request. They are released with its last clone.
#[derive(Clone, Debug)]
pub struct PagePermit(Arc<Mutex<Permit>>);

/// A client, or all clients together, have reached their limit of [`PageMemory`].
#[derive(Debug, thiserror::Error)]
#[error("too many pages or forms are in progress")]
pub struct PageMemoryFull;

impl PageMemory {
    pub(super) fn new() -> PageMemory {
        let pool = |total, per_client| {
            Pool::new("bytes of pages", total, per_client).with_reserve(RESERVED_BYTES)
        };
        PageMemory {
            users: pool(ALL_USERS_BYTES_MAX, USER_BYTES_MAX),
            admins: pool(usize::MAX, USER_BYTES_MAX),
            addresses: pool(ALL_ADDRESSES_BYTES_MAX, ADDRESS_BYTES_MAX),
        }
    }

    /// Admits a request of a user who is logged in.
    pub fn admit_user(&self, name: &str, is_admin: bool) -> Result<PagePermit, PageMemoryFull> {
        let pool = if is_admin { &self.admins } else { &self.users };
        PagePermit::new(pool, &Client::User(name.into()))
    }

    /// Admits a request without a session, which counts against its address.
    pub(crate) fn admit_address(&self, client: &Client) -> Result<PagePermit, PageMemoryFull> {
        PagePermit::new(&self.addresses, client)
    }
}

impl PagePermit {
    fn new(pool: &Pool, client: &Client) -> Result<PagePermit, PageMemoryFull> {
        let permit = pool
            .acquire(client, REQUEST_BYTES)
            .or(Err(PageMemoryFull))?;
        Ok(PagePermit(Arc::new(Mutex::new(permit))))
    }

    /// Charges more bytes, unless that exceeds a limit.
    pub fn grow(&self, bytes: usize) -> Result<(), PageMemoryFull> {
        let mut permit = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        permit.grow(bytes).or(Err(PageMemoryFull))
    }

    /// Charges a response in place of its request, until the connection has sent it.
    pub fn until_sent(self, bytes: Bytes) -> Result<Body, PageMemoryFull> {
        let mut permit = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        permit.resize(0).or(Err(PageMemoryFull))?;
        drop(permit);
        self.grow(UNSENT_BYTES + bytes.len())?;
        Ok(hold_until_sent(bytes, self).into())
    }

    /// Holds the permit until a streamed body has ended.
    pub fn attach(self, body: Body) -> Body {
        Body::from_stream(body.into_data_stream().inspect(move |_| _ = &self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_limited_per_user_and_in_total_until_released() {
        let memory = PageMemory::new();
        let admit = |name: usize| memory.admit_user(&name.to_string(), false);
        let mut held = Vec::new();
        for name in 0..ALL_USERS_BYTES_MAX / USER_BYTES_MAX {
            let permit = admit(name).unwrap();
            permit.grow(USER_BYTES_MAX - REQUEST_BYTES).unwrap();
            assert!(admit(name).is_err());
            held.push(permit);
        }
        held.push(admit(99).unwrap());
        assert!(admit(99).is_err());
        let admin = memory.admit_user("admin", true).unwrap();
        admin.grow(USER_BYTES_MAX - REQUEST_BYTES).unwrap();
        assert!(admin.grow(1).is_err());
        drop(held);
        assert_eq!(memory.users.in_use(), 0);
    }

    #[test]
    fn response_is_charged_until_it_is_dropped() {
        let memory = PageMemory::new();
        let permit = memory.admit_address(&Client::User("a".into())).unwrap();
        let body = permit.until_sent("page".into()).unwrap();
        assert_eq!(memory.addresses.in_use(), UNSENT_BYTES + 4);
        drop(body);
        assert_eq!(memory.addresses.in_use(), 0);
    }
}
