//! Downloads: `goctl`, the cluster's certificate, and the licenses of third-party browser files.

use std::path::PathBuf;

use api_types::cluster::ClusterInfo;
use api_types::users::sign_on::LoginMethods;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Extension, Router};
use maud::html;
use tokio_util::io::ReaderStream;

use crate::api::Api;
use crate::assets::LICENSES;
use crate::budget::Permit;
use crate::error::{Error, Result};
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Bytes of `goctl` that are read at a time.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) fn public_routes() -> Router {
    Router::new()
        .route("/download", get(show))
        .route("/download/ca.crt", get(certificate))
}

pub(super) fn private_routes() -> Router {
    Router::new().route("/download/goctl", get(goctl))
}

/// The head offers the `goctl` that is installed beside `goagent`.
fn goctl_path() -> Option<PathBuf> {
    let path = std::env::current_exe().ok()?.with_file_name("goctl");
    path.is_file().then_some(path)
}

async fn show(Extension(api): Extension<Api>, session: Option<Extension<Session>>) -> Result<Page> {
    let cluster: ClusterInfo = api.get(&["cluster"]).json().await?;
    let methods: LoginMethods = api.get(&["login-methods"]).json().await?;
    let head = cluster.heads.first().map_or("URL", |head| &head.url);
    let mut login = match &methods.url {
        Some(url) => vec!["login", url],
        None => vec!["login", head, "--ca-sha256", &cluster.ca_sha256],
    };
    if let Some(session) = session.as_ref().filter(|_| methods.providers.is_empty()) {
        login.extend(["--user", session.name()]);
    }
    let goctl = html! {
        @if goctl_path().is_some() {
            p { a .button.primary href="/download/goctl" {
                "goctl " (cluster.version) " for Linux, " (std::env::consts::ARCH)
            } }
            p { "Install it, and log in:" }
            (ui::copyable("install -D ~/Downloads/goctl ~/.local/bin/goctl"))
        } @else {
            p { "goctl is not installed on this head. Ask an administrator for it, then log in:" }
        }
        (ui::copyable(&ui::command_line(login)))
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
    };
    let body = html! {
        (ui::card("Command line", goctl))
        (ui::card("Certificate", certificate))
        (ui::card("REST API", api))
        (ui::card("Third-party software in these pages", licenses))
    };
    Ok(Page::new("Get goctl", body).command(["version"]))
}

async fn certificate(Extension(api): Extension<Api>) -> Result<impl IntoResponse> {
    let cluster: ClusterInfo = api.get(&["cluster"]).json().await?;
    let headers = [
        (CONTENT_TYPE, "application/x-pem-file"),
        (CONTENT_DISPOSITION, "attachment; filename=ca.crt"),
    ];
    Ok((headers, cluster.ca_pem))
}

async fn goctl(Extension(permit): Extension<Permit>) -> Result<impl IntoResponse> {
    let path = goctl_path().ok_or_else(|| Error::not_found("this head has no goctl"))?;
    let file = tokio::fs::File::open(path).await.map_err(Error::internal)?;
    let length = file.metadata().await.map_err(Error::internal)?.len();
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, "attachment; filename=goctl".to_owned()),
        (CONTENT_LENGTH, length.to_string()),
    ];
    let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES);
    Ok((headers, permit.attach(Body::from_stream(chunks))))
}
