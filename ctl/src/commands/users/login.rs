//! `login` and `logout`.
//!
//! The password is sent only to a server with a certificate that the system trusts, or with one of
//! the CA whose fingerprint the user has confirmed.

mod browser;

use std::io::BufRead;

use api_types::cluster::ClusterInfo;
use api_types::problem::code;
use api_types::users::login::{LoginRequest, LoginResponse};
use reqwest::Method;

use crate::args::account::Login;
use crate::client::tls::{self, ServerTrust};
use crate::client::tunnel::parse_proxy;
use crate::client::{Client, Request};
use crate::config::{Context, Credential, read_text};
use crate::error::{CliError, ErrorKind};
use crate::limits::{CONFIG_BYTES_MAX, PASSWORD_BYTES_MIN};
use crate::output::format;
use crate::parse::check_url;
use crate::session::Session;

/// `goctl login`.
///
/// # Errors
/// Returns an error if the certificate does not match, or the password is wrong.
pub async fn login(session: &Session, args: &Login) -> Result<(), CliError> {
    let proxy = proxy(session, args)?;
    let site_ca = ca_behind_site_certificate(session, args, proxy.as_deref()).await?;
    let system_roots = site_ca.is_some();
    let ca = match site_ca {
        Some(ca) => Some(ca),
        None => verified_ca(session, args, proxy.as_deref()).await?,
    };
    let trust = ServerTrust::of(ca.as_deref(), system_roots);
    let client = session.client_for(vec![args.url.clone()], trust, proxy.as_deref(), None)?;
    let info: ClusterInfo = client.request_json(&Request::get("/cluster")).await?;
    let name = args
        .context_name
        .clone()
        .unwrap_or_else(|| info.name.clone());
    let saved = session.files()?.read_credentials()?.remove(&name);
    let device = saved.and_then(|saved| saved.device);
    let response = if let Some(url) = browser::page(&client, args).await? {
        LoginResponse {
            device: device.unwrap_or_default(),
            ..browser::log_in(session, &client, &url).await?
        }
    } else {
        let user = match (&args.user, default_user(session, args)?) {
            (Some(user), _) => user.clone(),
            (None, Some(user)) if args.password_stdin => user,
            (None, None) if args.password_stdin => return Err(no_user_name()),
            (None, default) => prompt_user(session, default)?,
        };
        let request = LoginRequest {
            user,
            device,
            ..LoginRequest::default()
        };
        exchange(session, &client, request, args.password_stdin).await?
    };
    let context = Context {
        heads: heads(&args.url, &info),
        ca_sha256: ca.as_deref().map(tls::fingerprint).transpose()?,
        ca,
        ca_file: None,
        system_roots,
        proxy,
        user: Some(response.user.clone()),
    };
    let count = context.heads.len();
    let credential = Credential {
        token: response.token,
        device: Some(response.device).filter(|device| !device.is_empty()),
    };
    save_context(session, &name, context, credential)?;
    let until = format::format_time(&response.expires_at, &session.output.view);
    let heads = if count == 1 {
        "1 head".into()
    } else {
        format!("{count} heads")
    };
    session.output.status(&format!(
        "logged in as {} to cluster {} ({heads}), expires {until}; saved as context \"{}\"",
        format::sanitize(&response.user),
        format::sanitize(&info.name),
        format::sanitize(&name)
    ));
    Ok(())
}

/// The proxy of `--proxy`, or else that of the last login at this URL.
fn proxy(session: &Session, args: &Login) -> Result<Option<String>, CliError> {
    Ok(match args.proxy.as_deref() {
        Some("none") => None,
        Some(url) => Some(parse_proxy(url)?.origin().ascii_serialization()),
        None => saved_context(session, args)?.and_then(|context| context.proxy),
    })
}

/// Of several contexts with this URL, it is the named one, or else the current one.
fn saved_context(session: &Session, args: &Login) -> Result<Option<Context>, CliError> {
    let mut config = session.files()?.read_config()?;
    config
        .context
        .retain(|_, context| context.heads.contains(&args.url));
    let name = args.context_name.as_ref().or(config.current.as_ref());
    let preferred = name.and_then(|name| config.context.remove(name));
    Ok(preferred.or(config.context.into_values().next()))
}

