//! The session cookie, whose value is a bearer token of the API.

use std::sync::Arc;

use api_types::problem::code;
use api_types::users::Role;
use api_types::users::login::WhoAmI;
use axum::Extension;
use axum::extract::{FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use axum_extra::extract::CookieJar;
use axum_extra::extract::cookie::{Cookie, SameSite};
use jiff::tz::TimeZone;

use crate::api::Api;
use crate::error::{Error, Result};

/// Name of the session cookie. With this prefix, browsers let no other host set it.
pub(crate) const COOKIE: &str = "__Host-session";
/// Name of the cookie in which `assets/js/app.js` reports the browser's time zone.
const ZONE_COOKIE: &str = "zone";

/// A cookie that scripts cannot read, and that other sites cannot send with a form.
pub(crate) fn cookie(name: &'static str, value: impl Into<String>) -> Cookie<'static> {
    let cookie = Cookie::build((name, value.into())).path("/");
    let cookie = cookie.secure(true).http_only(true);
    cookie.same_site(SameSite::Lax).build()
}

/// The user who is logged in.
#[derive(Clone)]
pub(crate) struct Session {
    /// Sends requests as this user.
    pub(crate) api: Api,
    pub(crate) me: Arc<WhoAmI>,
    /// The time zone of the browser; UTC without JavaScript.
    pub(crate) zone: TimeZone,
}

impl Session {
    pub(crate) fn name(&self) -> &str {
        &self.me.user.name
    }

    /// Whether the user has at least this role. It decides what pages offer; the API decides what
    /// is allowed.
    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.me.user.role as u8 >= role as u8
    }

    /// For pages that are of no use without a role, although the API would show their content.
    pub(crate) fn require(&self, role: Role) -> Result<()> {
        if self.has_role(role) {
            return Ok(());
        }
        let detail = "this page is for administrators";
        Err(Error::new(StatusCode::FORBIDDEN, code::FORBIDDEN, detail))
    }
}

impl<S: Sync> FromRequestParts<S> for Session {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Session> {
        let session = parts.extensions.get::<Session>().cloned();
        session.ok_or_else(|| Error::internal("the route is not among the private ones"))
    }
}

/// Middleware that adds the [`Session`] to a request with a valid cookie. If the cookie cannot be
/// checked, it adds the [`Error`].
pub(crate) async fn identify(
    Extension(api): Extension<Api>,
    cookies: CookieJar,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(token) = cookies.get(COOKIE) {
        let api = api.with_token(token.value());
        match api.get(&["whoami"]).json().await {
            Ok(me) => {
                let zone = cookies.get(ZONE_COOKIE);
                let zone = zone.and_then(|zone| TimeZone::get(zone.value()).ok());
                let zone = zone.unwrap_or(TimeZone::UTC);
                let me = Arc::new(me);
                request.extensions_mut().insert(Session { api, me, zone });
            }
            Err(error) if error.is(code::UNAUTHENTICATED) => {}
            Err(error) => drop(request.extensions_mut().insert(error)),
        }
    }
    next.run(request).await
}
