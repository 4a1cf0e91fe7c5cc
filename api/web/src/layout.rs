//! Turns the [`Page`], [`Error`] or [`Redirect`] of a handler into a response.
//!
//! The same handlers serve browsers with and without JavaScript. What is sent depends on how the
//! request was made: see [`Requester`].

mod navigation;

use api_types::cluster::ClusterInfo;
use axum::extract::Request;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use axum_extra::extract::CookieJar;
use maud::{DOCTYPE, Markup, Render, html};

use crate::error::Error;
use crate::form::Redirect;
use crate::limits::NOTICE_CHARS_MAX;
use crate::page::Page;
use crate::session::{Session, cookie};
use crate::{assets, ui};

/// Name of the cookie with the theme: `light` or `dark`; otherwise that of the system.
pub(crate) const THEME_COOKIE: &str = "__Host-theme";
/// Name of the cookie that carries a notice through a redirect.
const NOTICE_COOKIE: &str = "__Host-notice";

/// The assets of every page.
const ASSETS: [&str; 4] = ["style.css", "htmx.js", "idiomorph.js", "app.js"];
/// Scripts that define global variables, and so cannot be loaded as modules.
const CLASSIC_SCRIPTS: [&str; 3] = ["htmx.js", "idiomorph.js", "uplot.js"];

/// No timeout, because an upload may take hours. A response with an error status is not a page.
const HTMX_CONFIG: &str = r#"{"history":false,"includeIndicatorCSS":false,"defaultTimeout":0,
"defaultSettleDelay":0,"allowEmptySwapAfterOOB":true,"noSwap":[204,304,"4xx","5xx"]}"#;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Requester {
    /// The browser loads a document.
    Browser,
    /// htmx updates the live parts of a page, or another part.
    Update,
    /// htmx sends a form. An error is shown in the form, which keeps its values.
    Form,
}

/// What the layout needs from a request.
struct Frame {
    requester: Requester,
    method: Method,
    uri: Uri,
    session: Option<Session>,
    cookies: CookieJar,
}

/// Middleware of all pages.
pub(crate) async fn render(cookies: CookieJar, request: Request, next: Next) -> Response {
    let requester = if !request.headers().contains_key("hx-request") {
        Requester::Browser
    } else if request.method() == Method::GET {
        Requester::Update
    } else {
        Requester::Form
    };
    let frame = Frame {
        requester,
        method: request.method().clone(),
        uri: request.uri().clone(),
        session: request.extensions().get().cloned(),
        cookies,
    };
    let (mut parts, body) = next.run(request).await.into_parts();
    let mut response = if let Some(page) = parts.extensions.remove() {
        frame.page(&page).await
    } else if let Some(error) = parts.extensions.remove() {
        frame.error(&error).await
    } else if let Some(redirect) = parts.extensions.remove() {
        frame.redirect(redirect).await
    } else {
        return Response::from_parts(parts, body);
    };
    for (name, value) in &parts.headers {
        if name != "content-length" {
            response.headers_mut().append(name, value.clone());
        }
    }
    response
}

/// Shows what is too long for a cookie, with a link in place of the redirect.
fn long_notice(redirect: &Redirect) -> Page {
    let body = html! {
        section #notice .card.stack aria-label="Notice" {
            @if let Some(notice) = &redirect.notice { p .alert.good role="status" { (notice) } }
            @for warning in &redirect.warnings {
                p .alert.warn { span .sentence { (warning) "." } }
            }
            div { a .button.primary href=(redirect.location) { "Continue" } }
        }
    };
    Page::new("Please note", body)
}

impl Frame {
    async fn page(self, page: &Page) -> Response {
        match self.requester {
            Requester::Browser => {
                let document = Html(self.document(page).await.into_string());
                (self.cookies.remove(cookie(NOTICE_COOKIE, "")), document).into_response()
            }
            Requester::Update => Html(self.main(page).into_string()).into_response(),
            Requester::Form => {
                let swap = [("hx-retarget", "main"), ("hx-reswap", "innerHTML show:top")];
                (swap, Html(self.main(page).into_string())).into_response()
            }
        }
    }

