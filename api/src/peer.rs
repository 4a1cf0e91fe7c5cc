//! The client at the other end of a connection.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{Extensions, Method, Uri};
use model::id::AttemptRef;

use crate::admission::pages::{PageMemory, PageMemoryFull, PagePermit};
use crate::admission::pool::Client;
use crate::limits::PATH_CHARS_MAX;
use crate::service::caller::{Caller, RequestInfo};

/// Begins the paths that have a key in place of a token.
pub(crate) const VIEWS: &str = "/api/v1/views/";

/// The client of a job's connection. Requests have it as an extension.
#[derive(Clone, Copy, Debug)]
pub struct JobPeer {
    /// The attempt, as its node has identified it.
    pub attempt: AttemptRef,
    /// The address of that node.
    pub address: SocketAddr,
}

impl PageMemory {
    /// Admits a request without a session, which counts against the address in its extensions.
    pub fn admit_anonymous(&self, extensions: &Extensions) -> Result<PagePermit, PageMemoryFull> {
        self.admit_address(&client(extensions))
    }
}

/// The client that a request counts against: its user, or without a token its address.
pub(crate) fn client(extensions: &Extensions) -> Client {
    match extensions.get::<Caller>() {
        Some(caller) => caller.client(),
        None => Client::at(address(extensions)),
    }
}

/// Address, method and path of a request. The query is omitted because it can contain confidential
/// data.
pub(crate) fn request_info(method: &Method, uri: &Uri, extensions: &Extensions) -> RequestInfo {
    let path = logged_path(uri);
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    let path: String = path.chars().take(PATH_CHARS_MAX).collect();
    RequestInfo {
        source_ip: address(extensions),
        text: format!("{method} {path}"),
    }
}

/// The path of a request, without the key of a view.
pub(crate) fn logged_path(uri: &Uri) -> &str {
    if uri.path().starts_with(VIEWS) {
        VIEWS
    } else {
        uri.path()
    }
}

impl<S: Sync> FromRequestParts<S> for RequestInfo {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(request_info(&parts.method, &parts.uri, &parts.extensions))
    }
}

fn address(extensions: &Extensions) -> IpAddr {
    let peer = extensions.get::<ConnectInfo<SocketAddr>>();
    peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |info| info.0.ip())
}
