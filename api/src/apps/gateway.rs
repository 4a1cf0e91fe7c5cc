//! Serves the host names of apps. Neither the API nor the web UI is reachable there.
//!
//! The cookie of an app is the encrypted ID of a token. So it is valid at every head, for one app,
//! and only as long as that token.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api_types::sessions::SessionRequest;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use model::JobRef;
use model::users::TokenId;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proxy::Upstream;
use tokio::sync::Notify;

use super::access::ticket_purpose;
use super::cookies::{self, access_cookie};
use crate::admission::connections::Connection;
use crate::credentials::TOKEN_PREFIX;
use crate::front_end::auth::token_of;
use crate::front_end::error::ApiError;
use crate::peer;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// A connection to an app is closed after one to two times this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

type Reply = Response<proxy::Body>;
/// By job and token, because a session ends with the token that has opened it.
type Upstreams = HashMap<String, Arc<Upstream>>;

/// The connections of this head to apps.
pub(crate) struct Gateway {
    service: Service,
    upstreams: Mutex<Upstreams>,
    /// Notified of each request, so that a head without apps needs no timer.
    used: Notify,
}

/// The app that a request is for.
struct Target {
    id: JobRef,
    origin: String,
}

/// Middleware in front of all routes.
pub(crate) async fn dispatch(
    State(gateway): State<Arc<Gateway>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(target) = gateway.target(&request) else {
        return next.run(request).await;
    };
    let reply = Box::pin(gateway.respond(&target, request))
        .await
        .unwrap_or_else(|error| {
            let text = format!("error: {}\n  hint: {}", error.detail, error.hint);
            proxy::message(ApiError::from(error).status(), &text)
        });
    reply.into_response()
}

impl Gateway {
    pub(crate) fn new(service: Service) -> Arc<Gateway> {
        Arc::new(Gateway {
            service,
            upstreams: Mutex::default(),
            used: Notify::new(),
        })
    }

    /// Never returns.
    pub(crate) async fn close_idle_connections(&self) {
        loop {
            if self.upstreams().is_empty() {
                self.used.notified().await;
            }
            tokio::time::sleep(IDLE_TIMEOUT).await;
            self.upstreams().retain(|_, upstream| {
                !upstream.close_idle(IDLE_TIMEOUT) || Arc::strong_count(upstream) > 1
            });
        }
    }

    fn target(&self, request: &Request) -> Option<Target> {
        let host = proxy::authority(request)?
            .split(':')
            .next()?
            .trim_end_matches('.')
            .to_ascii_lowercase();
        let state = self.service.state();
        let id = state.policy().web.app_at(&host)?;
        Some(Target {
            id,
            origin: state.policy().web.app_origin(id)?,
        })
    }

    async fn respond(&self, target: &Target, mut request: Request) -> Result<Reply, Error> {
        if proxy::is_foreign(&request, &target.origin) {
            return Ok(proxy::refusal());
        }
        // The paths of an app name the files of its user, so they are not audited.
        let info = RequestInfo {
            text: format!("APP {}", target.id),
            ..peer::request_info(request.method(), request.uri(), request.extensions())
        };
        let uri = request.uri().clone();
        if uri.path() == proxy::ENTER_PATH {
            return self
                .enter(target, uri.query().unwrap_or_default(), info)
                .await;
        }
        // Programs send a token of the cluster, and no other app can add to their cookies. Other
        // credentials are meant for the app.
        if let Ok(token) = token_of(request.headers())
            && token.starts_with(TOKEN_PREFIX)
        {
            request.headers_mut().remove(header::AUTHORIZATION);
            let caller = self.service.authenticate(&token, info).await?;
            return self.forward(target, &caller, request).await;
        }
        match self.authenticate(target.id, request.headers(), info).await {
            Err(error) if error.code == Code::Unauthenticated && proxy::is_navigation(&request) => {
                let path = uri.path_and_query().map_or("/", |path| path.as_str());
                let url = self
                    .service
                    .state()
                    .policy()
                    .web
                    .url
                    .clone()
                    .unwrap_or_default();
                let path = utf8_percent_encode(path, NON_ALPHANUMERIC);
                Ok(proxy::redirect(
                    &format!("{url}/jobs/{}/app?path={path}", target.id),
                    None,
                ))
            }
            caller => {
                if self.service.state().policy().web.isolate_app_cookies {
                    cookies::remove_foreign(request.headers_mut());
                }
                let mut reply = self.forward(target, &caller?, request).await?;
                cookies::add_companions(reply.headers_mut(), uri.path());
                Ok(reply)
            }
        }
    }

