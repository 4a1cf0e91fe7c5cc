//! Tests of schedules: their times, their runs, and who sees them.

use model::cluster::recovery::Recover;
use model::command::{AdvanceSchedule, Rejection, RunAction};
use model::jobs::schedule::Schedule;
use model::limits::{SCHEDULE_RUNS_MAX, SCHEDULES_PER_USER_MAX};
use model::store::{ReplicatedStore, StoreError};
use model::{Command, JobId, Reply, Timestamp};
use serde_json::{Value, json};

use crate::support::{TestHead, TestResponse};

const JOB: &str = r#"{"argv":["true"]}"#;
const NIGHTLY: &str = r#"{"template":"t","cron":"0 2 * * *","time_zone":"UTC"}"#;

/// Creates the template `t` and the schedule `s`.
pub async fn create(head: &TestHead, user: &str, cron: &str, zone: &str, overlap: &str) {
    head.request(user, "PUT", "/templates/t", JOB)
        .await
        .expect(201);
    let body = json!({"template": "t", "cron": cron, "time_zone": zone, "overlap": overlap});
    head.request(user, "PUT", "/schedules/s", &body.to_string())
        .await
        .expect(201);
}

/// Sets the clock of the leader and runs what is due. Returns the number of new jobs.
pub async fn tick(head: &TestHead, time: &str) -> usize {
    let millis = time.parse::<jiff::Timestamp>().unwrap().as_millisecond();
    *head.backend.now.lock().unwrap() = Timestamp(millis.unsigned_abs());
    let before = head.store.read().active_jobs();
    api::run_due_schedules(head.backend.clone()).await;
    head.store.read().active_jobs() - before
}

/// A head with a schedule of alice that is first due on 2025-11-25 at 02:00 UTC.
async fn nightly(overlap: &str) -> TestHead {
    let head = TestHead::new().await;
    create(&head, "alice", "0 2 * * *", "UTC", overlap).await;
    head
}

async fn call(head: &TestHead, method: &str, path: &str, body: &str) -> TestResponse {
    head.request("alice", method, path, body).await
}

async fn show(head: &TestHead) -> Value {
    call(head, "GET", "/schedules/s", "").await.expect(200)
}

fn stored(head: &TestHead) -> Schedule {
    head.store.read().schedules().next().unwrap().clone()
}

