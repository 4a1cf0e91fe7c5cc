//! Clients that open streams of events and logs without reading them. Later some of them read, and
//! must receive everything in order, resuming by index if their stream was closed.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::jobs::request::SubmitResponse;
use api_types::notifications::event::{Event, kind};
use reqwest::{Response, StatusCode};
use tests::client::{CallResult, Client};
use tests::cluster::eventually;
use tests::execution_log::{Ack, Submission};
use tests::robustness::mock_job;

use crate::env::{NetnsEnv, print_line};

/// Event streams per head. Each uses CPU time until the kernel's socket buffers are full, which is
/// noticeable in a development build.
const EVENT_STREAMS: usize = 12;
/// Log streams of one job per head.
const LOG_STREAMS: usize = 24;
/// Lines that the job writes, and their length.
const LINES: usize = 1_000;
const LINE_CHARS: usize = 1_000;
/// A stream without data for this time is closed or has nothing more to send.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Streams that are read later.
const RESUMED_STREAMS: usize = 3;
/// A head stores the events of at least this many jobs of the test.
const JOBS_STORED_MIN: usize = 100_000;

/// The open streams.
pub(crate) struct Readers {
    events: Vec<Response>,
    logs: Vec<Response>,
    /// Log index at which the event streams start.
    after: u64,
    /// The submission of the job whose log is read.
    pub(crate) writer: Submission,
    job: u64,
}

impl Readers {
    /// Opens all streams.
    pub(crate) fn open(env: &NetnsEnv) -> anyhow::Result<Readers> {
        let writer = submit_writer(env)?;
        let job = writer.ack.context("the job was not acknowledged")?.id;
        eventually("the writing job has finished", || {
            let client = env.client();
            let view = env.block_on(async move { Ok(client.get_job(0, job).await) })?;
            let CallResult::Done(view) = view else {
                return Ok(None);
            };
            Ok(view.job.filter(|job| job.state.is_finished()).map(drop))
        })?;
        let after = env.raft_status(env.leader()?)?.applied;
        let client = env.client().with_http1()?;
        let (events, logs) = env.block_on(async move {
            let mut events = Vec::new();
            for _ in 0..EVENT_STREAMS {
                events.push(
                    client
                        .open_stream(0, &format!("/events?after={after}"))
                        .await?,
                );
            }
            let mut logs = Vec::new();
            for _ in 0..LOG_STREAMS {
                logs.push(client.open_stream(0, &format!("/jobs/{job}/logs")).await?);
            }
            Ok((events, logs))
        })?;
        Ok(Readers {
            events,
            logs,
            after,
            writer,
            job,
        })
    }

    /// Reads some of the streams, and closes the others. `jobs` have run since they were opened.
    pub(crate) fn resume(self, env: &NetnsEnv, jobs: usize) -> anyhow::Result<()> {
        let goal = env.raft_status(crate::netns_cluster::HEADS[0])?.applied;
        let after = self.after;
        let stored = env.block_on(stored_events(env.client(), after, goal))?;
        let mut count = 0;
        for stream in self.events.into_iter().take(RESUMED_STREAMS) {
            let received = env.block_on(read_events(env.client(), stream, after, goal))?;
            check_events(&received, stored.as_deref(), jobs)?;
            count = received.events.len();
        }
        for stream in self.logs.into_iter().take(RESUMED_STREAMS) {
            let written = env.block_on(read_log(env.client(), stream, self.job))?;
            let goal = LINES * (LINE_CHARS + 1);
            ensure!(
                written == goal,
                "a slow reader received {written} of {goal} bytes"
            );
        }
        print_line(&format!(
            "{EVENT_STREAMS} event streams and {LOG_STREAMS} log streams were left unread and \
             then resumed with {count} events and no gap"
        ));
        Ok(())
    }
}

fn submit_writer(env: &NetnsEnv) -> anyhow::Result<Submission> {
    let invoked = Instant::now();
    let line = format!("echo {}\n", "x".repeat(LINE_CHARS));
    let job = mock_job("writer", line.repeat(LINES));
    let ack = eventually("the writing job is accepted", || {
        let (client, job) = (env.client(), job.clone());
        let result = env.block_on(async move { Ok(client.submit(0, "writer", &job).await) })?;
        match result {
            CallResult::Done(SubmitResponse { id, replayed, .. }) => Ok(Some(Ok(Ack {
                id,
                sent_at: invoked,
                at: Instant::now(),
                replayed,
            }))),
            CallResult::Retry(_) => Ok(None),
            CallResult::Rejected(error) => Ok(Some(Err(anyhow::anyhow!(error)))),
        }
    })??;
    Ok(Submission {
        key: "writer".into(),
        exit_code: 0,
        cancelled: false,
        invoked,
        tries: 1,
        ack: Some(ack),
    })
}