/// Default for `--user`: the user of the last login at this URL, or the local user. For root it is
/// `admin`, the account created by `goagent init`.
fn default_user(session: &Session, args: &Login) -> Result<Option<String>, CliError> {
    let saved = saved_context(session, args)?;
    let local_user = session.environment.user().map(|user| match user {
        "root" => "admin".to_owned(),
        user => user.to_owned(),
    });
    Ok(saved.and_then(|context| context.user).or(local_user))
}

fn prompt_user(session: &Session, default: Option<String>) -> Result<String, CliError> {
    let prompt = match &default {
        Some(user) => format!("User [{user}]: "),
        None => "User: ".into(),
    };
    let typed = session.prompt(&prompt, "--user")?;
    user_or_default(&typed, default)
}

fn user_or_default(typed: &str, default: Option<String>) -> Result<String, CliError> {
    let typed = Some(typed.trim()).filter(|typed| !typed.is_empty());
    let user = typed.map(str::to_owned).or(default);
    user.ok_or_else(no_user_name)
}

fn no_user_name() -> CliError {
    CliError::usage("no user name: USER is not set")
        .field("--user")
        .hint("use --user NAME")
}

/// Returns the CA of the cluster if the URL has a certificate of another CA, which the system
/// trusts.
async fn ca_behind_site_certificate(
    session: &Session,
    args: &Login,
    proxy: Option<&str>,
) -> Result<Option<String>, CliError> {
    if args.ca_file.is_some() || args.url.starts_with("http:") {
        return Ok(None);
    }
    let request = Request::get("/cluster");
    let client = |trust| session.client_for(vec![args.url.clone()], trust, proxy, None);
    let claimed: ClusterInfo = client(ServerTrust::Insecure)?
        .request_json(&request)
        .await?;
    let pinned = client(ServerTrust::Ca(&claimed.ca_pem))?
        .request_json_at::<ClusterInfo>(&args.url, &request)
        .await;
    if !pinned.is_err_and(|error| error.is_unknown_issuer) {
        return Ok(None);
    }
    if args.ca_sha256.is_some() {
        let message = format!("{}: not a valid certificate of this cluster", args.url);
        return Err(CliError::failed(message)
            .field("--ca-sha256")
            .hint("if it has a certificate of your site, omit --ca-sha256; no password was sent"));
    }
    let verified = client(ServerTrust::System(None))?
        .request_json::<ClusterInfo>(&request)
        .await;
    let hint = "if your site has a CA of its own, install it, or name it with --ca-file";
    Ok(Some(verified.map_err(|error| error.hint(hint))?.ca_pem))
}

/// Returns the CA certificate after verifying its fingerprint; `None` for an unencrypted connection
/// to localhost.
async fn verified_ca(
    session: &Session,
    args: &Login,
    proxy: Option<&str>,
) -> Result<Option<String>, CliError> {
    if let Some(path) = &args.ca_file {
        let pem = read_text(path, CONFIG_BYTES_MAX).map_err(|error| error.field("--ca-file"))?;
        tls::fingerprint(&pem).map_err(|error| error.field("--ca-file"))?;
        return Ok(Some(pem));
    }
    if args.url.starts_with("http:") {
        return Ok(None);
    }
    // No secrets are sent over this unverified connection; the certificate is checked below.
    let insecure_client =
        session.client_for(vec![args.url.clone()], ServerTrust::Insecure, proxy, None)?;
    let info: ClusterInfo = insecure_client
        .request_json(&Request::get("/cluster"))
        .await?;
    let shown = tls::fingerprint(&info.ca_pem)?;
    if let Some(expected) = &args.ca_sha256 {
        if !tls::same_fingerprint(expected, &shown) {
            let message = format!(
                "{} has a different certificate: its SHA-256 is {shown}",
                args.url
            );
            return Err(CliError::failed(message).field("--ca-sha256").hint(
                "compare it with the output of `goagent init`, or of `goctl admin ca status` \
                     if the CA was replaced; no password was sent",
            ));
        }
        return Ok(Some(info.ca_pem));
    }
    let saved = session.files()?.read_config()?;
    let is_known = |context: &Context| {
        context
            .ca_sha256
            .as_deref()
            .is_some_and(|saved| tls::same_fingerprint(saved, &shown))
    };
    if saved.context.values().any(is_known) {
        return Ok(Some(info.ca_pem));
    }
    let prompt = format!(
        "Cluster \"{}\" has a certificate with SHA-256\n  {shown}\nIs it the one that you got \
         from your administrator? [y/N] ",
        format::sanitize(&info.name)
    );
    let response = session.prompt(&prompt, "--ca-sha256").map_err(|_| {
        CliError::usage(format!(
            "the certificate of {} is unknown: SHA-256 {shown}",
            args.url
        ))
        .field("--ca-sha256")
        .hint("use --ca-sha256 with the value printed by `goagent init`, or --ca-file")
    })?;
    match response.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(Some(info.ca_pem)),
        _ => Err(CliError::failed("login aborted; no password was sent")),
    }
}

