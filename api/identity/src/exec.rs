//! Identity provider that runs an external program: JSON request on stdin, JSON response on stdout.
//!
//! The password is passed on stdin only. A response counts only if the program exits with code 0
//! and the response is well-formed; anything else is an error.

mod program;
mod protocol;
mod settings;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::warn;

pub use settings::ExecSettings;

use crate::limits::{CONCURRENT_REQUESTS_MAX, STDERR_BYTES_MAX};
use crate::sanitize::sanitize;
use crate::{Account, IdentityError, IdentityProvider};
use program::ProgramOutput;
use protocol::ResponseStatus;

/// Runs a program for each request.
pub struct Exec {
    settings: ExecSettings,
    permits: Semaphore,
}

impl Exec {
    /// Creates the provider. It does not run the program.
    pub fn open(settings: ExecSettings) -> Exec {
        Exec {
            settings,
            permits: Semaphore::new(CONCURRENT_REQUESTS_MAX),
        }
    }

    async fn call(
        &self,
        login: &str,
        password: Option<&str>,
    ) -> Result<ResponseStatus, IdentityError> {
        let limit = Duration::from_millis(self.settings.timeout_ms);
        let started = Instant::now();
        let timed_out =
            |elapsed| IdentityError::unavailable_from("too many concurrent requests", elapsed);
        let permit = timeout(limit, self.permits.acquire())
            .await
            .map_err(timed_out)?;
        let _permit = permit
            .map_err(|closed| IdentityError::unavailable_from("the provider is closed", closed))?;
        let remaining = limit
            .saturating_sub(started.elapsed())
            .max(Duration::from_millis(1));
        let request = protocol::encode_request(login, password);
        let output = program::run(&self.settings.command, &request, remaining).await?;
        self.log_stderr(&output, password);
        if !output.status.success() {
            return Err(IdentityError::unavailable(exit_error(output.status)));
        }
        protocol::decode_response(&output.stdout)
    }

    /// Logs the program's stderr, unless it contains the password.
    fn log_stderr(&self, output: &ProgramOutput, password: Option<&str>) {
        if output.stderr.is_empty() {
            return;
        }
        let program = self.settings.command.first();
        let text = String::from_utf8_lossy(&output.stderr);
        match stderr_excerpt(&text, password) {
            Some(stderr) => warn!(?program, stderr, "identity program wrote to stderr"),
            None => warn!(
                ?program,
                "identity program wrote the password to stderr, output suppressed"
            ),
        }
    }
}

/// Returns the part of stderr to log; `None` if it contains the password, in plain text or
/// JSON-escaped as in the request.
fn stderr_excerpt(text: &str, password: Option<&str>) -> Option<String> {
    let password = password.unwrap_or_default();
    let escaped = serde_json::to_string(password).unwrap_or_default();
    let leaked = text.contains(password) || text.contains(escaped.trim_matches('"'));
    let safe = password.is_empty() || !leaked;
    safe.then(|| sanitize(text.trim_end(), STDERR_BYTES_MAX))
}

fn exit_error(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("the program exited with code {code}"),
        (None, Some(signal)) => format!("the program was killed by signal {signal}"),
        (None, None) => "the program failed without an exit code".into(),
    }
}

#[async_trait::async_trait]
impl IdentityProvider for Exec {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        match self.call(login, Some(password)).await? {
            ResponseStatus::Granted { account } => Account::new(login, account, &self.settings.ids),
            ResponseStatus::Denied {} | ResponseStatus::Unknown {} => {
                Err(IdentityError::InvalidCredentials)
            }
        }
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        match self.call(login, None).await? {
            ResponseStatus::Granted { account } => {
                Account::new(login, account, &self.settings.ids).map(Some)
            }
            ResponseStatus::Unknown {} => Ok(None),
            ResponseStatus::Denied {} => {
                let reason = "the program answered `denied` to `lookup`";
                Err(IdentityError::unavailable(reason))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stderr_with_the_password_is_not_logged() {
        assert_eq!(stderr_excerpt("no a\"b\n", Some("a\"b")), None);
        assert_eq!(stderr_excerpt("no hunter2\n", Some("hunter2")), None);
        assert_eq!(stderr_excerpt(r#"{"password":"a\"b"}"#, Some("a\"b")), None);
        assert_eq!(
            stderr_excerpt("no luck\n", Some("hunter2")).as_deref(),
            Some("no luck")
        );
        assert_eq!(stderr_excerpt("a\nb\n", None).as_deref(), Some("a b"));
    }
}
