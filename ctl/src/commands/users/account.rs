//! `whoami` and `passwd`.

use std::io::BufRead;

use api_types::projects::{Project, ProjectList};
use api_types::users::login::WhoAmI;
use api_types::users::{PasswordRequest, User};
use reqwest::Method;
use serde::Serialize;

use super::token;
use crate::args::account::Passwd;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::limits::PASSWORD_BYTES_MIN;
use crate::output::{Format, View, fields, format};
use crate::session::Session;

/// Output of `goctl whoami`.
#[derive(Serialize)]
struct Identity {
    #[serde(flatten)]
    me: WhoAmI,
    /// Projects that the user can charge jobs to.
    projects: Vec<String>,
}

/// `goctl whoami`.
///
/// # Errors
/// Returns an error if the user is not logged in.
pub async fn whoami(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
    if session.output.format == Format::Name {
        return session
            .output
            .stdout(&format!("{}\n", format::sanitize(&me.user.name)));
    }
    let all: ProjectList = client.request_json(&Request::get("/projects")).await?;
    // Operators also see projects that they are not a member of.
    let mine = |project: &Project| {
        let mut members = project.members.iter().chain(&project.managers);
        project.open_to_all || members.any(|user| *user == me.user.name)
    };
    let mine = all.items.into_iter().filter(mine);
    let projects = mine.map(|project| project.name).collect();
    let identity = Identity { projects, me };
    let head = client.head().to_owned();
    session
        .output
        .print_one(&identity, |view| page(&identity, head, view))
}

fn page(identity: &Identity, head: String, view: &View) -> String {
    let me = &identity.me;
    let ends = format::format_time(&me.expires_at, view);
    let mut lines = vec![
        ("user", Some(format::sanitize(&me.user.name))),
        ("role", Some(format::role(me.user.role).into())),
    ];
    lines.extend(account_fields(&me.user, view));
    let projects = &identity.projects;
    lines.extend([
        (
            "projects",
            (!projects.is_empty()).then(|| format::sanitize(&projects.join(", "))),
        ),
        ("cluster", Some(format::sanitize(&me.cluster))),
        ("head", Some(head)),
        (
            "announcement",
            me.announcement.as_deref().map(format::sanitize),
        ),
        ("token", Some(format!("{}, expires {ends}", me.token))),
        (
            "scopes",
            (!me.scopes.is_empty()).then(|| token::scopes(&me.scopes)),
        ),
    ]);
    fields::format_fields(&lines)
}

/// Details of a user account as fields.
pub fn account_fields(user: &User, view: &View) -> [(&'static str, Option<String>); 5] {
    let text = |text: &str| (!text.is_empty()).then(|| format::sanitize(text));
    let groups: Vec<String> = user.groups.iter().map(u32::to_string).collect();
    let provider = user.identity_provider.as_ref().map(|provider| {
        let confirmed = user.synced_at.as_deref();
        let confirmed = confirmed.map(|at| format!(", synced {}", format::format_time(at, view)));
        format!(
            "{}{}",
            format::sanitize(provider),
            confirmed.unwrap_or_default()
        )
    });
    [
        ("runs as", runs_as(user)),
        ("groups", text(&groups.join(", "))),
        ("home", text(&user.home)),
        ("mail", text(&user.mail)),
        ("provider", provider),
    ]
}

/// The user and group that jobs of a user run as: `1001:1002`.
pub fn runs_as(user: &User) -> Option<String> {
    user.uid
        .zip(user.gid)
        .map(|(uid, gid)| format!("{uid}:{gid}"))
}

/// `goctl passwd`.
///
/// # Errors
/// Returns an error if the current password is wrong, or the new one is rejected.
pub async fn passwd(session: &Session, args: &Passwd) -> Result<(), CliError> {
    let client = session.client()?;
    let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
    let (current, password) = if args.password_stdin {
        let mut lines = std::io::stdin().lock().lines();
        let mut line = || lines.next().transpose().map(Option::unwrap_or_default);
        (line()?, line()?)
    } else {
        let current = session.prompt_secret("Current password: ", "--password-stdin")?;
        let rule = format!("the new password must have at least {PASSWORD_BYTES_MIN} characters");
        session.output.status(&rule);
        (current, session.prompt_new_password()?)
    };
    let body = PasswordRequest {
        password,
        current: Some(current),
        must_change_password: false,
    };
    let path = format!("/users/{}/password", percent_encode(&me.user.name));
    client
        .execute(&Request::new(Method::PUT, path).body(&body)?)
        .await?;
    session.output.status("password changed");
    Ok(())
}