    async fn error(self, error: &Error) -> Response {
        // htmx ignores the body of a response with an error status.
        if self.requester != Requester::Browser {
            let failed = [("hx-trigger", "failed")];
            return (failed, Html(error.render().into_string())).into_response();
        }
        let title = error.status().canonical_reason().unwrap_or("Error");
        let page = Page::new(title, html! { (error) p { a href="/" { "Overview" } } });
        (error.status(), self.page(&page).await).into_response()
    }

    async fn redirect(self, redirect: Redirect) -> Response {
        let mut cookies = CookieJar::new();
        if let Some(mut notice) = redirect.notice.clone() {
            for warning in &redirect.warnings {
                notice += &format!(" Note that {warning}.");
            }
            if notice.chars().count() > NOTICE_CHARS_MAX {
                return self.page(&long_notice(&redirect)).await;
            }
            cookies = cookies.add(cookie(NOTICE_COOKIE, notice));
        }
        let (status, name) = match self.requester {
            Requester::Browser => (StatusCode::SEE_OTHER, "location"),
            Requester::Update | Requester::Form => (StatusCode::OK, "hx-redirect"),
        };
        (status, cookies, [(name, redirect.location)]).into_response()
    }

    async fn document(&self, page: &Page) -> Markup {
        let theme = self.cookies.get(THEME_COOKIE).map(|theme| theme.value());
        let cluster = self.session.as_ref().map(|session| &session.me.cluster);
        let connection = match (&self.session, &page.stream) {
            (Some(session), Some(_)) => Some(connection_alert(session).await),
            _ => None,
        };
        // The address of a page that answers a form may accept only POST.
        let return_to = match self.uri.path_and_query() {
            Some(here) if self.method == Method::GET => here.as_str(),
            _ => "/",
        };
        html! {
            (DOCTYPE)
            html lang="en" data-theme=[theme] {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="htmx-config" content=(HTMX_CONFIG);
                    title { (page.title) " · " (cluster.map_or("GO-Docker", String::as_str)) }
                    link rel="icon" href=(assets::url("icon.svg"));
                    @for name in ASSETS.iter().chain(&page.assets) {
                        (load(name))
                    }
                }
                body {
                    a .skip href="#main" { "Skip to content" }
                    (navigation::sidebar(self.session.as_ref(), &self.uri, theme, return_to))
                    main #main tabindex="-1" {
                        @if let Some(alert) = connection { (alert) }
                        @if let Some(notice) = self.cookies.get(NOTICE_COOKIE) {
                            p .alert.good role="status" { (notice.value()) }
                        }
                        (self.main(page))
                    }
                }
            }
        }
    }

    fn main(&self, page: &Page) -> Markup {
        let announcement = self
            .session
            .as_ref()
            .map(|session| &session.me.announcement);
        html! {
            (ui::live("announcement", html! {
                @if let Some(Some(text)) = announcement { p .alert.active { (text) } }
            }))
            header .page-header data-stream=[&page.stream] {
                h1 { (page.title) }
                (ui::live("status", &page.status))
                (ui::live("actions", &page.actions))
            }
            (page.body)
            @if !page.commands.is_empty() {
                section .commands aria-label="The same on the command line" {
                    @for command in &page.commands { (ui::copyable(command)) }
                }
            }
        }
    }
}

fn load(name: &str) -> Markup {
    let url = assets::url(name);
    html! {
        @if name.ends_with(".css") {
            link rel="stylesheet" href=(url);
        } @else if CLASSIC_SCRIPTS.contains(&name) {
            script defer src=(url) {}
        } @else {
            script type="module" src=(url) {}
        }
    }
}

/// What `assets/js/stream.js` shows while the head does not respond.
async fn connection_alert(session: &Session) -> Markup {
    let cluster = session.api.get(&["cluster"]).json::<ClusterInfo>().await;
    let heads = cluster.map(|cluster| cluster.heads).unwrap_or_default();
    html! {
        div #disconnected .alert.warn role="alert" hidden {
            p { "This head does not respond, so the page is not up to date. Reconnecting …" }
            @if heads.len() > 1 {
                p .row {
                    "Or continue on"
                    @for head in &heads { a href=(head.url) data-head { (head.name) } }
                }
            }
        }
    }
}
