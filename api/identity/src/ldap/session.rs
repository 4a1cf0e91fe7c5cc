//! An LDAP connection over TLS, with one request at a time.
//!
//! Every operation has a time-out, however slowly the server sends, and buffers at most
//! [`SEARCH_BYTES_MAX`] bytes.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::address::{Address, TlsMode};
use super::ber::{Malformed, SEQUENCE, decode_header};
use super::message::{self, LdapResult, Response, Search, SearchResultEntry};
use crate::IdentityError;
use crate::limits::{MESSAGES_MAX, RESULT_BYTES_MAX, SEARCH_BYTES_MAX};

/// A connection with TLS established.
pub(crate) struct Session {
    stream: TlsStream<TcpStream>,
    server: String,
    network_timeout: Duration,
    /// The message id of the last request.
    id: u32,
}

/// The entries and the result code of a search.
pub(crate) struct SearchResults {
    pub(crate) entries: Vec<SearchResultEntry>,
    pub(crate) result: LdapResult,
}

impl Session {
    /// Connects and establishes TLS.
    pub(crate) async fn open(
        address: &Address,
        connector: &TlsConnector,
        network_timeout: Duration,
    ) -> Result<Session, IdentityError> {
        let server = address.to_string();
        let connection = async {
            let host_port = (address.host.as_str(), address.port);
            let failed = |error| {
                IdentityError::unavailable_from(format!("cannot connect to {server}"), error)
            };
            let mut stream = TcpStream::connect(host_port).await.map_err(failed)?;
            // Small requests that wait for a response: Nagle's algorithm would only delay them.
            stream.set_nodelay(true).map_err(failed)?;
            if address.tls_mode == TlsMode::StartTls {
                start_tls(&mut stream, &server).await?;
            }
            let failed = |error| {
                IdentityError::unavailable_from(
                    format!("TLS handshake with {server} failed"),
                    error,
                )
            };
            let name = address.name.clone();
            connector.connect(name, stream).await.map_err(failed)
        };
        let stream = with_timeout(&server, network_timeout, connection).await?;
        Ok(Session {
            stream,
            server,
            network_timeout,
            id: 1,
        })
    }

    /// Sends a simple bind.
    pub(crate) async fn bind(
        &mut self,
        dn: &str,
        password: &str,
    ) -> Result<LdapResult, IdentityError> {
        self.id += 1;
        let request = message::bind(self.id, dn, password);
        let (id, stream) = (self.id, &mut self.stream);
        let server = &self.server;
        let response = async {
            send(stream, &request, server).await?;
            match receive(stream, id, &mut { RESULT_BYTES_MAX }, server).await? {
                Response::Bind(result) => Ok(result),
                Response::SearchEntry(_)
                | Response::SearchReference
                | Response::SearchDone(_)
                | Response::Extended(_) => Err(malformed(server, Malformed)),
            }
        };
        with_timeout(server, self.network_timeout, response).await
    }

    /// Sends a search and collects its entries. Search references are ignored.
    pub(crate) async fn search(
        &mut self,
        search: &Search<'_>,
    ) -> Result<SearchResults, IdentityError> {
        self.id += 1;
        let request = message::search(self.id, search);
        let (id, stream) = (self.id, &mut self.stream);
        let server = &self.server;
        let response = async {
            send(stream, &request, server).await?;
            let (mut entries, mut bytes_left) = (Vec::new(), SEARCH_BYTES_MAX);
            for _ in 0..MESSAGES_MAX {
                match receive(stream, id, &mut bytes_left, server).await? {
                    Response::SearchEntry(entry) => entries.push(entry),
                    Response::SearchReference => {}
                    Response::SearchDone(outcome) => {
                        return Ok(SearchResults {
                            entries,
                            result: outcome,
                        });
                    }
                    Response::Bind(_) | Response::Extended(_) => {
                        return Err(malformed(server, Malformed));
                    }
                }
            }
            let reason = format!("{server} sent more than {MESSAGES_MAX} messages for one search");
            Err(IdentityError::unavailable(reason))
        };
        with_timeout(server, self.network_timeout, response).await
    }

