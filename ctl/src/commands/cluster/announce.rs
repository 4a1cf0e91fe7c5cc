//! `admin announce`: the message to all users.

use api_types::cluster::policy::{Announcement, Policy};
use reqwest::Method;

use crate::args::admin::Announce;
use crate::client::Request;
use crate::error::CliError;
use crate::session::Session;

/// `goctl admin announce`.
pub(in crate::commands) async fn announce(
    session: &Session,
    args: Announce,
) -> Result<(), CliError> {
    let announcement = Announcement {
        text: args.text.unwrap_or_default(),
        expires_at: session.future_timestamp("--until", args.until.as_deref())?,
    };
    let changes = Policy {
        announcement: Some(announcement),
        ..Policy::default()
    };
    let request = Request::new(Method::PUT, "/policy").body(&changes)?;
    let policy: Policy = session.client()?.request_json(&request).await?;
    session.output.status(match policy.announcement {
        Some(_) => "announcement set",
        None => "announcement removed",
    });
    Ok(())
}
