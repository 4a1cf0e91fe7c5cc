//! Samples of the messages about uploads, and about the files of many tasks or of a volume.

use model::LogIndex;
use model::files::published::PublishedFolder;
use model::files::record::{Position, Record, RecordKind, RecordQuery, Section, Tail};
use model::files::upload::{Blob, Content, Digest, Installed, Part, Upload};
use model::users::FileRoot;
use transport::message::{LogStream, UploadError, UploadOperation, UploadRequest, UploadResponse};

use super::fixtures;
use super::frame::framed;
use super::harness::{Samples, variants};

pub(super) fn record_query() -> RecordQuery {
    RecordQuery {
        further: vec![fixtures::attempt_id()],
        logs: vec![LogStream::Stderr],
        tail: Some(Tail {
            lines: 8,
            bytes: 2_000,
        }),
        resume: Some(Position {
            path: "work/a".into(),
            offset: 70_000,
        }),
        ..RecordQuery::default()
    }
}

pub(super) fn put(samples: &mut Samples) {
    let digest = Digest([7; 32]);
    let blob = Blob {
        digest,
        size: 70_000,
    };
    let parts = vec![Part { blob, entries: 3 }];
    let operations = [
        UploadOperation::Describe(digest),
        UploadOperation::Read(blob),
        UploadOperation::Write(blob),
        UploadOperation::Entry,
        UploadOperation::Built(Installed::default(), parts.clone()),
        UploadOperation::Missing(digest),
        UploadOperation::Backlog,
        UploadOperation::Find(vec![blob]),
        UploadOperation::PinImage("tool".into(), None),
        UploadOperation::SaveImage(model::files::stored_image::ImageDraft {
            config: "{}".into(),
            layers: vec![(blob.digest, 9, vec![blob])],
        }),
        UploadOperation::SaveCheckpoint(blob.digest, vec![Part { blob, entries: 0 }]),
    ];
    let names = variants!(UploadOperation: Describe, Read, Write, Entry, Built, Missing,
        Backlog, Find, PinImage, SaveImage, SaveCheckpoint);
    samples.put_all(names, &operations, &framed());
    let request = UploadRequest {
        user: "alice".into(),
        attempt: Some(fixtures::attempt_ref()),
        index: LogIndex(900),
        operation: UploadOperation::Entry,
    };
    samples.put("upload.request", &request, &framed());
    let upload = Upload {
        name: "proj".into(),
        content: Content::Files,
        parts: parts.into(),
        is_complete: true,
        used_at: model::Timestamp(5),
        lost_at: None,
    };
    let responses = [
        UploadResponse::Done,
        UploadResponse::Upload(upload),
        UploadResponse::Missing(vec![blob]),
        UploadResponse::Backlog(300, false),
        UploadResponse::Backlog(300, true),
        UploadResponse::Pin(None),
    ];
    samples.put_all(
        variants!(UploadResponse: Done, Upload, Missing, Backlog, Pin),
        &responses,
        &framed(),
    );
    let errors = [
        UploadError::unavailable("behind"),
        UploadError::NoSpace,
        UploadError::Rejected("no".into()),
    ];
    samples.put_all(
        variants!(UploadError: Unavailable, NoSpace, Rejected),
        &errors,
        &framed(),
    );

    let roots = [
        FileRoot::Attempt,
        FileRoot::Shared(None),
        FileRoot::Volume {
            host_path: "/data".into(),
            ids: None,
        },
        FileRoot::Published {
            host_path: "/data".into(),
            ids: None,
            folder: published_folder(),
        },
    ];
    samples.put_all(
        variants!(FileRoot: Attempt, Shared, Volume, Published),
        &roots,
        &framed(),
    );
    put_records(samples);
}

pub(super) fn published_folder() -> PublishedFolder {
    PublishedFolder {
        volume: "nas".into(),
        path: "study/7/1_liver".into(),
        list: Blob {
            digest: Digest([7; 32]),
            size: 90,
        },
    }
}

fn put_records(samples: &mut Samples) {
    let section = Section {
        offset: 1,
        length: 2,
        size: 3,
        modified_ms: 4,
        is_executable: true,
    };
    let kinds = [
        RecordKind::File(section),
        RecordKind::Directory,
        RecordKind::Link("a".into()),
        RecordKind::Absent,
        RecordKind::Removed,
        RecordKind::Unreadable("no".into()),
        RecordKind::End,
        RecordKind::Details(model::files::record::Details {
            mode: Some(0o600),
            is_input: true,
            is_uploaded: true,
        }),
        RecordKind::Attributes(Default::default()),
        RecordKind::Omitted,
        RecordKind::Evicted,
        RecordKind::Changed("nas/7/bam was changed".into()),
    ];
    let names = variants!(RecordKind: File, Directory, Link, Absent, Removed, Unreadable, End,
        Details, Attributes, Omitted, Evicted, Changed);
    samples.put(
        "record_query.with_attributes",
        &RecordQuery {
            with_attributes: true,
            names_inputs: true,
            follows_links: true,
            kept: vec!["work/out".into()],
            ..record_query()
        },
        &framed(),
    );
    samples.put_all(names, &kinds, &framed());
    samples.put(
        "record_query.with_details",
        &RecordQuery {
            with_details: true,
            only_written: true,
            marks_uploads: true,
            extent: model::files::record::Extent::Children,
            ..record_query()
        },
        &framed(),
    );
    samples.put(
        "record",
        &Record {
            path: "work".into(),
            kind: RecordKind::Directory,
        },
        &framed(),
    );
}