/// Returns an event's position in the stream.
fn position(event: &Event) -> (u64, u32) {
    (event.index, event.sequence)
}

/// What a slow reader has received.
struct Received {
    events: Vec<Event>,
    /// The head has responded that the further events are no longer stored.
    is_expired: bool,
}

/// A fast host runs so many `jobs` that the first events expire. Then `stored` is `None`, and a
/// reader may get only a part, but no gap.
fn check_events(received: &Received, stored: Option<&[Event]>, jobs: usize) -> anyhow::Result<()> {
    ensure!(!received.events.is_empty(), "there were no events");
    if stored.is_none() || received.is_expired {
        ensure!(jobs > JOBS_STORED_MIN, "the events of {jobs} jobs expired");
    }
    let mut next_job = None;
    for event in &received.events {
        if event.kind == kind::JOB_SUBMITTED {
            let first = event.job.context("a submission has no job")?;
            let expected = next_job.unwrap_or(first);
            ensure!(first == expected, "a slow reader missed job {expected}");
            next_job = Some(first + u64::from(event.count.unwrap_or(1)));
        }
    }
    if let Some(stored) = stored
        && !received.is_expired
    {
        let positions = received.events.iter().map(position);
        ensure!(
            positions.eq(stored.iter().map(position)),
            "a slow reader received {} of {} events",
            received.events.len(),
            stored.len()
        );
    }
    Ok(())
}

/// The events from log index `after` up to `goal`, or `None` if the first have expired.
async fn stored_events(
    client: Client,
    after: u64,
    goal: u64,
) -> anyhow::Result<Option<Vec<Event>>> {
    let path = format!("/events?after={after}&follow=false");
    let mut events = match client.events(0, &path).await {
        Ok(events) => events,
        Err(error) => {
            let status = error.downcast_ref().and_then(reqwest::Error::status);
            if status == Some(StatusCode::GONE) {
                return Ok(None);
            }
            return Err(error);
        }
    };
    events.retain(|event| event.index <= goal);
    Ok(Some(events))
}

/// Reads a stream up to log index `goal`. If it was closed, resumes after the last id.
async fn read_events(
    client: Client,
    mut stream: Response,
    after: u64,
    goal: u64,
) -> anyhow::Result<Received> {
    let (mut seen, mut last, mut buffer) = (Vec::new(), after, String::new());
    while last < goal {
        let chunk = tokio::time::timeout(IDLE_TIMEOUT, stream.chunk()).await;
        let Ok(Ok(Some(chunk))) = chunk else {
            break;
        };
        buffer.push_str(&String::from_utf8_lossy(&chunk));
        while let Some((message, remaining)) = buffer.split_once("\n\n") {
            parse_event(message, &mut seen, &mut last)?;
            buffer = remaining.into();
        }
    }
    // Events after the last id are sent again.
    seen.retain(|event: &Event| event.index <= last.min(goal));
    let mut is_expired = false;
    if last < goal {
        match stored_events(client, last, goal).await? {
            Some(rest) => seen.extend(rest),
            None => is_expired = true,
        }
    }
    Ok(Received {
        events: seen,
        is_expired,
    })
}

fn parse_event(message: &str, seen: &mut Vec<Event>, last: &mut u64) -> anyhow::Result<()> {
    // The stream ends with it. The attempt to resume gets the same error.
    if message.lines().any(|line| line == "event: error") {
        return Ok(());
    }
    for line in message.lines() {
        if let Some(data) = line.strip_prefix("data:") {
            seen.push(serde_json::from_str(data).context("invalid event")?);
        }
        if let Some(id) = line.strip_prefix("id:") {
            *last = id.trim().parse().context("invalid event id")?;
        }
    }
    Ok(())
}

/// Reads a log to its end, resuming if the stream is aborted. Returns the number of bytes.
async fn read_log(client: Client, mut stream: Response, job: u64) -> anyhow::Result<usize> {
    let mut bytes = 0;
    loop {
        match stream.chunk().await {
            Ok(Some(chunk)) => bytes += chunk.len(),
            Ok(None) => return Ok(bytes),
            Err(_) => {
                stream = client
                    .open_stream(0, &format!("/jobs/{job}/logs?offset={bytes}"))
                    .await?
            }
        }
    }
}
