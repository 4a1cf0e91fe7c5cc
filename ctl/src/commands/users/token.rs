//! `token`: manage API tokens.

use api_types::problem::code;
use api_types::users::token::{
    RotateRequest, Scope, Token as ApiToken, TokenList, TokenRequest, TokenResponse,
};
use reqwest::Method;

use crate::args::account::Token;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;
use crate::text::read_password;

/// `goctl token …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Token) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Token::List => {
            let list: TokenList = client.request_json(&Request::get("/tokens")).await?;
            session.output.list(&list.items, &columns())
        }
        Token::Create {
            label,
            ttl,
            scope,
            password_stdin,
        } => {
            let request = |password| {
                Request::new(Method::POST, "/tokens").body(&TokenRequest {
                    label: label.clone(),
                    ttl_seconds: ttl,
                    password,
                    scopes: (!scope.is_empty()).then(|| scope.clone()),
                })
            };
            let created = issue(session, request, password_stdin).await?;
            print_token(session, &created, "use it as GOCTL_TOKEN, ")
        }
        Token::Rotate {
            id,
            ttl,
            password_stdin,
        } => {
            // Determine the context first: after the rotation nothing may fail before the new token
            // is printed.
            let context = context_of(session, &id)?;
            let path = format!("/tokens/{}/rotate", percent_encode(&id));
            let request = |password| {
                Request::new(Method::POST, path.clone()).body(&RotateRequest {
                    ttl_seconds: ttl,
                    password,
                })
            };
            let created = issue(session, request, password_stdin).await?;
            let usage = match &context {
                Some(context) => format!("context \"{context}\" now uses it, "),
                None => "use it as GOCTL_TOKEN, ".into(),
            };
            print_token(session, &created, &usage)?;
            match context {
                Some(context) => save_token(session, context, created.token),
                None => Ok(()),
            }
        }
        Token::Revoke { id } => {
            let path = format!("/tokens/{}", percent_encode(&id));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            session
                .output
                .status(&format!("token {} revoked", format::sanitize(&id)));
            Ok(())
        }
    }
}

/// Creates or rotates a token. Prompts for the password if the server requires it, because the new
/// token outlives the current one.
async fn issue(
    session: &Session,
    request: impl Fn(Option<String>) -> Result<Request, CliError>,
    password_stdin: bool,
) -> Result<TokenResponse, CliError> {
    let client = session.client()?;
    let password = password_stdin.then(read_password).transpose()?;
    let error = match client.request_json(&request(password)?).await {
        Err(error) if error.has_code(code::PASSWORD_REQUIRED) => error,
        response => return response,
    };
    if !session.can_prompt() {
        return Err(error.hint("use --password-stdin, or a shorter --ttl"));
    }
    session.output.status(&error.message);
    let password = session.prompt_secret("Password: ", "--password-stdin")?;
    client.request_json(&request(Some(password))?).await
}

/// Prints a new token, which cannot be displayed again.
fn print_token(session: &Session, created: &TokenResponse, usage: &str) -> Result<(), CliError> {
    session
        .output
        .print_one(created, |_| format!("{}\n", created.token))?;
    let ends = format::format_time(&created.expires_at, &session.output.view);
    session.output.status(&format!(
        "token {} expires {ends}; {usage}it is not shown again",
        created.id
    ));
    Ok(())
}

/// Returns the current context if it uses this token.
fn context_of(session: &Session, id: &str) -> Result<Option<String>, CliError> {
    let files = session.files()?;
    let Some(name) = session.context_name(&files.read_config()?)? else {
        return Ok(None);
    };
    let credentials = files.read_credentials()?;
    let known = credentials.get(&name);
    // Token format: `god_`, token ID, `_`, secret.
    let is_current = known.is_some_and(|known| known.token.split('_').nth(1) == Some(id));
    Ok(is_current.then_some(name))
}

fn save_token(session: &Session, context: String, token: String) -> Result<(), CliError> {
    session.files()?.change(|_, credentials| {
        credentials.entry(context).or_default().token = token;
        Ok(())
    })
}

/// Formats scopes, comma-separated.
pub fn scopes(scopes: &[Scope]) -> String {
    let names: Vec<&str> = scopes.iter().map(|scope| scope.as_str()).collect();
    names.join(",")
}

/// Columns for a list of tokens.
pub fn columns() -> [Column<ApiToken>; 6] {
    [
        Column::left("token", ColumnPriority::Always, |token, _| {
            format::sanitize(&token.id)
        }),
        Column::left("label", ColumnPriority::Normal, |token, _| {
            format::sanitize(&token.label)
        }),
        Column::left("scopes", ColumnPriority::Normal, |token, _| {
            scopes(&token.scopes)
        }),
        Column::left("created", ColumnPriority::Low, |token: &ApiToken, view| {
            format::format_time(&token.created_at, view)
        })
        .csv_name("created_at"),
        Column::left(
            "expires",
            ColumnPriority::Normal,
            |token: &ApiToken, view| format::format_time(&token.expires_at, view),
        )
        .csv_name("expires_at"),
        Column::left("current", ColumnPriority::Low, |token, _| {
            if token.current {
                "this one".into()
            } else {
                String::new()
            }
        }),
    ]
}
