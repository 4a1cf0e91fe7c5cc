//! The web UI with many jobs: time and size of the first page of the job list, and the CPU time
//! that open pages cost the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::jobs::request::JobRequest;
use reqwest::Response;
use reqwest::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout};
use tokio::task::JoinSet;

use crate::Bench;
use crate::arrays::cpu_times;
use crate::job_throughput::drain_nodes;
use crate::report::{Better, millis, percentile, print_line, print_times};
use crate::rest::{BATCH_MAX, HeadClient, job};

/// Pending jobs, unless `WEB_JOBS` is set. Half of them belong to the administrator.
const JOBS: usize = 1_000_000;
/// Open pages, unless `WEB_PAGES` is set. Half of them are overviews, and half job lists.
const PAGES: usize = 1_000;
/// Seconds for which they are open, unless `WEB_SECONDS` is set. A page is updated at least every
/// five minutes while the log grows.
const SECONDS: usize = 300;
const PAGES_PER_USER: usize = 20;
/// Finished jobs of each user: more than a page reads.
const FINISHED: usize = 300;
/// Requests for each page whose time is measured.
const ROUNDS: usize = 300;
/// Time between two submissions while the pages are open.
const CHANGE_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two new pages. A head limits the rate of connections from one address.
const OPEN_INTERVAL: Duration = Duration::from_millis(25);

/// The first pages that the limits apply to, and other pages.
const FIRST_PAGES: [&str; 2] = ["/jobs", "/jobs?all_users=true"];
const OTHER_PAGES: [&str; 4] = [
    "/",
    "/jobs?all_users=true&state=held",
    "/jobs?all_users=true&group=user",
    "/jobs?all_users=true&name=sample",
];
/// Pages that stay open, with their streams.
const LIVE_PAGES: [(&str, &str); 2] = [("/", "/live"), ("/jobs", "/live?type=job,attempt")];

const PAGE_LIMIT_MS: f64 = 20.0;
const PAGE_LIMIT_KB: f64 = 50.0;
const CPU_LIMIT_PERCENT: f64 = 10.0;

/// Runs on a new cluster whose nodes are drained.
pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let (jobs, pages) = (setting("WEB_JOBS", JOBS)?, setting("WEB_PAGES", PAGES)?);
    let duration = Duration::from_secs(setting("WEB_SECONDS", SECONDS)? as u64);
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 2,
        runtime: "mock",
        extra_args: ["--log", "warn"].map(str::to_owned).to_vec(),
    })?;
    drain_nodes(&cluster)?;
    let (admin, runtime) = (HeadClient::of_leader(&cluster)?, &bench.runtime);
    let users = runtime.block_on(fill(&admin, pages.div_ceil(PAGES_PER_USER), jobs))?;
    print_line(&format!("{jobs} jobs of {} users wait", users.len() + 1));

    let (mut p99_ms, mut size_kb) = (0.0_f64, 0.0_f64);
    for path in FIRST_PAGES.into_iter().chain(OTHER_PAGES) {
        let (mut times, bytes) = runtime.block_on(load(&admin, path))?;
        print_times(&format!("{path}, {bytes} bytes"), &mut times);
        if FIRST_PAGES.contains(&path) {
            p99_ms = p99_ms.max(millis(percentile(&times, 99)));
            size_kb = size_kb.max(f64::from(u32::try_from(bytes)?) / 1e3);
        }
    }

    let updates = Arc::new(AtomicU64::new(0));
    let mut open = runtime.block_on(open_pages(&users, pages, &updates))?;
    let leader = cluster.leader()?;
    let cpu_time = || {
        let mut times = cpu_times(&cluster)?.into_iter();
        anyhow::Ok(times.find(|it| it.0 == leader).context("no leader")?.1)
    };
    let (before, began) = (cpu_time()?, Instant::now());
    updates.store(0, Ordering::Relaxed);
    let changes = runtime.block_on(change_rarely(&users, duration))?;
    let used = cpu_time()?.saturating_sub(before);
    let percent = 100.0 * used.as_secs_f64() / began.elapsed().as_secs_f64();
    if let Some(ended) = open.try_join_next() {
        ended??;
    }
    let updates = updates.load(Ordering::Relaxed);
    ensure!(updates > 0, "no page was updated");
    print_line(&format!(
        "{pages} open pages, {changes} submissions and {updates} updates in {duration:?}"
    ));

    for (metric, value, unit, limit) in [
        ("web_jobs_page_p99_ms", p99_ms, "ms", PAGE_LIMIT_MS),
        ("web_jobs_page_kb", size_kb, "kB", PAGE_LIMIT_KB),
        ("web_open_pages_leader_cpu", percent, "%", CPU_LIMIT_PERCENT),
    ] {
        bench.report.add(metric, value, unit, Better::Lower);
        bench.report.check_at_most(metric, value, limit);
    }
    Ok(())
}

