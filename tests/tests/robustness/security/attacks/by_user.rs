//! Attacks by a user without special roles.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use reqwest::{Body, Method};
use serde_json::{Value, json};
use tests::client::Client;

use super::{Attacker, http2, repeat};
use crate::security::users::PASSWORD;
use crate::security::{HOSTILE_USER, SMALL_PROJECT};

/// Largest batch request.
const BATCH_BYTES: usize = 16 << 20;
/// Largest other request.
const BODY_BYTES: usize = 4 << 20;
const BATCH_JOBS: usize = 10_000;
const BATCHES: usize = 5;
const FOLLOWERS: usize = 300;
const PAUSE: Duration = Duration::from_millis(50);
const SECOND: Duration = Duration::from_secs(1);

/// Sends requests with endless bodies on all streams of several HTTP/2 connections.
pub(super) async fn unfinished_bodies(attacker: Attacker) -> anyhow::Result<()> {
    let client = attacker.user.clone();
    http2::leave_unfinished(attacker, client, "/jobs").await
}

/// Resets requests as soon as they are sent (rapid reset).
pub(super) async fn reset_streams(attacker: Attacker) -> anyhow::Result<()> {
    http2::reset(attacker, "/jobs").await
}

/// Sends large batches without the last byte.
pub(super) async fn withheld_last_bytes(attacker: Attacker) -> anyhow::Result<()> {
    let parallel = 4 * attacker.heads();
    repeat(attacker, parallel, SECOND, |attacker, number| async move {
        let blank = Bytes::from(vec![b' '; 64 << 10]);
        let full_chunks = BATCH_BYTES / blank.len() - 1;
        let last = blank.slice(1..);
        let chunks = stream::iter(std::iter::repeat_n(blank, full_chunks).chain([last]));
        let body = Body::wrap_stream(never_ending(chunks));
        let request = request(&attacker, number, Method::POST, "/jobs:batch");
        let request = request.header("content-length", BATCH_BYTES);
        let _ = request.body(body).send().await;
        Ok(())
    })
    .await
}

/// Starts uploads that never finish after one byte.
pub(super) async fn slow_uploads(attacker: Attacker) -> anyhow::Result<()> {
    let job = attacker.own_job;
    repeat(attacker, 250, SECOND, move |attacker, number| async move {
        let body = stream::iter([Bytes::from_static(b"x")]);
        let path = format!("/jobs/{job}/files/content?path=file-{number}");
        let request = request(&attacker, number, Method::PUT, &path);
        let body = Body::wrap_stream(never_ending(body));
        let _ = request.body(body).send().await;
        Ok(())
    })
    .await
}

fn never_ending(
    chunks: impl stream::Stream<Item = Bytes> + Send + 'static,
) -> impl stream::Stream<Item = Result<Bytes, Infallible>> + Send + 'static {
    chunks.chain(stream::pending()).map(Ok)
}

/// Follows one log with more clients than a head or a node should serve for one user.
pub(super) async fn log_followers(attacker: Attacker) -> anyhow::Result<()> {
    let job = attacker.own_job;
    let path = format!("/jobs/{job}/logs?follow=true");
    repeat(attacker, FOLLOWERS, SECOND, move |attacker, number| {
        let request = request(&attacker, number, Method::GET, &path);
        async move {
            if let Ok(mut response) = request.send().await {
                while let Ok(Some(_)) = response.chunk().await {}
            }
            Ok(())
        }
    })
    .await
}

/// Opens event streams from the first event on, and does not read them.
pub(super) async fn unread_event_streams(attacker: Attacker) -> anyhow::Result<()> {
    repeat(attacker, 250, SECOND, |attacker, number| async move {
        let request = request(&attacker, number, Method::GET, "/events?after=0");
        let held = request.send().await;
        if held.is_ok_and(|response| response.status().is_success()) {
            std::future::pending::<()>().await;
        }
        Ok(())
    })
    .await
}

/// Sends queries that make a head scan all its records.
pub(super) async fn expensive_reports(attacker: Attacker) -> anyhow::Result<()> {
    const PATHS: [&str; 5] = [
        "/usage?since=1970-01-01T00:00:00Z&by=day",
        "/usage?since=1970-01-01T00:00:00Z&by=image",
        "/jobs?include_finished=true&name=no-job-has-this-name&limit=1000",
        "/jobs?include_finished=true&tag=no-job-has-this-tag&since=1970-01-01T00:00:00Z&limit=1000",
        "/jobs?limit=1000",
    ];
    repeat(attacker, 8, PAUSE, |attacker, number| async move {
        let request = request(&attacker, number, Method::GET, PATHS[number % PATHS.len()]);
        drain(request).await;
        Ok(())
    })
    .await
}

