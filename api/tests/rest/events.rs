//! Tests of the event stream: complete, in order, resumable and bounded.

use api::limits::{EVENT_BATCH, LONG_RUNNING_PER_USER_MAX};
use model::command::{CancelJobs, Command, RevokeToken, SubmitJobs};
use model::jobs::spec::{JobSpec, Program};
use model::store::ReplicatedStore;
use model::users::TokenId;
use model::{Bytes, JobId, MilliCpus, Resources};

use crate::support::TestHead;
use crate::support::stream::{Message, ResponseStream};

async fn read_events(head: &TestHead, user: &str, query: &str) -> Vec<Message> {
    let mut stream = head
        .open(user, &format!("/events?follow=false&{query}"))
        .await;
    read_all(&mut stream).await
}

async fn read_all(stream: &mut ResponseStream) -> Vec<Message> {
    assert_eq!(stream.status, 200);
    let mut messages = Vec::new();
    while let Some(message) = stream.next_event().await {
        messages.push(message);
    }
    messages
}

fn types(messages: &[Message]) -> Vec<&str> {
    messages.iter().map(|message| &*message.event).collect()
}

/// Submits jobs in one log entry, without the API.
async fn submit_many(head: &TestHead, count: usize) -> Vec<JobId> {
    let spec = JobSpec {
        name: "n".into(),
        program: Program::Exec(vec!["true".into()]),
        resources: Resources {
            cpu: MilliCpus(1000),
            memory: Bytes(1 << 30),
            gpus: 0,
            ..Resources::default()
        },
        ..JobSpec::default()
    };
    let (by, key, specs) = ("alice".into(), None, vec![spec; count]);
    head.apply(Command::SubmitJobs(SubmitJobs {
        by,
        key,
        specs,
        finished_parents: Default::default(),
        study: None,
    }))
    .await;
    head.store.read().jobs().map(|job| job.id).collect()
}

async fn cancel_all(head: &TestHead, jobs: Vec<JobId>) {
    let (by, reason, grace) = ("alice".into(), String::new(), None);
    head.apply(Command::CancelJobs(CancelJobs {
        jobs,
        by,
        reason,
        grace,
        signal: Default::default(),
        tasks: None,
    }))
    .await;
}

#[tokio::test]
async fn job_events_arrive_in_order() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 3).await;
    let events = read_events(&head, "alice", "after=0").await;
    let expected_types = [
        "job.submitted",
        "attempt.assigned",
        "attempt.started",
        "attempt.finished",
        "job.finished",
    ];
    assert_eq!(types(&events), expected_types);
    let finished = &events[3].data;
    assert_eq!(
        (&finished["attempt"], &finished["node"]),
        (&"1_0#1".into(), &"n1".into())
    );
    assert_eq!(
        (&finished["state"], &finished["exit_code"]),
        (&"failed".into(), &3.into())
    );
    assert_eq!(events[4].data["state"], "failed");
    for message in &events {
        assert_eq!(
            (&message.data["type"], &message.data["owner"]),
            (&(*message.event).into(), &"alice".into())
        );
    }
    // The last two events have the same index, so only the second one has an id to resume from.
    assert_eq!(
        (events[3].id, events[4].id),
        (None, events[4].data["index"].as_u64())
    );
    assert_eq!(
        (&events[3].data["sequence"], &events[4].data["sequence"]),
        (&0.into(), &1.into())
    );
}

#[tokio::test]
async fn stream_that_does_not_follow_begins_with_past_events() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.submit("alice").await;
    head.run(job, 0).await;
    let events = read_events(&head, "alice", "job=1").await;
    assert_eq!(events.len(), 5);
    assert_eq!(events, read_events(&head, "alice", "after=0&job=1").await);
}

#[tokio::test]
async fn stream_resumes_after_any_event() {
    let head = TestHead::new().await;
    for code in 0..5 {
        let job = head.submit("alice").await;
        head.run(job, code).await;
        head.submit("bob").await;
    }
    let whole = read_events(&head, "alice", "after=0").await;
    assert_eq!(whole.len(), 25);
    for (i, message) in whole.iter().enumerate() {
        let Some(id) = message.id else { continue };
        let rest = read_events(&head, "alice", &format!("after={id}")).await;
        assert_eq!(rest, whole[i + 1..], "after {id}");
        let header = [("Last-Event-ID", &*id.to_string())];
        let path = "/events?follow=false&after=0";
        let rest = read_all(&mut head.open_with("alice", path, &header).await).await;
        assert_eq!(
            rest,
            whole[i + 1..],
            "Last-Event-ID must take precedence: {id}"
        );
    }
}

#[tokio::test]
async fn new_events_are_streamed_live() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let mut stream = head.open("alice", "/events").await;
    assert_eq!(stream.headers["content-type"], "text/event-stream");
    for _ in 0..3 {
        let job = head.submit("alice").await;
        let message = stream.next_event().await.unwrap();
        assert_eq!(
            (&*message.event, &message.data["job"]),
            ("job.submitted", &job.0.into())
        );
    }
}

#[tokio::test]
async fn users_get_events_of_their_jobs_and_operators_get_all() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.submit("bob").await;
    head.run(job, 0).await;
    let of_bob = read_events(&head, "bob", "after=0").await;
    assert_eq!(types(&of_bob), ["job.submitted"]);
    assert_eq!(of_bob[0].data["owner"], "bob");
    let of_op = read_events(&head, "op", "after=0").await;
    let nodes = types(&of_op)
        .iter()
        .filter(|kind| kind.starts_with("node."))
        .count();
    assert_eq!((of_op.len(), nodes), (9, 3));
    let filtered = read_events(&head, "op", "after=0&type=job,node.joined").await;
    let expected = [
        "node.joined",
        "node.joined",
        "job.submitted",
        "job.submitted",
        "job.finished",
    ];
    assert_eq!(types(&filtered), expected);
    let filtered = read_events(&head, "op", "after=0&job=2").await;
    assert_eq!((filtered.len(), &filtered[0].data["job"]), (1, &2.into()));
}

