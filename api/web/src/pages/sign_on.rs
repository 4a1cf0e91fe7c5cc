//! Single sign-on, and the confirmation of `goctl login`.

use api_types::users::login::{LoginCode, LoginResponse};
use api_types::users::sign_on::{ProviderChoice, SignOnFinish, SignOnStart};
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use axum_extra::extract::CookieJar;
use maud::html;
use serde::Deserialize;

use super::login::begin_session;
use crate::api::{Api, path};
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::{self, Session};
use crate::ui::{self, field};

/// Name of the cookie with the state of a sign-on, followed by the path to show afterwards.
const COOKIE: &str = "__Host-sign-on";
/// Bytes of that path. Browsers drop cookies above 4 KiB, and escaping triples it.
const NEXT_BYTES_MAX: usize = 1_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Parameters {
    next: String,
    state: String,
    code: String,
    error: Option<String>,
}

/// The form of [`ask_for_password`].
#[derive(Default, Deserialize)]
#[serde(default)]
struct PasswordForm {
    next: String,
    flow: String,
    password: String,
}

pub(super) fn public_routes() -> Router {
    Router::new()
        .route("/login/sso/{provider}", get(begin))
        .route("/login/sso/{provider}/callback", get(finish))
        .route("/login/sso/{provider}/password", post(bind))
        // Always by a new login, because that of the device expires with it.
        .route(
            "/device",
            get(async || Redirect::to("/login?next=/device/confirm")),
        )
}

pub(super) fn private_routes() -> Router {
    Router::new().route("/device/confirm", get(ask_for_code).post(confirm))
}

async fn begin(
    Extension(api): Extension<Api>,
    Path(provider): Path<String>,
    Query(query): Query<Parameters>,
    cookies: CookieJar,
) -> Result<(CookieJar, Redirect)> {
    let SignOnStart { url, flow } = api
        .post(&["login:begin"])
        .body(&ProviderChoice { provider })
        .json()
        .await?;
    let next = Some(query.next)
        .filter(|next| next.len() <= NEXT_BYTES_MAX)
        .unwrap_or_default();
    Ok((
        cookies.add(session::cookie(COOKIE, format!("{flow}.{next}"))),
        Redirect::external(url),
    ))
}

async fn finish(
    Extension(api): Extension<Api>,
    previous: Option<Extension<Session>>,
    Path(provider): Path<String>,
    Query(query): Query<Parameters>,
    cookies: CookieJar,
) -> Result<Response> {
    if let Some(error) = query.error {
        // Anybody can write this address, so only the code of the error is shown.
        let code = String::from_iter(
            error
                .chars()
                .take_while(|c| c.is_ascii_lowercase() || *c == '_'),
        );
        let detail = format!("the provider has refused the login: {code:.40}");
        return Err(Error::bad_request(detail).hint("log in again, or ask an administrator"));
    }
    let (flow, next) = cookies
        .get(COOKIE)
        .and_then(|cookie| cookie.value().split_once('.'))
        .unwrap_or_default();
    let next = next.to_owned();
    let request = SignOnFinish {
        provider,
        flow: flow.into(),
        state: query.state,
        code: query.code,
        password: None,
    };
    match log_in(&api, previous.as_deref(), cookies, &request).await {
        Ok(cookies) => Ok((cookies, Redirect::to(next)).into_response()),
        Err(error) => Ok(ask_for_password(error, &request.provider, &next)?.into_response()),
    }
}

/// The page for an error that the password of the account resolves. Returns other errors.
fn ask_for_password(error: Error, provider: &str, next: &str) -> Result<Page> {
    let Some(flow) = &error.0.flow else {
        return Err(error);
    };
    let fields = html! {
        (field::hidden("next", next))
        (field::hidden("flow", flow))
        (field::password("Password", "password", "current-password").required()
            .hint("The password of your account in the site's directory."))
    };
    let action = path(&["login", "sso", provider, "password"]);
    let body = html! { div .card.login { (error) (ui::form(&action, "Log in", fields)) } };
    Ok(Page::new("Confirm your account", body))
}

async fn bind(
    Extension(api): Extension<Api>,
    previous: Option<Extension<Session>>,
    Path(provider): Path<String>,
    cookies: CookieJar,
    Form(form): Form<PasswordForm>,
) -> Result<(CookieJar, Redirect)> {
    let request = SignOnFinish {
        provider,
        flow: form.flow,
        password: Some(form.password),
        ..SignOnFinish::default()
    };
    let cookies = log_in(&api, previous.as_deref(), cookies, &request).await?;
    Ok((cookies, Redirect::to(form.next)))
}

async fn log_in(
    api: &Api,
    previous: Option<&Session>,
    cookies: CookieJar,
    request: &SignOnFinish,
) -> Result<CookieJar> {
    let login: LoginResponse = api.post(&["login:finish"]).body(request).json().await?;
    let cookies = cookies.remove(session::cookie(COOKIE, ""));
    Ok(begin_session(cookies, previous, &login.user, login.token).await)
}

/// No link can fill in the code: it may come from somebody else.
async fn ask_for_code(session: Session) -> Page {
    let fields = html! {
        p {
            "Enter the code only if you have just run " code { "goctl login" } " yourself. "
            "Whoever has run it can then act as " strong { (session.name()) } "."
        }
        (field::text("Code", "code").placeholder("XXXX-XXXX-XXXX-XXXX").required())
    };
    let body = html! { div .card.login { (ui::form("/device/confirm", "Confirm", fields)) } };
    Page::new("Log in with goctl", body)
}

async fn confirm(session: Session, Form(code): Form<LoginCode>) -> Result<Redirect> {
    session
        .api
        .post(&["login-codes:confirm"])
        .body(&code)
        .send()
        .await?;
    Ok(Redirect::to("/").notice("Confirmed. Return to your terminal."))
}
