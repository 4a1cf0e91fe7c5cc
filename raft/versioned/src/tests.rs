//! A type before and after it has grown.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde::Deserialize;

use super::*;

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum OldCommand {
    Submit(Vec<(u32, String)>),
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct Job {
    cpus: u32,
    #[serde(default, with = "Since::<2>")]
    scratch: Option<u64>,
    name: String,
    #[serde(default, with = "OptionalSince::<2>")]
    watts: u32,
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Command {
    Submit(Vec<Job>),
    Pin(#[serde(with = "VariantSince::<2>")] u64),
    Move {
        #[serde(with = "VariantSince::<2>")]
        job: u64,
        to: String,
    },
    #[serde(with = "UnitVariantSince::<2>")]
    Compact,
}

/// Two jobs, of which only the last has these values.
fn submit(scratch: Option<u64>, watts: u32) -> Command {
    let plain = Job {
        cpus: 300,
        name: "align".into(),
        ..Job::default()
    };
    Command::Submit(vec![
        plain.clone(),
        Job {
            scratch,
            watts,
            ..plain
        },
    ])
}

fn old_bytes() -> Vec<u8> {
    postcard::to_vec(&OldCommand::Submit(vec![(300, "align".into()); 2])).unwrap()
}

fn encoded(reader: u8, command: &Command) -> Result<(u8, Vec<u8>), NeedsVersion> {
    let mut out = b"header".to_vec();
    let version = encode_for(reader, command, &mut out);
    let body = out.strip_prefix(b"header").unwrap().to_vec();
    assert_eq!(body.is_empty(), version.is_err());
    Ok((version?, body))
}

fn new_variants() -> [Command; 3] {
    let to = String::new();
    [
        Command::Pin(0),
        Command::Move { job: 0, to },
        Command::Compact,
    ]
}

#[test]
fn value_without_additions_keeps_its_bytes() {
    assert_eq!(encoded(NEWEST, &submit(None, 0)), Ok((1, old_bytes())));
    assert_eq!(decode(1, &old_bytes()), Ok(submit(None, 0)));
}

#[test]
fn each_addition_needs_its_version() {
    for command in new_variants().into_iter().chain([submit(Some(0), 0)]) {
        assert_eq!(encoded(1, &command), Err(NeedsVersion(2)));
        let (version, body) = encoded(NEWEST, &command).unwrap();
        assert_eq!(version, 2);
        assert_eq!(decode(version, &body), Ok(command));
    }
}

#[test]
fn optional_field_is_omitted_only_for_an_older_reader() {
    assert_eq!(encoded(1, &submit(None, 90)), Ok((1, old_bytes())));
    let (version, body) = encoded(2, &submit(None, 90)).unwrap();
    assert_eq!(decode(version, &body), Ok(submit(None, 90)));
}

#[test]
fn new_variant_cannot_claim_an_old_version() {
    for command in new_variants() {
        let (_, body) = encoded(NEWEST, &command).unwrap();
        assert_eq!(decode::<Command>(1, &body), Err(DecodeError::Malformed));
    }
}

#[test]
fn errors_tell_a_newer_release_from_damage() {
    let error = |version, body: &[u8]| decode::<Command>(version, body).unwrap_err();
    let body = old_bytes();
    assert_eq!(error(NEWEST + 1, &body), DecodeError::Newer(NEWEST + 1));
    assert_eq!(error(0, &body), DecodeError::Malformed);
    assert_eq!(error(1, &body[..5]), DecodeError::Truncated);
    assert_eq!(error(1, &body.repeat(2)), DecodeError::TrailingBytes);
}

#[test]
fn json_has_all_fields_and_may_lack_the_new_ones() {
    encoded(1, &submit(None, 0)).unwrap();
    let text = serde_json::to_string(&submit(Some(7), 90)).unwrap();
    assert_eq!(
        serde_json::from_str::<Command>(&text).unwrap(),
        submit(Some(7), 90)
    );
    let old: Job = serde_json::from_str(r#"{"cpus": 0, "name": ""}"#).unwrap();
    assert_eq!(old, Job::default());
}
