//! Downloads: `goctl`, the cluster's certificate, and the licenses of third-party browser files.

mod clients;

use std::path::{Path, PathBuf};

use api_types::cluster::ClusterInfo;
use api_types::users::sign_on::LoginMethods;
use axum::body::Body;
use axum::extract;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use maud::{Markup, html};
use tokio_util::io::ReaderStream;

use self::clients::{Clients, System};
use crate::api::Api;
use crate::assets::LICENSES;
use crate::budget::Permit;
use crate::error::{Error, Result};
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Bytes of a file that are read at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// Where the package `godocker-downloads` has its files, seen from the directory of `goagent`.
const CLIENTS_DIR: &str = "../share/godocker-downloads";

pub(super) fn public_routes() -> Router {
    Router::new()
        .route("/download", get(show))
        .route("/download/ca.crt", get(certificate))
}

pub(super) fn private_routes() -> Router {
    Router::new()
        .route("/download/goctl", get(goctl))
        .route("/download/clients/{name}", get(client))
}

/// The head offers the `goctl` that is installed beside `goagent`.
fn goctl_path() -> Option<PathBuf> {
    let path = std::env::current_exe().ok()?.with_file_name("goctl");
    path.is_file().then_some(path)
}

fn clients_dir() -> Result<PathBuf> {
    let program = std::env::current_exe().map_err(Error::internal)?;
    Ok(program.with_file_name(CLIENTS_DIR))
}

async fn show(
    Extension(api): Extension<Api>,
    session: Option<Extension<Session>>,
    headers: HeaderMap,
) -> Result<Page> {
    let cluster: ClusterInfo = api.get(&["cluster"]).json().await?;
    let methods: LoginMethods = api.get(&["login-methods"]).json().await?;
    let head = cluster.heads.first().map_or("URL", |head| &head.url);
    let mut login = match &methods.url {
        Some(url) => vec!["login", url],
        None => vec!["login", head, "--ca-sha256", &cluster.ca_sha256],
    };
    if methods.providers.is_empty()
        && let Some(session) = &session
    {
        login.extend(["--user", session.name()]);
    }
    let clients = Clients::read(&clients_dir()?).await;
    let user_agent = headers
        .get(USER_AGENT)
        .and_then(|value| value.to_str().ok());
    let own = user_agent.and_then(System::of_browser);
    let goctl = html! {
        (offers(&clients, own, &cluster.version))
        p { "Then log in:" }
        (ui::copyable(&ui::command_line(login)))
        @if let Some(name) = clients.pure_wheel() {
            p { "The " (link(name, "Python package without goctl")) " is for any system." }
        }
    };
    let certificate = html! {
        p {
            "Programs need " a href="/download/ca.crt" { "the cluster's certificate" }
            " to verify the heads. Compare its SHA-256 with the one that your administrator has "
            "published: " code { (cluster.ca_sha256) }
        }
    };
    let api = html! {
        p {
            a href="/docs/reference/rest-api.md" { "Reference" } " · "
            a href="/api/v1/openapi.json" { "OpenAPI document" }
        }
    };
    let licenses = html! {
        @for (package, text) in LICENSES { details { summary { (package) } pre { (text) } } }
        @if let Some(name) = clients.licenses() { p { (link(name, "Those of goctl")) } }
    };
    let body = html! {
        (ui::card("Command line", goctl))
        (ui::card("Certificate", certificate))
        (ui::card("REST API", api))
        (ui::card("Third-party software in these pages", licenses))
    };
    Ok(Page::new("Get goctl", body).command(["version"]))
}

/// The programs that this head has, with that for the system of the browser first.
fn offers(clients: &Clients, own: Option<System>, version: &str) -> Markup {
    let first = own.and_then(|system| offer(clients, system));
    let others = System::ALL
        .into_iter()
        .filter(|system| Some(*system) != own);
    let other_version = clients.version().filter(|own| *own != version);
    // The program of the package is better, because it also runs on older systems.
    let is_own_replaced = clients.program(System::Linux).is_some()
        && other_version.is_none()
        && std::env::consts::ARCH == "x86_64";
    let offers_own_program = goctl_path().is_some() && !is_own_replaced;
    html! {
        @if let Some(other) = other_version {
            p .alert.warn {
                "The package godocker-downloads has the version " (other) ", but the cluster has "
                (version) ". An administrator should update it."
            }
        }
        @if let Some(first) = first {
            (first)
        } @else if let Some(system @ (System::Windows | System::Mac)) = own {
            p .alert.warn {
                "This head has no goctl for " (system.title())
                ". An administrator can install the package godocker-downloads."
            }
        }
        @for system in others {
            @if let Some(offer) = offer(clients, system) {
                details { summary { (system.title()) } (offer) }
            }
        }
        @if offers_own_program {
            p { a .button.primary href="/download/goctl" {
                "goctl " (version) " for Linux, " (std::env::consts::ARCH)
            } }
            p { "Install it:" }
            (ui::copyable(System::Linux.install_program()))
        } @else if clients.program(System::Linux).is_none() {
            p { "goctl for Linux is not installed on this head. Ask an administrator for it." }
        }
    }
}

fn offer(clients: &Clients, system: System) -> Option<Markup> {
    let program = clients.program(system)?;
    Some(html! {
        p { a .button.primary href=(url_of(program)) { "goctl for " (system.title()) } }
        p { "Install it in " (system.terminal()) ":" }
        (ui::copyable(system.install_program()))
        @if let Some(hint) = system.path_hint() { p { (hint) } }
        @if let Some(wheel) = clients.wheel(system) {
            p {
                "In an environment of Python 3.11 or later, you can instead install "
                (link(wheel, "goctl together with the Python package")) ":"
            }
            (ui::copyable(&system.install_wheel(wheel)))
        }
    })
}

fn link(name: &str, text: &str) -> Markup {
    html! { a href=(url_of(name)) { (text) } }
}

fn url_of(name: &str) -> String {
    format!("/download/clients/{name}")
}

async fn certificate(Extension(api): Extension<Api>) -> Result<impl IntoResponse> {
    let cluster: ClusterInfo = api.get(&["cluster"]).json().await?;
    let headers = [
        (CONTENT_TYPE, "application/x-pem-file"),
        (CONTENT_DISPOSITION, "attachment; filename=ca.crt"),
    ];
    Ok((headers, cluster.ca_pem))
}

async fn goctl(Extension(permit): Extension<Permit>) -> Result<Response> {
    let path = goctl_path().ok_or_else(|| Error::not_found("this head has no goctl"))?;
    attachment(&path, "goctl", permit).await
}

async fn client(
    Extension(permit): Extension<Permit>,
    extract::Path(name): extract::Path<String>,
) -> Result<Response> {
    let dir = clients_dir()?;
    let clients = Clients::read(&dir).await;
    let saved_name = clients.saved_name(&name);
    let saved_name = saved_name.ok_or_else(|| Error::not_found("this head has no such file"))?;
    attachment(&dir.join(&name), saved_name, permit).await
}

async fn attachment(path: &Path, name: &str, permit: Permit) -> Result<Response> {
    let file = tokio::fs::File::open(path).await.map_err(Error::internal)?;
    let length = file.metadata().await.map_err(Error::internal)?.len();
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename={name}")),
        (CONTENT_LENGTH, length.to_string()),
    ];
    let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES);
    Ok((headers, permit.attach(Body::from_stream(chunks))).into_response())
}
