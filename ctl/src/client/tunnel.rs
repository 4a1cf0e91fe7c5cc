//! Connections through the HTTP proxy of a context. Variables such as `HTTPS_PROXY` are not used:
//! they are set for the internet, and most clusters are not there.

use std::io;

use reqwest::Url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::error::CliError;

/// The longest response of a proxy to `CONNECT`.
const RESPONSE_BYTES_MAX: usize = 16 << 10;

/// Parses the URL of a proxy.
///
/// # Errors
/// Returns a usage error with the correct format.
pub fn parse_proxy(text: &str) -> Result<Url, CliError> {
    let is_plain = |url: &Url| url.scheme() == "http" && url.path() == "/";
    // The text is not shown, since it may have a password.
    let parsed = Url::parse(text).ok().filter(is_plain);
    match parsed {
        Some(url) if !text.contains(['@', '?', '#']) => Ok(url),
        Some(_) | None => Err(CliError::usage("invalid proxy")
            .field("--proxy")
            .hint("write it as http://HOST:PORT; passwords and SOCKS are not supported")),
    }
}

/// Connects to `HOST:PORT`, through the proxy if there is one.
///
/// # Errors
/// Returns the error of the connection, or the refusal of the proxy.
pub async fn connect(address: &str, proxy: Option<&Url>) -> io::Result<TcpStream> {
    let Some(proxy) = proxy else {
        return TcpStream::connect(address).await;
    };
    if !address.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let host = proxy.host_str().unwrap_or_default();
    let port = proxy.port_or_known_default().unwrap_or_default();
    let mut stream = TcpStream::connect(format!("{host}:{port}")).await?;
    let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    // Byte by byte, because the data of the server follows.
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        if response.len() >= RESPONSE_BYTES_MAX {
            return Err(io::Error::other("the proxy sends no valid response"));
        }
        response.push(stream.read_u8().await?);
    }
    let response = String::from_utf8_lossy(&response);
    match response
        .split_whitespace()
        .nth(1)
        .and_then(|status| status.parse::<u16>().ok())
    {
        Some(200..300) => Ok(stream),
        Some(status) => Err(io::Error::other(format!(
            "the proxy refuses it with status {status}"
        ))),
        None => Err(io::Error::other("the proxy sends no valid response")),
    }
}