#[tokio::test]
async fn due_time_submits_the_current_template_once_and_keeps_the_outcome() {
    let head = nightly("allow").await;
    call(&head, "PUT", "/templates/t", r#"{"argv":["new"]}"#)
        .await
        .expect(200);
    assert_eq!(tick(&head, "2025-11-25T01:59:59.999Z").await, 0);
    assert_eq!(tick(&head, "2025-11-25T02:00:00.400Z").await, 1);
    assert_eq!(tick(&head, "2025-11-25T02:00:01Z").await, 0);
    let job = call(&head, "GET", "/jobs/1", "").await.expect(200);
    assert_eq!(
        [&job["name"], &job["owner"], &job["spec"]["argv"][0]],
        ["s", "alice", "new"]
    );
    head.run(JobId(1), 3).await;
    head.store.purge().await;
    let schedule = show(&head).await;
    assert_eq!(schedule["next_run_at"], "2025-11-26T02:00:00.000Z");
    assert_eq!(
        schedule["runs"],
        json!([{"due_at": "2025-11-25T02:00:00.000Z", "job": 1, "state": "failed"}])
    );
}

/// In Paris, the clocks change at 01:00 UTC on both days.
#[tokio::test]
async fn daylight_saving_neither_drops_nor_repeats_a_fixed_time() {
    for (cron, day, expected) in [
        ("30 2 * * *", "03-29", ["29T01:00", "30T00:30", "31T00:30"]),
        (
            "30 2,14 * * *",
            "03-29",
            ["29T01:00", "29T12:30", "30T00:30"],
        ),
        ("30 * * * *", "03-29", ["29T00:30", "29T01:30", "29T02:30"]),
        ("30 2 * * *", "10-25", ["25T00:30", "26T01:30", "27T01:30"]),
        (
            "30 2,14 * * *",
            "10-25",
            ["25T00:30", "25T13:30", "26T01:30"],
        ),
        ("30 * * * *", "10-25", ["25T00:30", "25T01:30", "25T02:30"]),
        ("@daily", "10-25", ["25T23:00", "26T23:00", "27T23:00"]),
    ] {
        let head = TestHead::new().await;
        tick(&head, &format!("2026-{day}T00:00Z")).await;
        create(&head, "alice", cron, "Europe/Paris", "allow").await;
        for time in expected {
            let time = format!("2026-{day:.3}{time}:00.000Z");
            assert_eq!(show(&head).await["next_run_at"], time, "{cron}");
            assert_eq!(tick(&head, &time).await, 1, "{cron} {time}");
        }
    }
}

#[tokio::test]
async fn outage_is_followed_by_one_late_run() {
    let head = nightly("allow").await;
    head.store.fail(Some(StoreError::NoLeader), None);
    assert_eq!(tick(&head, "2025-11-25T02:00Z").await, 0);
    head.store.fail(None, None);
    assert_eq!(tick(&head, "2025-11-29T12:00Z").await, 1);
    assert_eq!(tick(&head, "2025-11-29T12:01Z").await, 0);
    assert_eq!(tick(&head, "2025-11-30T02:00Z").await, 1);
}

#[tokio::test]
async fn unfinished_job_skips_runs_for_longer_than_they_are_remembered() {
    let head = nightly("skip").await;
    for day in 1..=SCHEDULE_RUNS_MAX + 3 {
        assert_eq!(
            tick(&head, &format!("2025-12-{day:02}T02:00Z")).await,
            usize::from(day == 1)
        );
    }
    assert_eq!(stored(&head).runs.len(), SCHEDULE_RUNS_MAX);
    assert_eq!(
        show(&head).await["runs"][0]["reason"],
        "skipped: job 1 had not finished"
    );
    head.run(JobId(1), 0).await;
    assert_eq!(tick(&head, "2025-12-30T02:00Z").await, 1);
}

#[tokio::test]
async fn proposal_of_a_former_leader_is_rejected() {
    let head = nightly("allow").await;
    let old = stored(&head);
    assert_eq!(tick(&head, "2025-11-25T02:00Z").await, 1);
    let new = stored(&head);
    let spec = head
        .store
        .read()
        .job(JobId(1))
        .unwrap()
        .spec
        .as_ref()
        .clone();
    let repeated = AdvanceSchedule {
        user: old.user,
        name: old.name,
        revision: old.revision,
        action: RunAction::Submit(spec.into()),
        next: new.next.unwrap(),
    };
    let reply = head
        .store
        .propose(Command::AdvanceSchedule(repeated.into()))
        .await
        .unwrap()
        .reply;
    assert!(matches!(reply, Reply::Rejected(Rejection::Changed { .. })));
    assert_eq!(head.store.read().active_jobs(), 1);
    assert_eq!(stored(&head), new);
}

#[tokio::test]
async fn wrong_clock_neither_stops_a_schedule_nor_repeats_its_run() {
    let head = nightly("allow").await;
    *head.backend.is_clock_confirmed.lock().unwrap() = false;
    assert_eq!(tick(&head, "2030-01-01T12:00Z").await, 0);
    *head.backend.is_clock_confirmed.lock().unwrap() = true;
    for (time, jobs) in [
        ("2030-01-01T12:00Z", 1),
        ("2025-11-24T17:00Z", 0),
        ("2025-11-25T02:00Z", 1),
        ("2025-11-25T01:00Z", 0),
        ("2025-11-25T02:00Z", 0),
        ("2001-01-01T00:00Z", 0),
        ("2025-11-25T09:00Z", 0),
        ("2025-11-26T02:00:00.900Z", 1),
        ("2025-11-26T01:00Z", 0),
        ("2025-11-26T02:00:00.100Z", 0),
        ("2025-11-27T02:00Z", 1),
    ] {
        assert_eq!(tick(&head, time).await, jobs, "{time}");
    }
}

#[tokio::test]
async fn restore_skips_what_the_lost_log_may_have_run() {
    let head = nightly("allow").await;
    head.store.advance(86_400_000);
    let node = head.store.read().node_named("head1").unwrap().clone();
    let recover = Recover {
        head: node.id,
        name: node.name,
        info: node.info,
        key_hash: node.key_hash,
        next_job: JobId(1_000),
        request: String::new(),
    };
    head.apply(Command::Recover(recover.into())).await;
    assert_eq!(tick(&head, "2025-11-25T16:01Z").await, 0);
    assert!(show(&head).await.to_string().contains("was restored"));
    assert_eq!(tick(&head, "2025-11-26T02:00Z").await, 1);
}

#[tokio::test]
async fn pause_survives_a_change_and_is_not_made_up_for() {
    let head = nightly("allow").await;
    call(&head, "PUT", "/schedules/s/pause", "")
        .await
        .expect(200);
    let changed = call(&head, "PUT", "/schedules/s", &NIGHTLY.replace('2', "3")).await;
    assert_eq!(changed.expect(200)["paused"], true);
    assert_eq!(tick(&head, "2025-11-27T12:00Z").await, 0);
    call(&head, "DELETE", "/schedules/s/pause", "")
        .await
        .expect(200);
    assert_eq!(tick(&head, "2025-11-28T02:00Z").await, 0);
    assert_eq!(tick(&head, "2025-11-28T03:00Z").await, 1);
}

#[tokio::test]
async fn schedule_stays_paused_when_its_account_is_enabled_again() {
    let head = nightly("allow").await;
    for body in [r#"{"disabled":true}"#, r#"{"disabled":false}"#] {
        head.request("admin", "PUT", "/users/alice", body)
            .await
            .expect(200);
    }
    assert!(stored(&head).next.is_none());
}

#[tokio::test]
async fn run_is_checked_like_a_submission() {
    for (user, path, body, reason) in [
        ("alice", "/templates/t", r#"{"argv":["a"],"cpu":-1}"#, "cpu"),
        (
            "alice",
            "/templates/t",
            r#"{"argv":["a"],"image":"a","run_as_root":true}"#,
            "as root",
        ),
    ] {
        let head = nightly("allow").await;
        head.request(user, "PUT", path, body).await.expect(200);
        assert_eq!(tick(&head, "2025-11-25T02:00Z").await, 0);
        let runs = format!("{:?}", stored(&head).runs);
        assert!(runs.contains("Skipped") && runs.contains(reason), "{runs}");
    }
    let head = nightly("allow").await;
    let quota = model::projects::quota::Quota {
        pending: Some(1),
        ..Default::default()
    };
    head.apply(Command::SetQuota(model::command::SetQuota {
        user: "alice".into(),
        quota: Some(quota),
    }))
    .await;
    assert_eq!(tick(&head, "2025-11-25T02:00Z").await, 1);
    assert_eq!(tick(&head, "2025-11-26T02:00Z").await, 0);
    assert!(
        show(&head)
            .await
            .to_string()
            .contains("pending jobs of alice")
    );
}

#[tokio::test]
async fn mistake_is_named_when_the_schedule_is_saved() {
    let head = nightly("skip").await;
    call(
        &head,
        "PUT",
        "/templates/q",
        r#"{"argv":["a"],"queue":"gone"}"#,
    )
    .await
    .expect(201);
    call(
        &head,
        "PUT",
        "/templates/d",
        r#"{"argv":["a"],"dependency":"afterok:1"}"#,
    )
    .await
    .expect(201);
    for (field, value, message) in [
        ("cron", "* * * * * *", "5 fields, not 6"),
        ("cron", "0 24 * * *", "`24` is not a valid hour"),
        ("cron", "*/0 * * * *", "valid minute"),
        ("cron", "*/90 * * * *", "begins again every hour"),
        ("cron", "0 0 30 2 *", "matches no date"),
        ("cron", "0 0 * * é", "ASCII"),
        ("time_zone", "Paris", "`Paris`"),
        ("time_zone", "localtime", "`localtime`"),
        ("template", "none", "no template none"),
        ("template", "q", "gone"),
        ("template", "d", "particular job"),
    ] {
        let mut body: Value = serde_json::from_str(NIGHTLY).unwrap();
        body[field] = value.into();
        let problem = call(&head, "PUT", "/schedules/s", &body.to_string())
            .await
            .expect(422);
        assert!(problem["detail"].to_string().contains(message), "{problem}");
    }
    for number in 1..=SCHEDULES_PER_USER_MAX {
        let response = call(&head, "PUT", &format!("/schedules/s{number}"), NIGHTLY).await;
        assert_eq!(response.status == 201, number < SCHEDULES_PER_USER_MAX);
    }
}

#[tokio::test]
async fn only_the_owner_sees_and_changes_a_schedule() {
    let head = nightly("skip").await;
    for other in ["bob", "admin"] {
        for (method, suffix) in [
            ("GET", ""),
            ("DELETE", ""),
            ("PUT", "/pause"),
            ("DELETE", "/pause"),
        ] {
            head.request(other, method, &format!("/schedules/s{suffix}"), "")
                .await
                .problem(404, "NOT_FOUND");
        }
        head.request(other, "PUT", "/schedules/s", NIGHTLY)
            .await
            .expect(422);
        assert_eq!(
            head.request(other, "GET", "/schedules", "")
                .await
                .expect(200),
            json!({"items": []})
        );
    }
}

#[tokio::test]
async fn template_stays_while_a_schedule_uses_it() {
    let head = nightly("skip").await;
    let refused = call(&head, "DELETE", "/templates/t", "").await;
    assert!(
        refused
            .problem(409, "CONFLICT")
            .detail
            .contains("schedule s")
    );
    call(&head, "DELETE", "/schedules/s", "").await.expect(204);
    call(&head, "DELETE", "/templates/t", "").await.expect(204);
    assert_eq!(tick(&head, "2025-11-25T02:00Z").await, 0);
}