    /// Sends an unbind and closes the connection. Errors are ignored.
    pub(crate) async fn close(mut self) {
        let request = message::unbind(self.id + 1);
        let closing = async {
            send(&mut self.stream, &request, &self.server).await?;
            let failed =
                |error| IdentityError::unavailable_from("cannot close the connection", error);
            self.stream.shutdown().await.map_err(failed)
        };
        let _ = with_timeout(&self.server, self.network_timeout, closing).await;
    }
}

/// Sends StartTLS, in plain text. Reads exactly the response and no further byte: an attacker could
/// have injected data after it, which must not be taken for data received over TLS.
async fn start_tls(stream: &mut TcpStream, server: &str) -> Result<(), IdentityError> {
    send(stream, &message::start_tls(1), server).await?;
    let outcome = match receive(stream, 1, &mut { RESULT_BYTES_MAX }, server).await? {
        Response::Extended(outcome) => outcome,
        Response::Bind(_)
        | Response::SearchEntry(_)
        | Response::SearchReference
        | Response::SearchDone(_) => {
            return Err(malformed(server, Malformed));
        }
    };
    if outcome.result_code == 0 {
        return Ok(());
    }
    let LdapResult {
        result_code: code,
        diagnostic_message: diagnostic,
    } = outcome;
    let reason = format!("{server} rejected StartTLS: code {code} {diagnostic}");
    Err(IdentityError::unavailable(reason))
}

async fn with_timeout<T>(
    server: &str,
    network_timeout: Duration,
    response: impl Future<Output = Result<T, IdentityError>>,
) -> Result<T, IdentityError> {
    let timed_out = |elapsed| {
        let reason = format!(
            "{server} did not respond within {} ms",
            network_timeout.as_millis()
        );
        IdentityError::unavailable_from(reason, elapsed)
    };
    timeout(network_timeout, response)
        .await
        .map_err(timed_out)?
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    request: &[u8],
    server: &str,
) -> Result<(), IdentityError> {
    let failed = |error| IdentityError::unavailable_from(format!("cannot send to {server}"), error);
    stream.write_all(request).await.map_err(failed)?;
    stream.flush().await.map_err(failed)
}

/// Receives the next response to request `id`. Subtracts its size from `bytes_left`.
async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    id: u32,
    bytes_left: &mut usize,
    server: &str,
) -> Result<Response, IdentityError> {
    let failed =
        |error| IdentityError::unavailable_from(format!("{server} closed the connection"), error);
    let mut bytes = Vec::new();
    let end = loop {
        match decode_header(&bytes).map_err(|error| malformed(server, error))? {
            Some((SEQUENCE, length, begin)) if length <= bytes_left.saturating_sub(begin) => {
                break begin + length;
            }
            Some(_) => return Err(malformed(server, Malformed)),
            None => bytes.push(stream.read_u8().await.map_err(failed)?),
        }
    };
    let begin = bytes.len();
    *bytes_left -= end;
    bytes.resize(end, 0);
    stream
        .read_exact(&mut bytes[begin..])
        .await
        .map_err(failed)?;
    match message::decode(&bytes).map_err(|error| malformed(server, error))? {
        (response_id, response) if response_id == id => Ok(response),
        // Id 0 is an unsolicited notification: the notice of disconnection (RFC 4511, section
        // 4.4.1).
        (0, _) => Err(IdentityError::unavailable(format!(
            "{server} closed the connection"
        ))),
        _ => Err(malformed(server, Malformed)),
    }
}

fn malformed(server: &str, error: Malformed) -> IdentityError {
    IdentityError::unavailable_from(format!("invalid LDAP response from {server}"), error)
}