fn setting(name: &str, default: usize) -> anyhow::Result<usize> {
    let value = std::env::var(name).map_or(Ok(default), |text| text.parse());
    let value = value.ok().filter(|value| *value > 0);
    value.with_context(|| format!("{name} must be a positive number"))
}

/// Creates users, and submits their jobs and those of the administrator.
async fn fill(admin: &HeadClient, count: usize, jobs: usize) -> anyhow::Result<Vec<HeadClient>> {
    let (share, mut users) = (jobs / 2 / count, Vec::new());
    submit(admin, jobs - share * count).await?;
    for number in 0..count {
        let user = admin.create_user(20_000 + number).await?;
        submit(&user, share).await?;
        users.push(user);
    }
    Ok(users)
}

/// Submits jobs with different names. The oldest is held. Submits and cancels [`FINISHED`] more.
async fn submit(client: &HeadClient, count: usize) -> anyhow::Result<()> {
    let named = |number| JobRequest {
        name: Some(format!("sample-{number}")),
        hold: number == FINISHED,
        ..job()
    };
    let numbers: Vec<usize> = (0..FINISHED + count).collect();
    for (at, batch) in numbers.chunks(BATCH_MAX).enumerate() {
        let jobs: Vec<JobRequest> = batch.iter().copied().map(named).collect();
        let submitted: Value = client.post("/jobs:batch", &json!({ "jobs": jobs })).await?;
        if at == 0 {
            let first = submitted["first"].as_u64().context("no first")?;
            let ids: Vec<u64> = (first..).take(FINISHED).collect();
            (client.post::<Value>("/jobs:cancel", &json!({ "ids": ids }))).await?;
        }
    }
    Ok(())
}

/// Loads a page repeatedly. Returns the times, and the size of its body over the wire.
async fn load(client: &HeadClient, path: &str) -> anyhow::Result<(Vec<Duration>, usize)> {
    // A page that shows an error has the status 200 too. Findings of health have no such role.
    let text = client.page(path).send().await?.text().await?;
    let has_error = text.contains(r#"class="alert bad" role="alert""#);
    let has_rows = text.contains("<tbody>") && !has_error;
    ensure!(has_rows, "{path}: {text}");
    let (mut times, mut bytes) = (Vec::new(), 0);
    for _ in 0..ROUNDS {
        let began = Instant::now();
        let request = client.page(path).header(ACCEPT_ENCODING, "gzip");
        let response = request.send().await?.error_for_status()?;
        ensure!(response.headers().contains_key(CONTENT_ENCODING), "{path}");
        bytes = bytes.max(response.bytes().await?.len());
        times.push(began.elapsed());
    }
    Ok((times, bytes))
}

/// Opens pages, each of which has had its first update. Their tasks end only with an error.
async fn open_pages(
    users: &[HeadClient],
    count: usize,
    updates: &Arc<AtomicU64>,
) -> anyhow::Result<JoinSet<anyhow::Result<()>>> {
    let mut pages = JoinSet::new();
    let owners = users.iter().flat_map(|user| [user; PAGES_PER_USER]);
    for (user, (path, stream)) in owners.zip(LIVE_PAGES.into_iter().cycle()).take(count) {
        let mut events = user.page(stream).send().await?.error_for_status()?;
        let (user, updates) = (user.clone(), updates.clone());
        update(&user, path, &mut events).await?;
        pages.spawn(async move {
            loop {
                update(&user, path, &mut events).await?;
                updates.fetch_add(1, Ordering::Relaxed);
            }
        });
        tokio::time::sleep(OPEN_INTERVAL).await;
    }
    Ok(pages)
}

/// Waits for the event `changed` and requests the page again, like `api/web/assets/js/app.js`.
async fn update(client: &HeadClient, path: &str, events: &mut Response) -> anyhow::Result<()> {
    let mut text = String::new();
    while !text.contains("event: changed") {
        let chunk = events.chunk().await?.context("a stream has ended")?;
        text.push_str(&String::from_utf8_lossy(&chunk));
    }
    let request = client.page(path).header("hx-request", "true");
    let response = request.header(ACCEPT_ENCODING, "gzip").send().await?;
    // Errors and redirects are reported to htmx in headers.
    let headers = response.headers();
    let has_failed = headers.contains_key("hx-trigger") || headers.contains_key("hx-redirect");
    ensure!(!has_failed, "{path}: {headers:?}");
    response.error_for_status()?.bytes().await?;
    Ok(())
}

/// The users take turns to submit a job. Returns the number of jobs.
async fn change_rarely(users: &[HeadClient], duration: Duration) -> anyhow::Result<usize> {
    let (began, mut count) = (Instant::now(), 0);
    let users = users.iter().cycle();
    for user in users.take_while(|_| began.elapsed() < duration) {
        user.submit(&job()).await?;
        count += 1;
        tokio::time::sleep(CHANGE_INTERVAL).await;
    }
    Ok(count)
}
