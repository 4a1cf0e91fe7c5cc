//! `admin notifications`: show and change the policy for mail and webhooks.

pub mod events;

use api_types::cluster::policy::Policy;
use api_types::notifications::NotificationPolicy;
use notation::declaration::{Changes, Table};
use notation::settings::NotificationTable;
use notation::usage_error::UsageError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::args::admin::Notifications;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::output::fields;
use crate::session::Session;

/// `goctl admin notifications …`.
///
/// # Errors
/// Returns an error if no option is given or a file cannot be read, or the error of the server.
pub async fn run(session: &Session, args: Notifications) -> Result<(), CliError> {
    let client = session.client()?;
    let mut policy = request(client, &Request::get("/policy")).await?;
    if let Notifications::Set(args) = args {
        if args.is_empty() {
            let hint = "see goctl help admin notifications set";
            return Err(CliError::usage("no option given").hint(hint));
        }
        let changes = Policy {
            notifications: Some(changed(session, &args, &policy)?),
            ..Policy::default()
        };
        let put = Request::new(Method::PUT, "/policy").body(&changes)?;
        policy = request(client, &put).await?;
    }
    session.output.print_one(&policy, |_| {
        fields::format_fields(&NotificationTable::lines(&json!(policy)))
    })
}

async fn request(client: &Client, request: &Request) -> Result<NotificationPolicy, CliError> {
    let policy: Policy = client.request_json(request).await?;
    policy.notifications.ok_or_else(|| {
        let message = "only administrators can see the policy for notifications";
        CliError::new(ErrorKind::Forbidden, message)
    })
}

fn changed(
    session: &Session,
    changes: &Changes<NotificationTable>,
    current: &NotificationPolicy,
) -> Result<NotificationPolicy, UsageError> {
    let removes_server = changes.value("smtp-host").is_some_and(Value::is_null);
    let adds_server = current.smtp.is_none() && changes.touches("smtp") && !removes_server;
    if adds_server && !(changes.has("smtp-host") && changes.has("mail-from")) {
        let error = UsageError::new("a new mail server requires --smtp-host and --mail-from");
        return Err(error.field("--smtp-host"));
    }
    let mut policy = json!(current);
    changes.merge(&mut policy, &session.environment)?;
    if removes_server {
        policy["smtp"] = Value::Null;
    }
    Ok(serde_json::from_value(policy)?)
}
