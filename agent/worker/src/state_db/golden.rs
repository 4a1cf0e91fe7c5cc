//! Golden test of the state database's record format: see `raft/model/golden/README.md`.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../../../../raft/model/tests/golden/fixtures.rs"]
#[allow(dead_code, reason = "shared test values; this test needs some of them")]
mod fixtures;
#[path = "../../../../raft/model/tests/golden/harness.rs"]
mod harness;

use std::path::PathBuf;

use agent_core::join_token::JoinToken;
use agent_core::lease_deadline::PersistedLease;
use agent_core::progress::{AttemptProgress, PersistedAttempt, Running, StopCondition};
use harness::{Codec, Samples, variants};
use model::jobs::assignment::StopCause;
use model::unit::Millis;
use redb::TableHandle;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::record::{ASSIGNMENTS, META, PROGRESS, decode_record, encode_record};

fn record_codec<T: Serialize + DeserializeOwned>() -> Codec<T> {
    Codec {
        encode: |value| encode_record(value),
        decode: |bytes| decode_record(bytes).map_err(|error| error.to_string()),
    }
}

#[test]
fn records_match_the_golden_file() {
    let mut samples = Samples::default();
    samples.put("assignment", &fixtures::assignment(), &record_codec());
    let running = Running {
        started: fixtures::start_info(),
        boot_ms: 70_000,
        control: agent_core::progress::ControlProgress {
            desired: Some(fixtures::desired_state()),
            time_limit_min: Millis(1_000),
            suspended_since: Some(Millis(72_000)),
            suspended_for: Millis(300),
            warned_of: Some(Millis(90_000)),
        },
        steps: agent_core::init_steps::InitStepProgress {
            ended: vec![fixtures::step_result()],
            usage: fixtures::exit_report().usage,
            missing_output: Some("no space".into()),
            phase: agent_core::init_steps::InitStepPhase::Next,
        },
    };
    let progress = [
        AttemptProgress::Accepted,
        AttemptProgress::Running(running.clone()),
        AttemptProgress::Finished(fixtures::exit_report()),
    ];
    let all = variants!(AttemptProgress: Accepted, Running, Finished);
    samples.put_all(all, &progress, &record_codec());
    let persisted = PersistedAttempt {
        progress: AttemptProgress::Running(running),
        stop: Some(StopCondition {
            cause: StopCause::LeaseExpired,
            grace: Millis(500),
            signal: model::jobs::signal::Signal::Int,
        }),
    };
    samples.put("attempt", &persisted, &record_codec());
    samples.put("term", &7_u64, &record_codec());
    samples.put("commits", &70_000_u64, &record_codec());
    let lease = PersistedLease {
        until_boot_ms: 70_000,
        boot_id: 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef,
    };
    samples.put("lease", &lease, &record_codec());
    let raw: Codec<String> = Codec {
        encode: |text| text.clone().into_bytes(),
        decode: |bytes| String::from_utf8(bytes.to_vec()).map_err(|error| error.to_string()),
    };
    let names = [ASSIGNMENTS.name(), PROGRESS.name(), META.name()];
    samples.put("tables", &names.join(" "), &raw);
    samples.put("key", &fixtures::attempt_id().to_string(), &raw);
    let golden = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden");
    samples.check(&golden, "state_db");
}

#[test]
fn join_token_matches_the_golden_file() {
    let token = JoinToken {
        role: model::nodes::NodeRole::Worker,
        ca: [7; 32],
        id: "id".into(),
        secret: "secret".into(),
        heads: vec!["head1:8443".into()],
    };
    let text: Codec<JoinToken> = Codec {
        encode: |token| token.encode().into_bytes(),
        decode: |bytes| {
            JoinToken::decode(str::from_utf8(bytes).unwrap()).map_err(|error| error.to_string())
        },
    };
    let mut samples = Samples::default();
    samples.put("token", &token, &text);
    samples.check(
        &PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden"),
        "join_token",
    );
}
