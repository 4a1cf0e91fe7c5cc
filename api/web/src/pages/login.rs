//! Login, logout, and the choice of the theme.

use api_types::problem::code;
use api_types::users::login::{LoginCode, LoginRequest, LoginResponse};
use api_types::users::sign_on::LoginMethods;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use axum_extra::extract::CookieJar;
use axum_extra::extract::cookie::Cookie;
use maud::html;
use serde::Deserialize;

use crate::api::{Api, path, with_query};
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::layout::THEME_COOKIE;
use crate::page::Page;
use crate::session::{self, Session};
use crate::ui::{self, field};

/// Name of the cookie with the proof that this browser has logged in before. With it, failed logins
/// of others do not lock the user out.
const DEVICE_COOKIE: &str = "__Host-device";
/// Name of the cookie with the IDs of the tokens that later logins in this browser have replaced.
const EARLIER_COOKIE: &str = "__Host-earlier";
const EARLIER_TOKENS_MAX: usize = 20;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/login", get(show).post(log_in))
        .route("/login/code", get(show_code).post(log_in_with_code))
        .route("/logout", post(log_out))
        .route("/theme", post(set_theme))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoginForm {
    /// The page to show afterwards.
    next: String,
    user: String,
    password: String,
    new_password: Option<String>,
    repeated: Option<String>,
}

async fn show(Extension(api): Extension<Api>, Query(form): Query<LoginForm>) -> Result<Page> {
    Ok(page(
        &form,
        false,
        &api.get(&["login-methods"]).json().await?,
    ))
}

fn page(form: &LoginForm, asks_for_new_password: bool, methods: &LoginMethods) -> Page {
    let fields = html! {
        (field::hidden("next", &form.next))
        (field::text("User", "user").value(&form.user).autocomplete("username").required())
        (field::password("Password", "password", "current-password").required())
        @if asks_for_new_password {
            (field::password("New password", "new_password", "new-password").required())
            (field::password("Repeat the new password", "repeated", "new-password").required())
        }
    };
    let body = html! {
        div .card.login {
            @if asks_for_new_password {
                p .alert.warn role="alert" { "Your password works only once. Choose a new one." }
            }
            @for provider in &methods.providers {
                // The cookie of the sign-on must be set on the host to which it returns.
                @let origin = methods.url.as_deref().unwrap_or_default();
                @let start = path(&["login", "sso", &provider.name]);
                a .button.primary href={ (origin) (with_query(&start, &[("next", &form.next)])) } {
                    "Log in with " (provider.label)
                }
            }
            @let form = ui::form("/login", "Log in", fields);
            @if methods.deny_passwords {
                details { summary { "Local administrator" } (form) }
            } @else {
                (form)
            }
        }
        p .muted {
            "Use your account on this cluster. If you are logged in on the command line, "
            code { "goctl open" } " opens these pages without a password."
        }
    };
    Page::new("Log in", body)
}

