//! The client inside a job, which calls the API through a socket of its node.

use reqwest::ClientBuilder;

use super::tls::ServerTrust;
use super::{Client, READ_TIMEOUT, http_client};
use crate::error::CliError;

impl Client {
    /// Sends all requests to the Unix socket of the job with the ID `job`.
    ///
    /// # Errors
    /// If no HTTP client can be created.
    pub fn through_socket(mut self, path: &str, job: Option<&str>) -> Result<Client, CliError> {
        self.own_job = job.and_then(|id| id.parse().ok());
        self.http = http_client(ServerTrust::System(None), None, |builder| {
            with_socket(builder, path).read_timeout(READ_TIMEOUT)
        })?;
        self.uploads = http_client(ServerTrust::System(None), None, |builder| {
            with_socket(builder, path)
        })?;
        self.sessions = self.uploads.clone();
        Ok(self)
    }
}

#[cfg(unix)]
fn with_socket(builder: ClientBuilder, path: &str) -> ClientBuilder {
    builder.unix_socket(path)
}

#[cfg(not(unix))]
fn with_socket(builder: ClientBuilder, _: &str) -> ClientBuilder {
    builder
}
