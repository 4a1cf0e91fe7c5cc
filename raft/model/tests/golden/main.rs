//! Golden tests of everything that this package encodes: see `raft/model/golden/README.md`.
#![allow(clippy::unwrap_used, reason = "tests")]

mod availability_fixtures;
mod certificate_fixtures;
mod checkpoint_fixtures;
mod commands;
mod confinement;
mod enums;
mod fixtures;
mod harness;
mod image_fixtures;
mod notification_fixtures;
mod origins;
mod permissions;
mod policy_fixtures;
mod published_fixtures;
mod records;
mod result_fixtures;
mod safety;
mod schedule_fixtures;
mod scheduling_fixtures;
mod sign_on;
mod sizing_fixtures;
mod study_fixtures;
mod success;
mod upload_fixtures;
mod web_fixtures;

use std::path::PathBuf;

use harness::{Codec, Samples};
use model::format;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes and decodes records, commands and their parts.
fn form<T: Serialize + DeserializeOwned>() -> Codec<T> {
    Codec {
        encode: |value| format::encode(value),
        decode: |bytes| format::decode(bytes).map_err(|error| error.to_string()),
    }
}

fn check(samples: &Samples, file_name: &str) {
    let golden = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden");
    samples.check(&golden, file_name);
}

#[test]
fn command_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    commands::commands(&mut samples);
    check(&samples, "commands");
}

#[test]
fn reply_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    commands::replies(&mut samples);
    check(&samples, "replies");
}

#[test]
fn record_and_key_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    records::records(&mut samples);
    records::keys(&mut samples);
    check(&samples, "records");
}

#[test]
fn event_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    records::events(&mut samples);
    check(&samples, "events");
}

#[test]
fn enum_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    enums::enums(&mut samples);
    check(&samples, "enums");
}
