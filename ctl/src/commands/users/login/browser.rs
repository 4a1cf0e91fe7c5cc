//! A login that the user confirms in a browser.

use std::time::Duration;

use api_types::users::login::LoginResponse;
use api_types::users::sign_on::{DeviceLogin, DeviceLoginRequest, LoginMethods};
use reqwest::Method;
use tokio::time::{Instant, sleep};

use crate::args::account::Login;
use crate::client::{Client, Request, new_secret};
use crate::commands::users::open::open_in_browser;
use crate::error::{CliError, ErrorKind};
use crate::output::format::sanitize;
use crate::output::print_stderr;
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(600);

/// The page at which the user confirms this login; `None` if it uses a password.
pub(super) async fn page(client: &Client, args: &Login) -> Result<Option<String>, CliError> {
    if args.user.is_some() || args.password_stdin {
        return Ok(None);
    }
    let methods: LoginMethods = client.request_json(&Request::get("/login-methods")).await?;
    let origin = methods.url.as_ref().unwrap_or(&args.url);
    Ok((args.browser || !methods.providers.is_empty()).then(|| format!("{origin}/device")))
}

/// Shows the code, and waits until the user has entered it at `page`.
pub(super) async fn log_in(
    session: &Session,
    client: &Client,
    page: &str,
) -> Result<LoginResponse, CliError> {
    let poll = Request::new(Method::POST, "/login:device")
        .body(&DeviceLoginRequest {
            secret: new_secret()?,
        })?
        .idempotent();
    let DeviceLogin { code, .. } = client.request_json(&poll).await?;
    print_stderr(&format!(
        "In a browser on any computer, open {}\nand enter the code {}",
        sanitize(page),
        sanitize(&code)
    ));
    if session.can_prompt() {
        open_in_browser(session, page);
    }
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        if let Some(login) = client
            .request_json_retrying::<DeviceLogin>(&poll)
            .await?
            .login
        {
            return Ok(login);
        }
    }
    Err(
        CliError::new(ErrorKind::TimedOut, "the code was not confirmed in time")
            .hint("run goctl login again; with --user, it asks for a password"),
    )
}