async fn log_in(
    Extension(api): Extension<Api>,
    session: Option<Extension<Session>>,
    cookies: CookieJar,
    Form(form): Form<LoginForm>,
) -> Result<Response> {
    if form.new_password != form.repeated {
        return Err(Error::invalid("new password", "the two entries differ"));
    }
    let request = LoginRequest {
        user: form.user.trim().to_owned(),
        password: form.password.clone(),
        device: cookies.get(DEVICE_COOKIE).map(|proof| proof.value().into()),
        new_password: form.new_password.clone(),
    };
    let login = match api.post(&["login"]).body(&request).json().await {
        Err(error) if error.is(code::PASSWORD_CHANGE_REQUIRED) => {
            return Ok(page(&form, true, &LoginMethods::default()).into_response());
        }
        login => login?,
    };
    let LoginResponse {
        token,
        device,
        user,
        ..
    } = login;
    let cookies = cookies.add(permanent(DEVICE_COOKIE, device));
    let cookies = begin_session(cookies, session.as_deref(), &user, token).await;
    Ok((cookies, Redirect::to(form.next)).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CodeForm {
    next: String,
    code: String,
}

/// The link of `goctl open`. Following a link must not log in: it may come from another user.
async fn show_code(Query(form): Query<CodeForm>) -> Page {
    let fields = html! {
        p { "Continue only if you have just run " code { "goctl open" } " yourself." }
        (field::hidden("next", &form.next))
        (field::hidden("code", &form.code))
    };
    let body = html! { div .card.login { (ui::form("/login/code", "Continue", fields)) } };
    Page::new("Log in", body)
}

async fn log_in_with_code(
    Extension(api): Extension<Api>,
    session: Option<Extension<Session>>,
    cookies: CookieJar,
    Form(CodeForm { next, code }): Form<CodeForm>,
) -> Result<(CookieJar, Redirect)> {
    let call = api.post(&["login:code"]).body(&LoginCode { code });
    let LoginResponse { token, user, .. } = call.json().await?;
    if let Some(session) = session.as_ref().filter(|session| session.name() != user) {
        api.with_token(&token).post(&["logout"]).send().await?;
        let detail = format!("this link is for {user}, but you are {}", session.name());
        return Err(Error::bad_request(detail).hint("log out, then run `goctl open` again"));
    }
    let redirect = Redirect::to(next).notice(format!("You are logged in as {user}."));
    Ok((
        begin_session(cookies, session.as_deref(), &user, token).await,
        redirect,
    ))
}

/// Replaces the session of a browser. Apps that the same user has opened keep working until the
/// logout.
pub(super) async fn begin_session(
    mut cookies: CookieJar,
    previous: Option<&Session>,
    user: &str,
    token: String,
) -> CookieJar {
    if let Some(previous) = previous {
        let mut earlier = earlier_tokens(&cookies);
        earlier.push(previous.me.token.clone());
        if previous.name() != user || earlier.len() >= EARLIER_TOKENS_MAX {
            revoke(previous, &std::mem::take(&mut earlier)).await;
        }
        cookies = cookies.add(permanent(EARLIER_COOKIE, earlier.join(".")));
    }
    cookies.add(permanent(session::COOKIE, token))
}

fn earlier_tokens(cookies: &CookieJar) -> Vec<String> {
    let ids = cookies.get(EARLIER_COOKIE).map_or("", Cookie::value);
    ids.split_terminator('.')
        .take(EARLIER_TOKENS_MAX)
        .map(String::from)
        .collect()
}

async fn revoke(session: &Session, tokens: &[String]) {
    for id in tokens {
        // It may have expired.
        let _ = session.api.delete(&["tokens", id]).send().await;
    }
}

/// A cookie that outlasts the browser's process. A session still ends when its token expires.
fn permanent(name: &'static str, value: String) -> Cookie<'static> {
    let mut cookie = session::cookie(name, value);
    cookie.make_permanent();
    cookie
}

async fn log_out(
    session: Option<Extension<Session>>,
    cookies: CookieJar,
) -> (CookieJar, Result<Redirect>) {
    if let Some(session) = &session {
        revoke(session, &earlier_tokens(&cookies)).await;
    }
    let cookies = cookies.remove(session::cookie(EARLIER_COOKIE, ""));
    // The browser forgets the token even if it cannot be revoked now.
    let cookies = cookies.remove(session::cookie(session::COOKIE, ""));
    let revoked = match session {
        Some(session) => session.api.post(&["logout"]).send().await.map(drop),
        None => Ok(()),
    };
    let redirect = Redirect::to("/login").notice("You have logged out.");
    (cookies, revoked.map(|()| redirect))
}

#[derive(Deserialize)]
struct ThemeForm {
    theme: String,
    #[serde(default)]
    next: String,
}

async fn set_theme(cookies: CookieJar, Form(form): Form<ThemeForm>) -> (CookieJar, Redirect) {
    let cookies = match form.theme.as_str() {
        "light" | "dark" => cookies.add(permanent(THEME_COOKIE, form.theme)),
        _ => cookies.remove(session::cookie(THEME_COOKIE, "")),
    };
    (cookies, Redirect::to(form.next))
}
