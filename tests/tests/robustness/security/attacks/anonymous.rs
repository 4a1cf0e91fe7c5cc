//! Attacks on the REST API without an account.

use std::time::Duration;

use anyhow::Context;
use reqwest::Method;
use serde_json::json;
use tokio::net::TcpStream;

use super::by_user::drain;
use super::{Attacker, http2, repeat};

/// Connections per head, more than a head accepts.
const CONNECTIONS: usize = 4_200;
const PAUSE: Duration = Duration::from_millis(50);
/// Pause before a closed connection is reopened.
const RECONNECT_PAUSE: Duration = Duration::from_secs(10);

/// Sends login requests with endless bodies on all streams of several HTTP/2 connections.
pub(super) async fn unfinished_logins(attacker: Attacker) -> anyhow::Result<()> {
    let client = attacker.anonymous.clone();
    http2::leave_unfinished(attacker, client, "/login").await
}

/// Sends many parallel login requests with unknown user names.
pub(super) async fn unknown_users(attacker: Attacker) -> anyhow::Result<()> {
    repeat(attacker, 70, PAUSE, |attacker, number| async move {
        let body = json!({"user": format!("nobody-{number}"), "password": "not a password"});
        let head = number % attacker.heads();
        let request = attacker.anonymous.request(head, Method::POST, "/login");
        drain(request.json(&body)).await;
        Ok(())
    })
    .await
}

/// Requests unknown paths, and uses unknown tokens.
pub(super) async fn forged_tokens(attacker: Attacker) -> anyhow::Result<()> {
    repeat(attacker, 16, PAUSE, |attacker, number| async move {
        let (head, secret) = (number % attacker.heads(), "s".repeat(43));
        let forged = attacker
            .anonymous
            .with_token(&format!("god_{number:016x}_{secret}"));
        drain(forged.request(head, Method::GET, "/jobs")).await;
        let path = format!("/nothing/{number}");
        drain(attacker.anonymous.request(head, Method::GET, &path)).await;
        Ok(())
    })
    .await
}

/// Opens TCP connections without sending anything.
pub(super) async fn idle_connections(attacker: Attacker) -> anyhow::Result<()> {
    let parallel = CONNECTIONS * attacker.heads();
    repeat(
        attacker,
        parallel,
        RECONNECT_PAUSE,
        |attacker, number| async move {
            let head = &attacker.anonymous.heads()[number % attacker.heads()];
            let address = head
                .url
                .strip_prefix("https://")
                .context("the URL is not https")?;
            if let Ok(connection) = TcpStream::connect(address).await {
                // It becomes readable when the head closes it.
                let _ = connection.readable().await;
            }
            Ok(())
        },
    )
    .await
}
