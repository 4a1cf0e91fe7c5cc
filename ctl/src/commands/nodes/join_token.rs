//! `admin join-token`: manage the tokens that allow nodes to join the cluster.

use api_types::nodes::join_token::{
    JoinToken as ApiJoinToken, JoinTokenList, JoinTokenRequest, JoinTokenResponse,
};
use reqwest::Method;

use crate::args::admin::JoinToken;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl admin join-token …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: JoinToken) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        JoinToken::Create { role, ttl } => {
            let body = JoinTokenRequest {
                role,
                ttl_seconds: ttl,
            };
            let request = Request::new(Method::POST, "/join-tokens").body(&body)?;
            let created: JoinTokenResponse = client.request_json(&request).await?;
            session
                .output
                .print_one(&created, |_| format!("{}\n", created.token))?;
            let ends = format::format_time(&created.expires_at, &session.output.view);
            session.output.status(&format!(
                "  for one {}, expires {ends}; on the new node run: goagent join TOKEN",
                format::node_role(created.role)
            ));
            Ok(())
        }
        JoinToken::List => {
            let list: JoinTokenList = client.request_json(&Request::get("/join-tokens")).await?;
            session.output.list(&list.items, &columns())
        }
        JoinToken::Revoke { id } => {
            let path = format!("/join-tokens/{}", percent_encode(&id));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            session
                .output
                .stdout(&format!("join token {} revoked\n", format::sanitize(&id)))
        }
    }
}

fn columns() -> [Column<ApiJoinToken>; 5] {
    [
        Column::left("token", ColumnPriority::Always, |token, _| {
            format::sanitize(&token.id)
        }),
        Column::left("role", ColumnPriority::Always, |token, _| {
            format::node_role(token.role).into()
        }),
        Column::left("by", ColumnPriority::Normal, |token: &ApiJoinToken, _| {
            format::sanitize(&token.created_by)
        })
        .csv_name("created_by"),
        Column::left(
            "expires",
            ColumnPriority::Normal,
            |token: &ApiJoinToken, view| format::format_time(&token.expires_at, view),
        )
        .csv_name("expires_at"),
        Column::left("used", ColumnPriority::Normal, |token, _| {
            token
                .used_by
                .map_or_else(|| "-".into(), |node| format!("by node {node}"))
        }),
    ]
}