#[tokio::test]
async fn filtered_events_still_advance_the_id() {
    let head = TestHead::new().await;
    let mut stream = head.open("bob", "/events").await;
    head.submit("alice").await;
    let message = stream.message().await.unwrap();
    assert_eq!(message.id, Some(head.store.applied().0));
    assert!(message.comment.is_some() && message.event.is_empty());
}

#[tokio::test]
async fn large_batch_of_events_is_sent_completely() {
    let head = TestHead::new().await;
    let jobs = submit_many(&head, 2_000).await;
    cancel_all(&head, jobs).await;
    head.submit("alice").await;
    let events = read_events(&head, "alice", "after=0").await;
    assert_eq!(events.len(), 1 + 4_000 + 1);
    let (parts, ids): (Vec<_>, Vec<_>) = events[1..4_001]
        .iter()
        .map(|message| (message.data["sequence"].clone(), message.id))
        .unzip();
    assert!(parts.iter().enumerate().all(|(i, part)| *part == i));
    assert!(ids[..3_999].iter().all(Option::is_none) && ids[3_999].is_some());
    // With a filter, the last event that matches has the id.
    let finished = read_events(&head, "alice", "after=0&type=job.finished").await;
    assert_eq!(finished.len(), 2_000);
    assert!(
        finished[..1_999].iter().all(|message| message.id.is_none())
            && finished[1_999].id.is_some()
    );
}

#[tokio::test]
async fn slow_reader_buffers_a_limited_number_of_events() {
    let head = TestHead::new().await;
    for _ in 0..EVENT_BATCH * 4 {
        submit_many(&head, 1).await;
    }
    let mut stream = head.open("alice", "/events?after=0").await;
    for _ in 0..3 {
        stream.next_event().await.unwrap();
    }
    for _ in 0..50 {
        submit_many(&head, 1).await;
    }
    assert!(
        head.store.events_read() <= EVENT_BATCH,
        "{} read",
        head.store.events_read()
    );
    for _ in 3..EVENT_BATCH * 4 + 50 {
        stream.next_event().await.unwrap();
    }
    assert!(head.store.events_read() <= EVENT_BATCH * 5);
}

#[tokio::test]
async fn reading_compacted_events_is_an_error() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    head.store.delete_events();
    let response = head.request("alice", "GET", "/events?after=1", "").await;
    let problem = response.problem(410, "EVENTS_EXPIRED");
    assert_eq!(problem.field.as_deref(), Some("after"));
    // Starting at the last entry misses no event.
    let now = head.store.applied().0;
    assert_eq!(
        read_events(&head, "alice", &format!("after={now}")).await,
        []
    );
}

#[tokio::test]
async fn stream_that_falls_behind_compaction_ends_with_an_error() {
    let head = TestHead::new().await;
    for _ in 0..EVENT_BATCH * 2 {
        submit_many(&head, 1).await;
    }
    let mut stream = head.open("alice", "/events?after=0").await;
    stream.next_event().await.unwrap();
    head.store.delete_events();
    let mut last = Message::default();
    while let Some(message) = stream.next_event().await {
        last = message;
    }
    assert_eq!(
        (&*last.event, &last.data["code"]),
        ("error", &"EVENTS_EXPIRED".into())
    );
    assert_eq!(last.data["status"], 410);
}

#[tokio::test]
async fn lagging_head_catches_up_to_the_requested_index() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    head.store.fall_behind();
    head.submit("alice").await;
    let token_id = head.store.newest();
    let mut stream = head
        .open("alice", &format!("/events?after={token_id}"))
        .await;
    assert_eq!(stream.status, 200);
    let job = head.submit("alice").await;
    assert_eq!(stream.next_event().await.unwrap().data["job"], job.0);
}

#[tokio::test(start_paused = true)]
async fn idle_stream_sends_keepalive_comments() {
    let head = TestHead::new().await;
    let mut stream = head.open("alice", "/events").await;
    let started = tokio::time::Instant::now();
    for beat in 1..=3 {
        let message = stream.message().await.unwrap();
        assert_eq!((message.comment.as_deref(), message.id), (Some(""), None));
        assert_eq!(started.elapsed().as_secs(), beat * 15);
    }
}

#[tokio::test(start_paused = true)]
async fn revoked_token_ends_the_stream() {
    let head = TestHead::new().await;
    let mut stream = head.open("alice", "/events").await;
    let state = head.store.read();
    let token = state
        .tokens()
        .find(|token| token.user.0 == "alice")
        .unwrap();
    let token_id = token.id.0.clone();
    let (id, user) = (TokenId(token_id), None);
    head.apply(Command::RevokeToken(RevokeToken { id, user }))
        .await;
    head.submit("bob").await;
    assert_eq!(stream.kinds().await, [""; 0]);
}

#[tokio::test]
async fn number_of_streams_per_user_is_limited() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    let path = "/events";
    let mut open = Vec::new();
    for _ in 0..LONG_RUNNING_PER_USER_MAX {
        let stream = head.open_as(&token, path).await;
        assert_eq!(stream.status, 200);
        open.push(stream);
    }
    let rejected = head.request("alice", "GET", path, "").await;
    rejected.problem(429, "OVERLOADED");
    assert_eq!(rejected.header("retry-after"), Some("1"));
    head.request("bob", "GET", "/events?follow=false", "")
        .await
        .expect_status(200);
    open.pop();
    assert_eq!(head.open_as(&token, path).await.status, 200);
}