/// Exchanges a password for a token. A one-time password is replaced with a new one.
async fn exchange(
    session: &Session,
    client: &Client,
    mut body: LoginRequest,
    from_stdin: bool,
) -> Result<LoginResponse, CliError> {
    let mut lines = std::io::stdin().lock().lines();
    let mut line = || lines.next().transpose().map(Option::unwrap_or_default);
    body.password = match from_stdin {
        true => line()?,
        false => session.prompt_secret("Password: ", "--password-stdin")?,
    };
    if body.password.is_empty() {
        return Err(CliError::usage("the password is empty").field("password"));
    }
    let request = Request::new(Method::POST, "/login")
        .body(&body)?
        .idempotent();
    match client.request_json(&request).await {
        Err(error) if error.has_code(code::PASSWORD_CHANGE_REQUIRED) => {
            let new = if from_stdin { line()? } else { String::new() };
            if from_stdin && new.is_empty() {
                return Err(error.hint("put the new password on the second line"));
            }
            if !from_stdin {
                session.output.status(&format!(
                    "this is a one-time password; choose a new one with at least \
                     {PASSWORD_BYTES_MIN} characters"
                ));
            }
            body.new_password = Some(if from_stdin {
                new
            } else {
                session.prompt_new_password()?
            });
        }
        result => return result,
    }
    client
        .request_json(&Request::new(Method::POST, "/login").body(&body)?)
        .await
}

/// URLs of the heads, starting with the one given by the user.
fn heads(url: &str, info: &ClusterInfo) -> Vec<String> {
    let mut heads = vec![url.to_owned()];
    for head in &info.heads {
        if check_url(&head.url).is_ok() && !heads.contains(&head.url) {
            heads.push(head.url.clone());
        }
    }
    heads
}

fn save_context(
    session: &Session,
    name: &str,
    context: Context,
    credential: Credential,
) -> Result<(), CliError> {
    session.files()?.change(|config, credentials| {
        config.context.insert(name.into(), context);
        config.current = Some(name.into());
        credentials.insert(name.into(), credential);
        Ok(())
    })
}

/// `goctl logout`.
///
/// # Errors
/// Returns an error if there is no context, or its files cannot be written.
pub async fn logout(session: &Session) -> Result<(), CliError> {
    let files = session.files()?;
    let config = files.read_config()?;
    let Some(name) = session.context_name(&config)? else {
        return Err(CliError::new(
            ErrorKind::Unauthenticated,
            "no cluster configured",
        ));
    };
    if !files.read_credentials()?.contains_key(&name) {
        return Err(CliError::new(
            ErrorKind::Unauthenticated,
            format!("not logged in to \"{name}\""),
        ));
    }
    let result = match session.client() {
        Ok(client) => {
            client
                .execute(&Request::new(Method::POST, "/logout").idempotent())
                .await
        }
        Err(error) => Err(error),
    };
    files.change(|_, credentials| {
        credentials.remove(&name);
        Ok(())
    })?;
    match result {
        Ok(()) => session.output.status(&format!("logged out of \"{name}\"")),
        Err(error) if error.kind == ErrorKind::Unauthenticated => {
            session
                .output
                .status(&format!("the login to \"{name}\" had already expired"));
        }
        Err(error) => {
            let message = format!("token deleted locally, but it may still be valid: {error}");
            return Err(CliError::new(error.kind, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_answer_selects_the_default_user() {
        let user = |typed: &str, default: Option<&str>| {
            user_or_default(typed, default.map(str::to_owned)).ok()
        };
        assert_eq!(user("", Some("ada")).as_deref(), Some("ada"));
        assert_eq!(user(" bob ", Some("ada")).as_deref(), Some("bob"));
        assert_eq!(user(" ", None), None, "an empty name must not be sent");
    }
}
