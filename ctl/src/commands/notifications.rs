//! `admin notifications`: show and change the policy for mail and webhooks.

pub mod events;

use std::path::Path;

use api_types::cluster::policy::Policy;
use api_types::notifications::{NotificationPolicy, Smtp, SmtpSecurity};
use reqwest::Method;

use super::users::access_list;
use crate::args::admin::notifications::{Notifications, NotificationsSet, SmtpSet};
use crate::args::admin::project::AccessArgs;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::CONFIG_BYTES_MAX;
use crate::output::{fields, format};
use crate::parse::update::Names;
use crate::session::Session;
use crate::text;

/// `goctl admin notifications …`.
///
/// # Errors
/// Returns an error if no option is given or a file cannot be read, or the error of the server.
pub async fn run(session: &Session, args: Notifications) -> Result<(), CliError> {
    let client = session.client()?;
    let mut policy = request(client, &Request::get("/policy")).await?;
    if let Notifications::Set(args) = args {
        if *args == NotificationsSet::default() {
            let hint = "see goctl help admin notifications set";
            return Err(CliError::usage("no option given").hint(hint));
        }
        let changes = Policy {
            notifications: Some(changed(*args, policy)?),
            ..Policy::default()
        };
        let put = Request::new(Method::PUT, "/policy").body(&changes)?;
        policy = request(client, &put).await?;
    }
    session.output.print_one(&policy, |_| page(&policy))
}

async fn request(client: &Client, request: &Request) -> Result<NotificationPolicy, CliError> {
    let policy: Policy = client.request_json(request).await?;
    policy.notifications.ok_or_else(|| {
        let message = "only administrators can see the policy for notifications";
        CliError::new(ErrorKind::Forbidden, message)
    })
}

fn changed(
    args: NotificationsSet,
    current: NotificationPolicy,
) -> Result<NotificationPolicy, CliError> {
    let list = |new: Option<Names>, current| new.map_or(current, |names| names.0);
    let access = AccessArgs {
        everyone: args.webhook_everyone,
        users: args.webhook_users,
        projects: args.webhook_projects,
    };
    Ok(NotificationPolicy {
        smtp: changed_smtp(args.smtp, current.smtp)?,
        mail_domains: list(args.mail_domains, current.mail_domains),
        mail_interval_seconds: args.mail_interval.or(current.mail_interval_seconds),
        webhook_access: access_list::apply_args(access, current.webhook_access),
        internal_networks: list(args.internal_networks, current.internal_networks),
        allowed_networks: list(args.allowed_networks, current.allowed_networks),
        ca_pem: match args.ca_file {
            Some(path) if path == Path::new("none") => String::new(),
            Some(path) => read(&path, "--ca-file")?,
            None => current.ca_pem,
        },
    })
}

fn changed_smtp(args: SmtpSet, current: Option<Smtp>) -> Result<Option<Smtp>, CliError> {
    if args == SmtpSet::default() {
        return Ok(current);
    }
    if args.smtp_host.as_deref() == Some("none") {
        return Ok(None);
    }
    if current.is_none() && (args.smtp_host.is_none() || args.mail_from.is_none()) {
        let error = CliError::usage("a new mail server requires --smtp-host and --mail-from");
        return Err(error.field("--smtp-host"));
    }
    let current = current.unwrap_or_default();
    let password = (args.smtp_password_file).map(|path| read(&path, "--smtp-password-file"));
    let first_line = |text: String| text.lines().next().unwrap_or_default().to_owned();
    Ok(Some(Smtp {
        host: args.smtp_host.unwrap_or(current.host),
        port: args.smtp_port.or(current.port),
        security: args.smtp_security.unwrap_or(current.security),
        from: args.mail_from.unwrap_or(current.from),
        login: match args.smtp_login {
            Some(login) if login == "none" => String::new(),
            login => login.unwrap_or(current.login),
        },
        password: password.transpose()?.map(first_line),
    }))
}

fn read(path: &Path, option: &str) -> Result<String, CliError> {
    let hint = "see goctl help admin notifications set";
    text::read_limited(path, CONFIG_BYTES_MAX, hint, &mut std::io::stdin())
        .map_err(|error| error.field(option))
}

/// Names and values of the policy, named after the options that change them.
fn page(policy: &NotificationPolicy) -> String {
    let text = |text: &str| (!text.is_empty()).then(|| format::sanitize(text));
    let smtp = policy.smtp.as_ref();
    let server = smtp.map_or("none".into(), |smtp| {
        let security = match smtp.security {
            SmtpSecurity::Starttls => "starttls",
            SmtpSecurity::Tls => "tls",
            SmtpSecurity::None => "not encrypted",
        };
        let port = format::or_empty(smtp.port);
        format!("{}, port {port}, {security}", smtp.host)
    });
    let interval = policy.mail_interval_seconds.map(|it| format!("{it}s"));
    let webhook = access_list::format_access(&policy.webhook_access);
    let certificates = policy.ca_pem.matches("BEGIN CERTIFICATE").count();
    fields::format_fields(&[
        ("smtp", text(&server)),
        ("smtp-login", smtp.and_then(|smtp| text(&smtp.login))),
        ("mail-from", smtp.and_then(|smtp| text(&smtp.from))),
        ("mail-domains", text(&policy.mail_domains.join(","))),
        ("mail-interval", interval),
        ("webhook", Some(webhook)),
        (
            "internal-networks",
            text(&policy.internal_networks.join(",")),
        ),
        ("allowed-networks", text(&policy.allowed_networks.join(","))),
        (
            "ca certificates",
            (certificates > 0).then(|| certificates.to_string()),
        ),
    ])
}
