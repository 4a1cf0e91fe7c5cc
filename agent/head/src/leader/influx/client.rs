//! HTTP client for InfluxDB: `POST /write` of version 1, `POST /api/v2/write` of version 2.
//!
//! Password and token files are read for each request, so that they can be replaced. Their content
//! is never logged.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::error_chain::error_chain;
use reqwest::redirect::Policy;
use reqwest::{Certificate, RequestBuilder, StatusCode};

use super::config::InfluxConfig;

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a write request.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of the server's error message in bytes.
const MESSAGE_BYTES_MAX: usize = 300;

/// Why a write failed.
#[derive(Debug)]
pub(super) enum PushError {
    /// The server is unreachable, failed, or denied access: retry.
    Retryable(String),
    /// The server rejected the points: a retry would fail as well.
    Rejected(String),
}

/// Client of one InfluxDB.
pub(super) struct Client {
    http: reqwest::Client,
    url: String,
    query: Vec<(&'static str, String)>,
    credentials: InfluxCredentials,
}

enum InfluxCredentials {
    None,
    User(String, PathBuf),
    Token(PathBuf),
}

impl Client {
    /// Creates a client, without connecting.
    pub(super) fn new(config: &InfluxConfig) -> Result<Client, PushError> {
        let mut http = reqwest::Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(WRITE_TIMEOUT)
            .redirect(Policy::none())
            .user_agent(agent_core::USER_AGENT);
        if !config.ca_file.as_os_str().is_empty() {
            let pem = read("influxdb.ca_file", &config.ca_file)?;
            let ca = Certificate::from_pem_bundle(&model::pem::normalize(pem.as_bytes()))
                .map_err(|error| retryable(&error))?;
            http = http.tls_certs_only(ca);
        }
        let base = config.url.trim_end_matches('/');
        let precision = ("precision", "ns".to_owned());
        let (url, query) = if config.database.is_empty() {
            let target = [
                ("org", config.org.clone()),
                ("bucket", config.bucket.clone()),
            ];
            let query = target.into_iter().chain([precision]).collect();
            (format!("{base}/api/v2/write"), query)
        } else {
            let query = vec![("db", config.database.clone()), precision];
            (format!("{base}/write"), query)
        };
        let credentials = if !config.user.is_empty() {
            InfluxCredentials::User(config.user.clone(), config.password_file.clone())
        } else if !config.token_file.as_os_str().is_empty() {
            InfluxCredentials::Token(config.token_file.clone())
        } else {
            InfluxCredentials::None
        };
        Ok(Client {
            http: http.build().map_err(|error| retryable(&error))?,
            url,
            query,
            credentials,
        })
    }

    /// Writes points in line protocol.
    pub(super) async fn write(&self, lines: String) -> Result<(), PushError> {
        let request = self.http.post(&self.url).query(&self.query).body(lines);
        let request = self.credentials.authenticate(request)?;
        let response = request
            .send()
            .await
            .map_err(|error| retryable(&error.without_url()))?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let mut message = response.text().await.unwrap_or_default();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let reason = format!("{status}: {}", message.trim_end());
        Err(match status {
            // Some points have a wrong field type or are older than the retention period; the
            // server has stored the others.
            StatusCode::BAD_REQUEST
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => PushError::Rejected(reason),
            _ => PushError::Retryable(reason),
        })
    }
}

impl InfluxCredentials {
    fn authenticate(&self, request: RequestBuilder) -> Result<RequestBuilder, PushError> {
        Ok(match self {
            InfluxCredentials::None => request,
            InfluxCredentials::User(user, file) => {
                let password = read("influxdb.password_file", file)?;
                request.basic_auth(user, Some(password.trim_end_matches(['\r', '\n'])))
            }
            InfluxCredentials::Token(file) => {
                let token = read("influxdb.token_file", file)?;
                request.header("Authorization", format!("Token {}", token.trim()))
            }
        })
    }
}

fn read(key: &str, path: &Path) -> Result<String, PushError> {
    std::fs::read_to_string(path)
        .map_err(|error| PushError::Retryable(format!("{key}: {}: {error}", path.display())))
}

fn retryable(error: &dyn std::error::Error) -> PushError {
    PushError::Retryable(error_chain(error))
}
