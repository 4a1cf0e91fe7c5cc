//! Exit codes and descriptions for all job states.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use serde_json::json;

use super::*;
use crate::limits::EXIT_CLI_ERROR;

fn job(state: JobState, code: Option<i32>, signal: Option<u8>) -> Job {
    let text = r#"{"id":12,"name":"align","owner":"ada","state":"pending","cpu":1.0,
        "memory_bytes":1,"submitted_at":"2026-11-01T10:00:00Z","node":"node-3",
        "started_at":"2026-11-01T10:00:10Z","finished_at":"2026-11-01T10:03:20Z"}"#;
    let base: Job = serde_json::from_str(text).unwrap();
    Job {
        state,
        exit_code: code,
        signal,
        ..base
    }
}

#[test]
fn only_succeeded_jobs_exit_with_zero() {
    for state in JobState::ALL {
        for code in [None, Some(0), Some(3), Some(256), Some(-1)] {
            let actual = exit_code(&job(state, code, None), EXIT_CLI_ERROR);
            assert_eq!(
                actual == 0,
                state == JobState::Succeeded,
                "{state:?} {code:?}: {actual}"
            );
        }
    }
}

#[test]
fn exit_code_of_the_job_takes_precedence() {
    let cases = [
        (JobState::Failed, Some(3), None, 3),
        (JobState::Failed, None, Some(9), 137),
        (JobState::Failed, None, None, 1),
        (JobState::OutOfMemory, Some(1), None, 1),
        (JobState::OutOfMemory, None, None, 137),
        (JobState::TimedOut, Some(0), None, 124),
        (JobState::TimedOut, None, Some(15), 124),
        (JobState::StartFailed, Some(127), None, 127),
        (JobState::StartFailed, None, None, 126),
        (JobState::Cancelled, None, None, 125),
        (JobState::ImagePullFailed, None, None, 125),
        (JobState::NodeFailed, Some(0), None, 125),
        (JobState::Preempted, None, Some(15), 125),
        (JobState::SystemError, Some(4), None, 125),
        (JobState::QuotaExceeded, None, None, 125),
        (JobState::OutputLimitExceeded, None, None, 153),
        (JobState::OutputLimitExceeded, Some(0), None, 153),
        (JobState::DiskLimitExceeded, None, None, 153),
        (JobState::OutputLimitExceeded, None, Some(15), 143),
    ];
    for (state, code, signal, expected) in cases {
        assert_eq!(
            exit_code(&job(state, code, signal), EXIT_CLI_ERROR),
            expected,
            "{state:?} {code:?} {signal:?}"
        );
    }
}

#[test]
fn mixed_array_exits_as_its_failed_tasks() {
    let cases = [
        ("succeeded timed_out", Some(143), 124),
        ("cancelled timed_out", Some(143), 124),
        ("failed timed_out", Some(143), 124),
        ("succeeded preempted", Some(143), 125),
        ("succeeded output_failed", Some(0), 125),
        ("succeeded image_pull_failed", None, 125),
        ("succeeded dependency_failed", None, 125),
        ("timed_out node_failed", Some(143), 125),
        ("succeeded start_failed", None, 126),
        ("succeeded out_of_memory", None, 137),
        ("succeeded disk_limit_exceeded", Some(0), 153),
        ("succeeded failed cancelled", Some(3), 3),
        ("succeeded failed", Some(143), 143),
        ("failed out_of_memory", Some(137), 137),
    ];
    for (states, code, expected) in cases {
        let groups = states
            .split(' ')
            .map(|state| json!({"state": state, "count": 1}));
        let status = json!({"count": 2, "states": Vec::from_iter(groups)});
        let mut array = job(JobState::Failed, code, None);
        array.array = serde_json::from_value(status).unwrap();
        assert_eq!(exit_code(&array, EXIT_CLI_ERROR), expected, "{states}");
    }
}

#[test]
fn line_has_state_duration_node_and_exit_code() {
    let mut failed = job(JobState::Failed, Some(3), None);
    assert_eq!(
        describe(&failed),
        "job 12 \"align\" failed after 03:10 on node-3: exit code 3"
    );
    failed.message = Some("disk\u{1b}[2J full".into());
    assert!(
        describe(&failed).ends_with(": exit code 3, disk [2J full"),
        "{}",
        describe(&failed)
    );
    let mut over = job(JobState::QuotaExceeded, None, None);
    (over.node, over.started_at) = (None, None);
    over.message = Some("quota of user ada reached: 10 running".into());
    let expected = "job 12 \"align\" exceeded a quota: quota of user ada reached: 10 running";
    assert_eq!(describe(&over), expected);
    let loud = job(JobState::OutputLimitExceeded, None, Some(15));
    let expected = "job 12 \"align\" exceeded its output limit after 03:10 on node-3: signal 15";
    assert_eq!(describe(&loud), expected);
    let plain = job(JobState::Succeeded, Some(0), None);
    assert_eq!(
        describe(&plain),
        "job 12 \"align\" succeeded after 03:10 on node-3"
    );
}