/// Submits jobs that need a whole node while no node is idle. Each requests a little less memory
/// than the previous one, so that the scheduler cannot skip jobs that are no smaller than a
/// rejected one.
pub(super) async fn unsatisfiable_jobs(attacker: Attacker) -> anyhow::Result<()> {
    fill_queue(&attacker, |number| {
        let memory = (60_u64 << 30).saturating_sub((number as u64) << 20);
        json!({"argv": ["true"], "image": "none:1", "cpu": 64.0, "memory_bytes": memory})
    })
    .await
}

/// Submits jobs to a project with a quota of one CPU, which its first job uses up.
pub(super) async fn jobs_over_quota(attacker: Attacker) -> anyhow::Result<()> {
    fill_queue(
        &attacker,
        |_| json!({"argv": ["sleep", "36000"], "image": "none:1", "project": SMALL_PROJECT}),
    )
    .await
}

async fn fill_queue(attacker: &Attacker, job: impl Fn(usize) -> Value) -> anyhow::Result<()> {
    for batch in 0..BATCHES {
        let numbers = batch * BATCH_JOBS..(batch + 1) * BATCH_JOBS;
        let jobs: Vec<Value> = numbers.map(&job).collect();
        let request = request(attacker, batch, Method::POST, "/jobs:batch");
        attacker.count();
        drain(request.json(&json!({"jobs": jobs}))).await;
        // Otherwise all batches would be applied before the measurement begins.
        tokio::time::sleep(SECOND).await;
    }
    std::future::pending().await
}

/// Submits jobs with a new idempotency key each.
pub(super) async fn idempotency_keys(attacker: Attacker) -> anyhow::Result<()> {
    let job = json!({"argv": ["true"], "image": "none:1", "cpu": 64.0});
    repeat(attacker, 8, PAUSE, move |attacker, number| {
        let request = request(&attacker, number, Method::POST, "/jobs").json(&job);
        async move {
            drain(request.header("idempotency-key", format!("{number:0>128}"))).await;
            Ok(())
        }
    })
    .await
}

/// Sends texts of the maximum request size in every text field.
pub(super) async fn long_texts(attacker: Attacker) -> anyhow::Result<()> {
    let job = attacker.own_job;
    let text = "x".repeat(BODY_BYTES - 1_000);
    let requests = [
        ("/jobs".into(), json!({"argv": ["true"], "image": text})),
        ("/jobs".into(), json!({"argv": ["true"], "name": text})),
        ("/jobs".into(), json!({"argv": ["true"], &*text: 1})),
        ("/tokens".into(), json!({"label": text, "ttl_seconds": 60})),
        (format!("/jobs/{job}/cancel"), json!({"reason": text})),
    ];
    let requests = requests.map(|(path, body)| (path, Bytes::from(body.to_string())));
    repeat(attacker, 2, PAUSE, move |attacker, number| {
        let (path, body) = requests[number % requests.len()].clone();
        let request = request(&attacker, number, Method::POST, &path).body(body);
        async move {
            drain(request).await;
            Ok(())
        }
    })
    .await
}

/// Sends JSON that is nested as deeply as the request size allows.
pub(super) async fn deep_json(attacker: Attacker) -> anyhow::Result<()> {
    let lists = Bytes::from(format!("{{\"env\":{}", "[".repeat(BODY_BYTES - 10)));
    let objects = Bytes::from(r#"{"env":"#.repeat(BODY_BYTES / 7));
    repeat(attacker, 2, PAUSE, move |attacker, number| {
        let body = if number % 2 == 0 { &lists } else { &objects };
        let request = request(&attacker, number, Method::POST, "/jobs").body(body.clone());
        async move {
            drain(request).await;
            Ok(())
        }
    })
    .await
}

/// Sends many parallel login requests with the right password, which cost as much to verify as
/// wrong ones.
pub(super) async fn login_flood(attacker: Attacker) -> anyhow::Result<()> {
    let body = json!({"user": HOSTILE_USER, "password": PASSWORD});
    repeat(attacker, 70, PAUSE, move |attacker, number| {
        let head = number % attacker.heads();
        let request = attacker
            .anonymous
            .request(head, Method::POST, "/login")
            .json(&body);
        async move {
            drain(request).await;
            Ok(())
        }
    })
    .await
}

fn request(
    attacker: &Attacker,
    number: usize,
    method: Method,
    path: &str,
) -> reqwest::RequestBuilder {
    let client: &Client = &attacker.user;
    client
        .request(number % attacker.heads(), method, path)
        .header("content-type", "application/json")
}

/// Sends a request and discards the response.
pub(super) async fn drain(request: reqwest::RequestBuilder) {
    if let Ok(response) = request.send().await {
        let _ = response.bytes().await;
    }
}