    /// Exchanges a ticket for the cookie. The query is the code, followed by the path to open.
    async fn enter(&self, target: &Target, query: &str, info: RequestInfo) -> Result<Reply, Error> {
        let (code, path) = query.split_once('/').unwrap_or((query, ""));
        let location = format!("{}/{path}", target.origin);
        let Some(caller) = self
            .service
            .redeem_code(&ticket_purpose(target.id), code, info)
            .await?
        else {
            // The browser has a cookie already, or is sent to the login from there.
            return Ok(proxy::redirect(&location, None));
        };
        let value = self
            .service
            .seal(&cookie_purpose(target.id), caller.token_id())?;
        Ok(proxy::redirect(
            &location,
            Some(&format!("{}={value}; Secure", access_cookie())),
        ))
    }

    /// Authenticates a browser by its cookie.
    async fn authenticate(
        &self,
        id: JobRef,
        headers: &HeaderMap,
        info: RequestInfo,
    ) -> Result<Caller, Error> {
        let state = self.service.state();
        let token = proxy::cookies(headers, &access_cookie())
            .next()
            .and_then(|value| self.service.unseal(&cookie_purpose(id), value))
            .and_then(|token| state.token(&TokenId(token)));
        let token = token.ok_or_else(|| {
            Error::unauthenticated("you are not logged in to this app")
                .with_hint("load the page again, or open it with `goctl app JOB`")
        })?;
        self.service.token_caller(&state, token, info).await
    }

    async fn forward(
        &self,
        target: &Target,
        caller: &Caller,
        request: Request,
    ) -> Result<Reply, Error> {
        if let Some(connection) = request.extensions().get::<Connection>() {
            connection.set_user(|pool| caller.permit(pool))?;
        }
        let permit = caller.permit(&self.service.admission.app_requests)?;
        let id = target.id;
        let port = caller.web_port(id).await.inspect_err(|error| {
            if matches!(error.code, Code::Forbidden | Code::NotFound) {
                caller.record_denied(error.detail.clone());
            }
        })?;
        let upstream = self
            .upstreams()
            .entry(format!("{id} {}", caller.token_id()))
            .or_default()
            .clone();
        self.used.notify_one();
        let connect = Box::pin(async {
            let session = caller
                .open_session(id, None, SessionRequest::Forward { port })
                .await?;
            Ok::<_, Error>(session.into_byte_stream())
        });
        upstream
            .forward(request, &target.origin, port, connect)
            .await
            .map(|reply| reply.map(|body| proxy::with_guard(body, permit)))
            .or_else(|error| {
                let cause = match error {
                    proxy::Error::Connect(error) if error.code != Code::Conflict => {
                        return Err(error);
                    }
                    proxy::Error::Connect(error) => error.detail.clone(),
                    proxy::Error::App(error) => error.to_string(),
                };
                let text = format!(
                    "error: the app does not respond: {cause}\n  hint: see `goctl show {id}`"
                );
                Ok(proxy::message(StatusCode::BAD_GATEWAY, &text))
            })
    }

    fn upstreams(&self) -> MutexGuard<'_, Upstreams> {
        self.upstreams
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn cookie_purpose(id: JobRef) -> String {
    format!("cookie of the app in job {id}")
}
