//! `admin user`: manage user accounts.

use api_types::query::PageQuery;
use api_types::users::key::SshKeyList;
use api_types::users::leaving::LeaveRequest;
use api_types::users::sign_on::ProviderChoice;
use api_types::users::token::TokenList;
use api_types::users::{PasswordRequest, User as Account, UserList, UserRequest};
use notation::declaration::Table;
use notation::settings::UserTable;
use reqwest::Method;
use serde_json::json;

use super::account::{account_fields, runs_as};
use super::{key, leaving, token};
use crate::args::admin::User;
use crate::client::{Client, Request, new_idempotency_key, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{fields, format};
use crate::session::Session;
use crate::text::read_password;

/// `goctl admin user …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: User) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        User::List => session.output.list(&all(client).await?, &columns()),
        User::Show { name } => {
            let user = get(client, &name).await?;
            session.output.print_one(&user, |view| page(&user, view))
        }
        User::Create {
            name,
            changes,
            no_password,
        } => {
            let desired = changes.applied(json!({}), &session.environment)?;
            create(session, &name, &desired, !no_password).await
        }
        User::Set { name, changes } => {
            let current = UserTable::request(&json!(get(client, &name).await?));
            let desired = changes.applied(current, &session.environment)?;
            let user = put(client, &name, &desired).await?;
            session.output.print_one(&user, |view| page(&user, view))
        }
        User::Disable { name } => set_disabled(session, &name, true).await,
        User::Enable { name } => set_disabled(session, &name, false).await,
        User::Leave {
            name,
            disable,
            cancel,
            give_to,
        } => {
            let request = LeaveRequest {
                disable,
                cancel,
                give_to,
            };
            leaving::run(session, &name, &request).await
        }
        User::Tokens { name } => {
            let request = Request::get(format!("/users/{}/tokens", percent_encode(&name)));
            let list: TokenList = client.request_json(&request).await?;
            session.output.list(&list.items, &token::columns())
        }
        User::Keys { name } => list_keys(session, &name).await,
        User::Revoke { name } => revoke(session, &name).await,
        User::Rebind { name, provider } => {
            let path = format!("/users/{}/rebind", percent_encode(&name));
            let message = format::sanitize(&format!("{name} now logs in through {provider}"));
            client
                .execute(&Request::new(Method::POST, path).body(&ProviderChoice { provider })?)
                .await?;
            session.output.status(&message);
            Ok(())
        }
        User::Logout { name } => {
            let path = format!("/users/{}/tokens", percent_encode(&name));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let message = format!("all tokens of {} revoked", format::sanitize(&name));
            session.output.status(&message);
            Ok(())
        }
        User::SetPassword {
            name,
            stdin,
            permanent,
        } => {
            get(client, &name).await?;
            let given = if stdin { Some(read_password()?) } else { None };
            let password = set_password(client, &name, given.clone(), !permanent).await?;
            match given {
                Some(_) => session
                    .output
                    .stdout(&format!("{}: password set\n", format::sanitize(&name))),
                None => session.output.stdout(&format!("{password}\n")),
            }
        }
    }
}

