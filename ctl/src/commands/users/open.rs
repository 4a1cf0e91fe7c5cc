//! `open`: pass the login to the web UI.

use std::process::{Command, Stdio};

use api_types::users::login::LoginCode;
use reqwest::Method;

use crate::args::account::Open;
use crate::client::{Request, percent_encode};
use crate::config;
use crate::environment::Environment;
use crate::error::CliError;
use crate::session::Session;

/// `goctl open`.
///
/// # Errors
/// Returns the error of the server.
pub async fn open(session: &Session, args: &Open) -> Result<(), CliError> {
    let client = session.client()?;
    let request = Request::new(Method::POST, "/login-codes");
    let LoginCode { code } = client.request_json(&request).await?;
    let mut url = format!(
        "{}/login/code?code={}",
        client.head(),
        percent_encode(&code)
    );
    if let Some(job) = args.job {
        url.push_str(&format!("&next=/jobs/{job}"));
    }
    session.output.stdout(&format!("{url}\n"))?;
    if args.no_browser || !open_in_browser(session, &url) {
        (session.output).status("open this link in a browser; it works once, within two minutes");
    }
    Ok(())
}

/// Opens a page. Returns false if there is no browser.
pub(crate) fn open_in_browser(session: &Session, url: &str) -> bool {
    browser(&session.environment).is_some_and(|browser| launch(session, browser, url).is_ok())
}

/// The program that opens a page; `None` without a display, as in an SSH session.
fn browser(environment: &Environment) -> Option<&str> {
    let display = (environment.get("DISPLAY")).or(environment.get("WAYLAND_DISPLAY"));
    let is_local = environment.get("SSH_CONNECTION").is_none();
    environment.get("BROWSER").or(match std::env::consts::OS {
        "macos" => is_local.then_some("open"),
        "windows" => is_local.then_some("explorer"),
        _ => display.map(|_| "xdg-open"),
    })
}

/// Other users can read the arguments of a process, so the link is passed in a private file.
fn launch(session: &Session, browser: &str, url: &str) -> Result<(), CliError> {
    let path = session.files()?.config.with_file_name("open.html");
    let url = url.replace('&', "&amp;").replace('"', "&quot;");
    let page = format!("<meta http-equiv=\"refresh\" content=\"0; url={url}\">\n");
    config::write_text(&path, &page)?;
    let mut command = Command::new(browser);
    command.arg(path).stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    Ok(command.spawn().map(drop)?)
}
