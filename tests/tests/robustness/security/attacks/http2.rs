//! HTTP/2 requests that ordinary clients never send: left unfinished, or reset at once.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use h2::Reason;
use h2::client::SendRequest;
use http::Request;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use tests::client::Client;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::{Attacker, repeat};

/// Connections per head.
const CONNECTIONS: usize = 4;
/// Streams per connection, as many as a head allows.
const STREAMS: usize = 128;
/// Pause before a rejected request is repeated on its stream.
const STREAM_PAUSE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(1);

struct Connection {
    sender: SendRequest<Bytes>,
    /// Aborted when it is dropped.
    _driver: JoinSet<()>,
}

impl Connection {
    async fn open(client: &Client, head: usize) -> anyhow::Result<Connection> {
        let url = client.heads()[head].url.strip_prefix("https://");
        let address = url.context("the URL is not https")?;
        let (host, _port) = address.rsplit_once(':').context("the URL has no port")?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(client.ca_pem())?)?;
        let provider = rustls::crypto::CryptoProvider::get_default().cloned();
        let provider = provider.ok_or_else(|| anyhow::anyhow!("no TLS provider is installed"))?;
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = config.with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let tcp = TcpStream::connect(address).await?;
        let name = ServerName::try_from(host.to_owned())?;
        let tls = TlsConnector::from(Arc::new(config))
            .connect(name, tcp)
            .await?;
        let (sender, connection) = h2::client::handshake(tls).await?;
        let mut driver = JoinSet::new();
        driver.spawn(async move {
            // Its streams also receive the error.
            let _ = connection.await;
        });
        Ok(Connection {
            sender,
            _driver: driver,
        })
    }
}

/// Starts a request on every stream of several connections per head, and finishes none.
pub(super) async fn leave_unfinished(
    attacker: Attacker,
    client: Client,
    path: &'static str,
) -> anyhow::Result<()> {
    let heads = attacker.heads();
    repeat(
        attacker,
        CONNECTIONS * heads,
        PAUSE,
        move |attacker, number| {
            let client = client.clone();
            async move {
                // Reconnects after every error.
                let _ = fill_connection(attacker, client, number % heads, path).await;
                Ok(())
            }
        },
    )
    .await
}

async fn fill_connection(
    attacker: Attacker,
    client: Client,
    head: usize,
    path: &'static str,
) -> anyhow::Result<()> {
    let connection = Connection::open(&client, head).await?;
    let mut streams = JoinSet::new();
    for _ in 0..STREAMS {
        let (sender, url) = (connection.sender.clone(), client.url(head, path));
        streams.spawn(hold_stream(attacker.clone(), client.clone(), sender, url));
    }
    while streams.join_next().await.is_some() {}
    Ok(())
}

/// Sends the beginning of a request, and another one if the head responds nevertheless.
async fn hold_stream(
    attacker: Attacker,
    client: Client,
    sender: SendRequest<Bytes>,
    url: String,
) -> anyhow::Result<()> {
    loop {
        let mut sender = sender.clone().ready().await?;
        let (response, mut body) = sender.send_request(post(&url, &client)?, false)?;
        body.send_data(Bytes::from_static(b"{"), false)?;
        attacker.count();
        response.await?;
        tokio::time::sleep(STREAM_PAUSE).await;
    }
}

/// Starts requests and resets each at once.
pub(super) async fn reset(attacker: Attacker, path: &'static str) -> anyhow::Result<()> {
    let heads = attacker.heads();
    repeat(attacker, heads, PAUSE, move |attacker, number| async move {
        let _ = reset_streams(&attacker, number % heads, path).await;
        Ok(())
    })
    .await
}

async fn reset_streams(attacker: &Attacker, head: usize, path: &str) -> anyhow::Result<()> {
    let client = &attacker.user;
    let connection = Connection::open(client, head).await?;
    let url = client.url(head, path);
    loop {
        let mut sender = connection.sender.clone().ready().await?;
        let (response, mut body) = sender.send_request(post(&url, client)?, false)?;
        body.send_reset(Reason::CANCEL);
        drop(response);
        attacker.count();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn post(url: &str, client: &Client) -> anyhow::Result<Request<()>> {
    let request = Request::post(url).header("content-type", "application/json");
    let request = match client.token() {
        "" => request,
        token => request.header("authorization", format!("Bearer {token}")),
    };
    Ok(request.body(())?)
}