async fn create(
    session: &Session,
    name: &str,
    desired: &UserRequest,
    with_password: bool,
) -> Result<(), CliError> {
    let client = session.client()?;
    match get(client, name).await {
        Ok(_) => {
            let error = CliError::new(ErrorKind::Conflict, format!("user {name} already exists"));
            return Err(error.hint(format!("goctl admin user set {name} …")));
        }
        Err(error) if error.kind == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let user = put(client, name, desired).await?;
    if !with_password {
        return session.output.print_one(&user, |view| page(&user, view));
    }
    let password = set_password(client, name, None, true).await?;
    if session.output.is_document() {
        let user = get(client, name).await?;
        let mut document = serde_json::to_value(&user).unwrap_or_default();
        document["one_time_password"] = password.into();
        return session.output.print_one(&document, |_| String::new());
    }
    session.output.stdout(&format!("{password}\n"))?;
    session.output.status(&format!(
        "  one-time password: {} must change it at the first login",
        format::sanitize(name)
    ));
    Ok(())
}

async fn list_keys(session: &Session, name: &str) -> Result<(), CliError> {
    let request = Request::get(format!("/users/{}/keys", percent_encode(name)));
    let list: SshKeyList = session.client()?.request_json(&request).await?;
    session.output.list(&list.items, &key::columns())
}

/// Disables the account first, so that no credential can be used to create another.
async fn revoke(session: &Session, name: &str) -> Result<(), CliError> {
    let client = session.client()?;
    set_disabled(session, name, true).await?;
    let next = if get(client, name).await?.identity_provider.is_some() {
        "change the password at the identity provider"
    } else {
        set_password(client, name, None, true).await?;
        "goctl admin user set-password"
    };
    for credentials in ["tokens", "keys"] {
        let path = format!("/users/{}/{credentials}", percent_encode(name));
        client
            .execute(&Request::new(Method::DELETE, path).idempotent())
            .await?;
    }
    let name = format::sanitize(name);
    session.output.status(&format!(
        "tokens, SSH keys and local password removed\n  its jobs remain, also those of the thief: \
         goctl cancel --user {name}\n  to give it back: {next}, then goctl admin user enable"
    ));
    Ok(())
}

async fn set_disabled(session: &Session, name: &str, disabled: bool) -> Result<(), CliError> {
    let client = session.client()?;
    let mut desired = UserTable::request(&json!(get(client, name).await?));
    desired["disabled"] = disabled.into();
    let user = put(client, name, &desired).await?;
    let message = if disabled { "disabled" } else { "enabled" };
    session.output.print_one(&user, |_| {
        format!("user {} {message}\n", format::sanitize(&user.name))
    })
}

async fn all(client: &Client) -> Result<Vec<Account>, CliError> {
    let (mut users, mut query) = (Vec::new(), PageQuery::default());
    loop {
        let page: UserList = client
            .request_json(&Request::get("/users").query(&query)?)
            .await?;
        users.extend(page.items);
        match page.next_cursor {
            Some(next) => query.cursor = Some(next),
            None => return Ok(users),
        }
    }
}

async fn get(client: &Client, name: &str) -> Result<Account, CliError> {
    client
        .request_json(&Request::get(format!("/users/{}", percent_encode(name))))
        .await
}

async fn put(
    client: &Client,
    name: &str,
    desired: &impl serde::Serialize,
) -> Result<Account, CliError> {
    let request = Request::new(Method::PUT, format!("/users/{}", percent_encode(name)));
    client.request_json(&request.body(desired)?).await
}

/// Sets a password. If none is given, generates one of 128 random bits.
async fn set_password(
    client: &Client,
    name: &str,
    given: Option<String>,
    must_change_password: bool,
) -> Result<String, CliError> {
    let password = given.map_or_else(new_idempotency_key, Ok)?;
    let body = PasswordRequest {
        password: password.clone(),
        current: None,
        must_change_password,
    };
    let request = Request::new(
        Method::PUT,
        format!("/users/{}/password", percent_encode(name)),
    );
    client.execute(&request.body(&body)?).await?;
    Ok(password)
}

fn columns() -> [Column<Account>; 6] {
    [
        Column::left("user", ColumnPriority::Always, |user, _| {
            format::sanitize(&user.name)
        }),
        Column::left("role", ColumnPriority::Always, |user, _| {
            format::role(user.role).into()
        }),
        Column::left("runs as", ColumnPriority::Normal, |user, _| {
            runs_as(user).unwrap_or_else(|| "-".into())
        }),
        Column::left("login", ColumnPriority::Normal, |user, _| {
            login(user).into()
        }),
        Column::left("created", ColumnPriority::Wide, |user: &Account, view| {
            format::format_time(&user.created_at, view)
        })
        .csv_name("created_at"),
        Column::left("disabled", ColumnPriority::Wide, |user, _| {
            user.disabled.to_string()
        }),
    ]
}

/// Formats how a user can log in.
fn login(user: &Account) -> &'static str {
    match (user.disabled, user.has_password, user.must_change_password) {
        (true, _, _) => "disabled",
        (false, false, _) => "no password",
        (false, true, true) => "one-time password",
        (false, true, false) => "password",
    }
}

fn page(user: &Account, view: &crate::output::View) -> String {
    let mut lines = vec![
        ("user", Some(format::sanitize(&user.name))),
        ("role", Some(format::role(user.role).into())),
    ];
    lines.extend(account_fields(user, view));
    lines[2]
        .1
        .get_or_insert_with(|| "default of the nodes".into());
    lines.extend([
        ("login", Some(login(user).into())),
        ("created", Some(format::format_time(&user.created_at, view))),
    ]);
    fields::format_fields(&lines)
}
