//! Golden samples of all stored records and all messages: see `raft/model/golden/README.md`.

#[path = "../../transport/tests/integration/golden/frame.rs"]
mod frame;
#[path = "../../model/tests/golden/harness.rs"]
mod harness;
mod messages;
mod released;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use model::history::accounting::{Actor, AuditEvent, AuditResult};
use model::users::UserName;
use model::{JobId, LogIndex, Table, Timestamp};
use openraft::{BasicNode, EntryPayload, Membership};

use super::stores::log_id;
use crate::log_store::keys as log_keys;
use crate::log_store::recovery::StoreId;
use crate::log_store::watermark::{AcknowledgedState, Watermark};
use crate::state_machine::keys::{self as state_keys, Block, IndexedField};
use crate::state_machine::load::AppliedState;
use crate::state_machine::segment::{Checksums, Record, Segment, SegmentInfo, Stage};
use crate::types::{Entry, LogId, Proposal, StoredMembership, Vote};
use crate::{codec, layout};
use harness::{Codec, Samples, variants};

fn golden() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden")
}

/// Encodes and decodes a record stored under a key.
macro_rules! record_under {
    ($key:expr) => {
        Codec {
            encode: |value| codec::encode(&$key, value),
            decode: |bytes| codec::decode(&$key, bytes),
        }
    };
    ($key:expr, $layout:ty) => {
        Codec {
            encode: |value| codec::encode(&$key, &<$layout>::from(*value)),
            decode: |bytes| codec::decode::<$layout>(&$key, bytes).map(Into::into),
        }
    };
}

fn membership() -> Membership<u64, BasicNode> {
    let node = |addr: &str| BasicNode { addr: addr.into() };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 17])];
    let nodes = BTreeMap::from([(1, node("a:1")), (17, node("b:2")), (18, node("c:3"))]);
    Membership::new(voters, nodes).unwrap()
}

fn proposal() -> Proposal {
    Proposal::new(
        Timestamp(1_700_000_000_000),
        2,
        Bytes::from_static(&[1, 20]),
    )
}

/// One entry of each payload type, all with the same log id.
fn entries() -> Vec<Entry> {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(proposal()),
        EntryPayload::Membership(membership()),
    ];
    let entry = |payload| Entry {
        log_id: log_id(3, 300),
        payload,
    };
    payloads.into_iter().map(entry).collect()
}

type Payload = EntryPayload<Proposal, openraft::Membership<u64, BasicNode>>;

fn kind(entry: &Entry) -> &'static str {
    let (name, _) = variants!(Payload: Blank, Normal, Membership);
    name(&entry.payload)
}

#[test]
fn record_encoding_matches_golden_files() {
    let mut samples = Samples::default();
    let (_, kinds) = variants!(Payload: Blank, Normal, Membership);
    samples.put_all(
        (kind, kinds),
        &entries(),
        &Codec {
            encode: |entry| codec::encode_entry(&log_keys::entry(300), entry),
            decode: |bytes| codec::decode_entry(&log_keys::entry(300), bytes),
        },
    );
    let owner = StoreId {
        node: 17,
        incarnation: [7; 16],
    };
    samples.put("owner", &owner, &record_under!(log_keys::STORE_ID));
    let committed: Vote = Vote::new_committed(7, 17);
    let vote: Codec<Vote> = record_under!(log_keys::VOTE, layout::Vote);
    samples.put("vote", &Vote::new(7, 17), &vote);
    samples.put("vote.committed", &committed, &vote);
    let purged: Codec<LogId> = record_under!(log_keys::PURGED, layout::LogId);
    samples.put("purged", &log_id(3, 300), &purged);
    let none: Option<layout::LogId> = None;
    samples.put(
        "committed",
        &Some(layout::LogId::from(log_id(3, 300))),
        &record_under!(log_keys::COMMITTED),
    );
    samples.put("committed.none", &none, &record_under!(log_keys::COMMITTED));
    let peers = BTreeMap::from([(1_u64, [8_u8; 16])]);
    samples.put("peers", &peers, &record_under!(log_keys::PEERS));
    let applied = AppliedState {
        last: Some(log_id(3, 300)),
        membership: StoredMembership::new(Some(log_id(1, 2)), membership()),
    };
    samples.put("applied", &applied, &record_under!(state_keys::APPLIED));
    samples.put(
        "first_event_index",
        &300_u64,
        &record_under!(state_keys::FIRST_EVENT_INDEX),
    );
    samples.put("state/CURRENT", &300_u64, &record_under!(*b"CURRENT"));
    keys(&mut samples);
    segments(&mut samples);
    samples.put("watermark", &acknowledged(), &watermark_file());
    samples.check(&golden(), "records");
}

