//! What the way through a head adds to a request to an app, and what open apps cost the head.
//!
//! The baseline is the same program outside a job, on loopback and without TLS. An open app has a
//! browser's cookie, two WebSockets, and has just served six requests at once.

use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, ensure};
use api_types::apps::{AppStatus, Ticket, TicketRequest};
use api_types::jobs::request::JobRequest;
use futures_util::future::try_join_all;
use reqwest::{Client, RequestBuilder, Upgraded, Url};
use tests::cluster::eventually;

use crate::Bench;
use crate::command::start_cluster;
use crate::memory::resident_mib;
use crate::report::{Better, millis, percentile, print_times};
use crate::rest::HeadClient;

const COMMAND: [&str; 3] = [
    "/usr/bin/python3",
    "-c",
    include_str!("../../web/support/echo_app.py"),
];
const APPS: usize = 100;
const USERS: usize = 20;
const REQUESTS: usize = 2_000;
const ADDED_MS_MAX: f64 = 5.0;
const MEMORY_MB_MAX: f64 = 50.0;

/// A browser with the cookie of an app.
struct Browser {
    http: Client,
    head: String,
    host: String,
    cookie: String,
}

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let cluster = start_cluster(3)?;
    let head = cluster.node("head-2")?.api.clone().context("not a head")?;
    cluster.goctl(&[
        "admin",
        "policy",
        "set",
        "--url",
        &head,
        "--app-domain",
        "apps.test",
    ])?;
    let runtime = &bench.runtime;
    let jobs = runtime.block_on(submit(&HeadClient::new(&cluster, "head-1")?))?;
    for (user, id) in &jobs {
        eventually("the app responds", || {
            let status: AppStatus = runtime.block_on(user.get(&format!("/jobs/{id}/app")))?;
            Ok(status.ready.then_some(()))
        })?;
    }
    let before = resident_mib(&cluster, "head-2")?;
    let mut open = Vec::new();
    for (user, id) in &jobs {
        open.push(runtime.block_on(Browser::open(&head, user, *id))?);
    }
    let memory = (resident_mib(&cluster, "head-2")? - before) * 1.048_576;
    let added = runtime.block_on(added_millis(&open[0].0))?;
    for (metric, value, unit, limit) in [
        ("app_request_added_ms", added, "ms", ADDED_MS_MAX),
        ("head_mb_100_open_apps", memory, "MB", MEMORY_MB_MAX),
    ] {
        bench.report.add(metric, value, unit, Better::Lower);
        bench.report.check_at_most(metric, value, limit);
    }
    Ok(())
}

async fn submit(admin: &HeadClient) -> anyhow::Result<Vec<(HeadClient, u64)>> {
    let job = JobRequest {
        argv: COMMAND.map(String::from).into(),
        web_port: Some(8000),
        cpu: Some(0.2),
        memory_bytes: Some(32 << 20),
        ..JobRequest::default()
    };
    let mut jobs = Vec::new();
    for uid in 30_000..30_000 + USERS {
        let user = admin.create_user(uid).await?;
        for _ in 0..APPS / USERS {
            // No quota may slow the one that is timed.
            let cpu = job.cpu.filter(|_| !jobs.is_empty());
            jobs.push((
                user.clone(),
                user.submit(&JobRequest { cpu, ..job.clone() }).await?,
            ));
        }
    }
    Ok(jobs)
}

/// The difference of the medians, with the two kinds of requests in turns.
async fn added_millis(browser: &Browser) -> anyhow::Result<f64> {
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let _server = tokio::process::Command::new(COMMAND[0])
        .args(&COMMAND[1..])
        .env("GO_WEB_PORT", address.port().to_string())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    eventually("the baseline listens", || {
        Ok(TcpStream::connect(address).ok())
    })?;
    let mut direct = Vec::new();
    let mut proxied = Vec::new();
    for _ in 0..REQUESTS {
        for (times, request) in [
            (&mut direct, browser.http.get(format!("http://{address}/"))),
            (&mut proxied, browser.get("/")),
        ] {
            let began = Instant::now();
            fetch(request).await?;
            times.push(began.elapsed());
        }
    }
    print_times("request to the program itself", &mut direct);
    print_times("request to the app through a head", &mut proxied);
    Ok(millis(percentile(&proxied, 50)) - millis(percentile(&direct, 50)))
}

impl Browser {
    async fn open(
        head: &str,
        user: &HeadClient,
        id: u64,
    ) -> anyhow::Result<(Browser, [Upgraded; 2])> {
        let ticket: Ticket = user
            .post(
                &format!("/jobs/{id}/app/tickets"),
                &TicketRequest::default(),
            )
            .await?;
        let url = Url::parse(&ticket.url)?;
        let mut browser = Browser {
            http: Client::builder()
                .tls_danger_accept_invalid_certs(true)
                .no_proxy()
                .redirect(reqwest::redirect::Policy::none())
                .build()?,
            head: head.into(),
            host: url.authority().into(),
            cookie: String::new(),
        };
        let entered = browser
            .get(&format!(
                "{}?{}",
                url.path(),
                url.query().unwrap_or_default()
            ))
            .send()
            .await?;
        browser.cookie = entered
            .headers()
            .get("set-cookie")
            .context("no cookie")?
            .to_str()?
            .into();
        let sockets = [browser.websocket().await?, browser.websocket().await?];
        try_join_all((0..6).map(|_| fetch(browser.get("/")))).await?;
        Ok((browser, sockets))
    }

    fn get(&self, path: &str) -> RequestBuilder {
        self.http
            .get(format!("{}{path}", self.head))
            .header("host", &self.host)
            .header("cookie", &self.cookie)
    }

    async fn websocket(&self) -> anyhow::Result<Upgraded> {
        let request = self
            .get("/")
            .header("connection", "upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-key", "any");
        Ok(request.send().await?.error_for_status()?.upgrade().await?)
    }
}

async fn fetch(request: RequestBuilder) -> anyhow::Result<()> {
    let text = request.send().await?.text().await?;
    ensure!(text.starts_with(r#"{"path""#), "not from the app: {text}");
    Ok(())
}
