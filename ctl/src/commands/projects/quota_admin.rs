//! `admin quota`: manage limits of users.

use api_types::projects::QuotaStatus;
use api_types::scheduling::preview::PreviewKind;
use reqwest::Method;
use serde_json::json;

use super::quota;
use crate::args::admin::Quota;
use crate::client::{Request, percent_encode};
use crate::commands::scheduling::preview;
use crate::error::CliError;
use crate::output::format;
use crate::session::Session;

/// `goctl admin quota …`.
///
/// # Errors
/// Returns an error if no limit is given, or the error of the server.
pub async fn run(session: &Session, args: Quota) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Quota::Set {
            user,
            limits,
            preview,
        } => {
            if limits.is_empty() {
                return Err(CliError::usage("no limit given")
                    .field("--cpu")
                    .hint("for example --cpu 16 or --core-hours none"));
            }
            // If the user had the default limits, all of them become the user's own limits.
            let current = quota::of_user(client, &user).await?;
            let body = limits.applied(json!(current.quota), &session.environment)?;
            if preview {
                return preview::print(session, PreviewKind::Quota, user, Some(json!(body))).await;
            }
            let put = Request::new(Method::PUT, path(&user));
            let view: QuotaStatus = client.request_json(&put.body(&body)?).await?;
            quota::print(session, &view)
        }
        Quota::ResetUsage { user, yes } => {
            let shown = format::sanitize(&user);
            let prompt = format!("Reset the hours and fair share usage of {shown}?");
            session.confirm(&prompt, yes)?;
            let path = format!("/users/{}/quota/usage", percent_encode(&user));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let user = format::sanitize(&user);
            session
                .output
                .stdout(&format!("hours and fair share usage of {user} reset\n"))
        }
        Quota::Clear { user, preview } => {
            if preview {
                return preview::print(session, PreviewKind::Quota, user, None).await;
            }

            let clear = Request::new(Method::DELETE, path(&user));
            let view: QuotaStatus = client.request_json(&clear).await?;
            quota::print(session, &view)
        }
    }
}

fn path(user: &str) -> String {
    format!("/users/{}/quota", percent_encode(user))
}
