//! Requests to one head, without failover.

use reqwest::Response;
use serde::de::DeserializeOwned;

use super::send_error::{SendError, timed_out};
use super::{Client, Request, read};
use crate::error::{CliError, ErrorKind};
use crate::limits::REQUEST_TIMEOUT;
use crate::parse::check_url;

impl Client {
    /// The URLs of the heads, as configured.
    pub fn heads(&self) -> &[String] {
        &self.heads
    }

    /// Sends a request to a single head, without retries, and decodes the JSON response.
    ///
    /// # Errors
    /// Returns the error of the head, or `Unreachable` if it does not respond.
    pub async fn request_json_at<T: DeserializeOwned>(
        &self,
        head: &str,
        request: &Request,
    ) -> Result<T, CliError> {
        read(self.send_to(head, request).await?, request).await
    }

    /// Like [`Client::request_json_at`]; returns the response before its body is read.
    ///
    /// # Errors
    /// Returns the error of the head, or `Unreachable` if it does not respond.
    pub async fn send_to(&self, head: &str, request: &Request) -> Result<Response, CliError> {
        check_url(head)?;
        let timeout = self.time_left().unwrap_or(REQUEST_TIMEOUT);
        let sent = tokio::time::timeout(timeout, self.try_head(head, request)).await;
        let response = sent.map_err(|_elapsed| timed_out())?;
        response.map_err(|error| match error {
            SendError::ConnectFailed(reason) => {
                CliError::new(ErrorKind::Unreachable, format!("{head}: {reason}"))
            }
            SendError::Unavailable(cli_error, _)
            | SendError::Ambiguous(cli_error)
            | SendError::Untrusted(cli_error)
            | SendError::Permanent(cli_error) => cli_error,
        })
    }
}