/// The containers of the history. `raft/model/golden` has the records in them.
fn segments(samples: &mut Samples) {
    fn form<T: serde::Serialize + serde::de::DeserializeOwned>() -> Codec<T> {
        Codec {
            encode: model::format::encode,
            decode: |bytes| model::format::decode(bytes).map_err(|error| error.to_string()),
        }
    }
    let info = SegmentInfo {
        number: 1,
        offset: 2,
        bytes: 3,
        records: 4,
        jobs: 5,
        audit_events: 6,
        first_index: LogIndex(7),
        last_index: LogIndex(8),
        earliest: Timestamp(9),
        earliest_usage: Timestamp(13),
        latest: Timestamp(10),
        checksums: Checksums {
            before: 11,
            after: 12,
        },
        are_jobs_purged: true,
    };
    samples.put("segment_info", &info, &form());
    let stages = [Stage::Complete, Stage::JobsPurged, Stage::AllPurged];
    let headers = stages.map(|stage| (stage, info.checksums));
    samples.put("segment_headers", &headers, &form());
    let event = AuditEvent {
        details: Default::default(),
        time: Timestamp(9),
        actor: Actor::default(),
        request: "PUT /policy".into(),
        result: AuditResult::Done,
    };
    let segments = [
        Segment::Complete(vec![Record::Audit(LogIndex(7), event)]),
        Segment::AllPurged(Vec::new()),
        Segment::JobsPurged(Vec::new(), Vec::new()),
    ];
    samples.put_all(
        variants!(Segment: Complete, AllPurged, JobsPurged),
        &segments,
        &form(),
    );
}

/// The keys of all databases.
fn keys(samples: &mut Samples) {
    let raw: Codec<Vec<u8>> = Codec {
        encode: Vec::clone,
        decode: |bytes| Ok(bytes.to_vec()),
    };
    let mut put = |name: &str, key: &[u8]| samples.put(name, &key.to_vec(), &raw);
    put("key.log_entry", &log_keys::entry(300));
    put("key.store_id", log_keys::STORE_ID);
    put("key.vote", log_keys::VOTE);
    put("key.purged", log_keys::PURGED);
    put("key.committed", log_keys::COMMITTED);
    put("key.peers", log_keys::PEERS);
    put("key.applied", state_keys::APPLIED);
    put("key.first_event_index", state_keys::FIRST_EVENT_INDEX);
    for table in Table::ALL {
        put(&format!("key.{}", table.name()), &state_keys::table(table));
    }
    let (time, owner) = (Timestamp(1_700_000_000_000), UserName::from("alice"));
    put("key.finished_job", &state_keys::finished_job(JobId(300)));
    put("key.by_time", &state_keys::by_time(time, JobId(300)));
    put(
        "key.by_owner",
        &state_keys::by_owner(&owner, time, JobId(300)),
    );
    for (name, field) in [
        ("project", IndexedField::Project),
        ("queue", IndexedField::Queue),
        ("image", IndexedField::Image),
        ("state", IndexedField::State),
        ("tag", IndexedField::Tag),
    ] {
        let key = state_keys::by_index(field, "value", time, JobId(300));
        put(&format!("key.by_{name}"), &key);
    }
    put("key.purged_job", &state_keys::purged_job(JobId(300)));
    put(
        "key.task_ranges",
        &state_keys::task_ranges(JobId(300).task_at(7), 2),
    );
    put("key.segment_info", &state_keys::segment_info(300));
    put("key.open_records", &state_keys::open_records(300, 2));
    put("key.segment", &state_keys::segment(300));
    for block in [Block::Jobs, Block::Tasks, Block::Usage, Block::Audit] {
        put(
            &format!("key.block.{block:?}"),
            &state_keys::block(300, block),
        );
    }
    put("key.event", &state_keys::event(300));
}

fn acknowledged() -> AcknowledgedState {
    AcknowledgedState {
        last: Some((300, 3)),
        vote_term: 7,
    }
}

/// The watermark file without its trailing zeros.
fn watermark_file() -> Codec<AcknowledgedState> {
    Codec {
        encode: |expected| {
            let dir = tempfile::tempdir().unwrap();
            let (mut watermark, _) = Watermark::open(dir.path()).unwrap();
            watermark.vote(expected.vote_term).unwrap();
            let (index, term) = expected.last.unwrap();
            watermark.advance(log_id(term, index)).unwrap();
            let mut bytes = fs::read(dir.path().join("acknowledged")).unwrap();
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
            bytes.truncate(used);
            bytes
        },
        decode: |bytes| {
            let dir = tempfile::tempdir().unwrap();
            let mut bytes = bytes.to_vec();
            bytes.resize(2 * 4_096, 0);
            fs::write(dir.path().join("acknowledged"), bytes).unwrap();
            let opened = Watermark::open(dir.path()).map_err(|reason| reason.to_string())?;
            Ok(opened.1)
        },
    }
}
