//! Golden file of every message between workers and heads: see `raft/model/golden/README.md`.

mod calls;
#[path = "../../../model/tests/golden/fixtures.rs"]
#[allow(
    dead_code,
    reason = "values for several crates; this one needs some of them"
)]
mod fixtures;
mod frame;
#[path = "../../../model/tests/golden/harness.rs"]
mod harness;
mod images;
mod job_session;
mod uploads;

use std::path::PathBuf;

use frame::framed;
use harness::{Samples, variants};
use model::jobs::assignment::AttemptEvent;
use model::jobs::usage_series::{GpuUsage, Traffic, UsagePoint};
use model::projects::quota::QuotaSubject;
use model::{ClusterId, NodeId};
use transport::message::{
    ArchiveKind, ByteRange, FileEntry, FileError, FileKind, FileOperation, FilesRequest,
    FilesResponse, HeadAddr, HeartbeatAck, Hello, JoinAccepted, JoinRequest, JoinResponse,
    LeaderLease, LogRequest, LogResponse, LogStart, LogStream, RegistryCredentials, RenewRequest,
    RenewResponse, SamplesRequest, SamplesResponse, SecretBytes, SecretFile, SecretRequest,
    SecretRequestKind, SecretResponse, StreamRequest, ToHead, ToWorker, UsageResponse,
    WindowUpdate, WorkerCommand,
};

#[test]
fn message_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    stream_requests(&mut samples);
    secrets(&mut samples);
    uploads::put(&mut samples);
    calls::put(&mut samples);
    session_messages(&mut samples);
    join_messages(&mut samples);
    files(&mut samples);
    job_session::opening(&mut samples);
    job_session::messages(&mut samples);
    images::put(&mut samples);
    let golden = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden");
    samples.check(&golden, "messages");
}

fn request(stream: LogStream, start: LogStart) -> LogRequest {
    LogRequest {
        requester: "bob".into(),
        attempt: fixtures::attempt_id(),
        stream,
        start,
        follow: true,
    }
}

fn stream_requests(samples: &mut Samples) {
    let starts = [LogStart::Offset(70_000), LogStart::BeforeEnd(5)];
    samples.put_all(variants!(LogStart: Offset, BeforeEnd), &starts, &framed());
    let streams = [LogStream::Stdout, LogStream::Stderr];
    samples.put_all(variants!(LogStream: Stdout, Stderr), &streams, &framed());
    let hello = Hello {
        instance: 0,
        info: fixtures::node_info(),
    };
    let instance = 300;
    samples.put(
        "Hello.instance",
        &Hello {
            instance,
            ..hello.clone()
        },
        &framed(),
    );
    let stream_requests = [
        StreamRequest::Session(hello),
        StreamRequest::Secrets(SecretRequest {
            attempt: fixtures::attempt_ref(),
            kind: SecretRequestKind::Registry(1),
        }),
        StreamRequest::Files(FilesRequest {
            root: Default::default(),
            requester: "bob".into(),
            attempt: fixtures::attempt_id(),
            owner: "alice".into(),
            path: "work/out.sam".into(),
            operation: FileOperation::Read,
        }),
        StreamRequest::Log {
            owner: "alice".into(),
            request: request(LogStream::Stdout, starts[1]),
        },
        StreamRequest::Usage {
            owner: "alice".into(),
            attempt: fixtures::attempt_id(),
        },
        StreamRequest::Samples(SamplesRequest::Latest(Vec::new())),
        StreamRequest::JobSession(job_session::request()),
        StreamRequest::Diagnostics,
        StreamRequest::RequestId("7f3a".into()),
        StreamRequest::Images,
        StreamRequest::ImageIds(vec!["quay.io/a/b:1".into()]),
        StreamRequest::OomKill(fixtures::attempt_ref()),
    ];
    samples.put_all(
        variants!(
            StreamRequest: Session, Secrets, Files, Log, Usage, Samples, JobSession, Diagnostics,
            RequestId, Images, ImageIds, OomKill
        ),
        &stream_requests,
        &framed(),
    );
    let responses = [
        LogResponse::Found { offset: 70_000 },
        LogResponse::Missing,
        LogResponse::Busy("busy".into()),
    ];
    samples.put_all(
        variants!(LogResponse: Found, Missing, Busy),
        &responses,
        &framed(),
    );
    samples.put("usage", &UsageResponse(Some(fixtures::usage())), &framed());
    usage_samples(samples);
    let diagnostics = transport::message::Diagnostics {
        config: "[log]".into(),
        log: "starting".into(),
    };
    samples.put("diagnostics", &diagnostics, &framed());
    let images = transport::message::NodeImages(vec![("quay.io/a/b:1".into(), 70_000)]);
    samples.put("node_images", &Some(images), &framed());
}

fn usage_samples(samples: &mut Samples) {
    samples.put("usage.none", &UsageResponse(None), &framed());
    let attempt = fixtures::attempt_id();
    let requests = [
        SamplesRequest::Series {
            owner: "alice".into(),
            attempt,
        },
        SamplesRequest::Follow {
            owner: "alice".into(),
            requester: "bob".into(),
            attempt,
        },
        SamplesRequest::Latest(vec![fixtures::attempt_ref()]),
    ];
    let all = variants!(SamplesRequest: Series, Follow, Latest);
    samples.put_all(all, &requests, &framed());
    let point = UsagePoint {
        end: model::Millis(1),
        length: model::Millis(2),
        cpu_micros: 3,
        cpu_peak: model::MilliCpus(4),
        memory: model::Bytes(5),
        memory_peak: model::Bytes(6),
        processes: 7,
        io_read: model::Bytes(8),
        io_written: model::Bytes(9),
        network: Some(Traffic {
            received: model::Bytes(10),
            sent: model::Bytes(11),
        }),
        gpu: Some(GpuUsage {
            busy: model::Millis(12),
            percent_peak: 13,
            memory_peak: model::Bytes(14),
        }),
    };
    let responses = [
        SamplesResponse::Points(vec![point]),
        SamplesResponse::Latest(vec![None, Some(point)]),
        SamplesResponse::Busy("busy".into()),
    ];
    let all = variants!(SamplesResponse: Points, Latest, Busy);
    samples.put_all(all, &responses, &framed());
}

fn secrets(samples: &mut Samples) {
    let secret_kinds = [
        SecretRequestKind::Files,
        SecretRequestKind::Registry(1),
        SecretRequestKind::Inputs,
        SecretRequestKind::Environment,
    ];
    samples.put_all(
        variants!(SecretRequestKind: Files, Registry, Inputs, Environment),
        &secret_kinds,
        &framed(),
    );
    let file = SecretFile {
        name: "password".into(),
        value: SecretBytes(b"hunter2".to_vec()),
    };
    let login = RegistryCredentials {
        host: "registry.lab:5000".into(),
        login: "alice".into(),
        password: SecretBytes(b"hunter3".to_vec()),
        credential_id: "user alice/lab 7".into(),
    };
    let responses = [
        SecretResponse::Files(vec![file]),
        SecretResponse::Registry(Some(login)),
        SecretResponse::Rejected("there is no secret db".into()),
        SecretResponse::UnknownAttempt,
    ];
    let all = variants!(SecretResponse: Files, Registry, Rejected, UnknownAttempt);
    samples.put_all(all, &responses, &framed());
}

fn files(samples: &mut Samples) {
    let archives = [ArchiveKind::Tar, ArchiveKind::TarGz, ArchiveKind::Zip];
    samples.put_all(
        variants!(ArchiveKind: Tar, TarGz, Zip),
        &archives,
        &framed(),
    );
    let operations = [
        FileOperation::List {
            after: Some("a".into()),
            limit: 1_000,
        },
        FileOperation::Read,
        FileOperation::Archive(ArchiveKind::Zip),
        FileOperation::Write {
            limit: 70_000,
            quotas: vec![model::files::disk_usage::RemainingQuota {
                subject: QuotaSubject::User("ada".into()),
                bytes: model::Bytes(80_000),
                reported: model::Bytes(300),
            }],
        },
        FileOperation::Remove,
        FileOperation::Records(uploads::record_query()),
        FileOperation::Unpack,
        FileOperation::Probe,
        FileOperation::Fingerprints(vec![model::files::fingerprint::AskedPath {
            path: "reads/a.fq".into(),
            is_output: true,
        }]),
    ];
    samples.put_all(
        variants!(FileOperation: List, Read, Archive, Write, Remove, Records, Unpack, Probe,
            Fingerprints),
        &operations,
        &framed(),
    );
    let kinds = [
        FileKind::File,
        FileKind::Directory,
        FileKind::Link,
        FileKind::Other,
    ];
    samples.put_all(
        variants!(FileKind: File, Directory, Link, Other),
        &kinds,
        &framed(),
    );
    file_errors(samples);
    file_responses(samples);
}

fn file_responses(samples: &mut Samples) {
    use model::files::fingerprint::{Fingerprint, Fingerprints};
    let entry = FileEntry {
        name: "out.sam".into(),
        kind: FileKind::Link,
        size: 300,
        modified_ms: 1_700_000_000_000,
        mode: 0o640,
        target: Some("b".into()),
    };
    let responses = [
        FilesResponse::Listed {
            entries: vec![entry],
            more: true,
        },
        FilesResponse::Content {
            length: 70_000,
            version: 300,
        },
        FilesResponse::Archive,
        FilesResponse::Ready,
        FilesResponse::WindowUpdate(1),
        FilesResponse::Done { bytes: 70_000 },
        FilesResponse::Error {
            code: FileError::NoSpace,
            message: "full".into(),
        },
        FilesResponse::Fingerprints(Fingerprints {
            has_stamps: true,
            paths: vec![
                Fingerprint::Missing,
                Fingerprint::Found {
                    digest: [7; 16],
                    changed_at: 300,
                    folders_changed_at: 7,
                    folder: Some(8),
                    has_entries: true,
                    outward_link: Some("b".into()),
                },
                Fingerprint::Unreadable("denied".into()),
            ],
        }),
    ];
    samples.put_all(
        variants!(FilesResponse: Listed, Content, Archive, Ready, WindowUpdate, Done,
            Error, Fingerprints),
        &responses,
        &framed(),
    );
    let range = ByteRange {
        offset: 300,
        length: 70_000,
    };
    samples.put("byte_range", &range, &framed());
    samples.put("window_update", &WindowUpdate(1), &framed());
}

fn file_errors(samples: &mut Samples) {
    let file_errors = [
        FileError::NoDirectory,
        FileError::NotFound,
        FileError::InvalidPath,
        FileError::IsDirectory,
        FileError::NotDirectory,
        FileError::NotFile,
        FileError::PermissionDenied,
        FileError::TooLarge,
        FileError::NoSpace,
        FileError::Retry,
        FileError::Failed,
    ];
    samples.put_all(
        variants!(FileError: NoDirectory, NotFound, InvalidPath, IsDirectory, NotDirectory,
            NotFile, PermissionDenied, TooLarge, NoSpace, Retry, Failed),
        &file_errors,
        &framed(),
    );
}

fn session_messages(samples: &mut Samples) {
    let to_head = [
        ToHead::Heartbeat(300),
        ToHead::Attempts {
            term: 7,
            attempts: vec![fixtures::attempt_ref()],
        },
        ToHead::StatusUpdates(vec![
            fixtures::status_update(AttemptEvent::Running(fixtures::start_info())),
            fixtures::status_update(AttemptEvent::Exited(fixtures::exit_report())),
        ]),
        ToHead::Condition(Some("no runc".into())),
        ToHead::DiskUsage(fixtures::disk_usage()),
        ToHead::Certificate(Default::default()),
        ToHead::Warnings(transport::message::NodeWarnings {
            clock_offset_seconds: -300,
            degraded: Some("no GPUs".into()),
            ..Default::default()
        }),
    ];
    samples.put_all(
        variants!(
            ToHead: Heartbeat, Attempts, StatusUpdates, Condition, DiskUsage, Certificate, Warnings
        ),
        &to_head,
        &framed(),
    );
    let copies = ToHead::Warnings(transport::message::NodeWarnings {
        lacks_overlays: true,
        ..Default::default()
    });
    samples.put("warnings.lacks_overlays", &copies, &framed());
    let space = transport::message::DiskSpace {
        size_bytes: 70_000,
        available_bytes: 300,
    };
    let disks = ToHead::Warnings(transport::message::NodeWarnings {
        disks: transport::message::NodeDisks {
            own: Some(space),
            volumes: vec![("nas".into(), space)],
        },
        ..Default::default()
    });
    samples.put("warnings.disks", &disks, &framed());
    let commands = [
        WorkerCommand::Assign(vec![fixtures::assignment()]),
        WorkerCommand::Stop(vec![fixtures::stop()]),
        WorkerCommand::AckRunning(vec![fixtures::attempt_ref()]),
        WorkerCommand::AckExited(vec![fixtures::attempt_ref()]),
        WorkerCommand::Control(vec![(fixtures::attempt_ref(), fixtures::desired_state())]),
        WorkerCommand::Recall(vec![fixtures::attempt_ref()]),
    ];
    let all = variants!(WorkerCommand: Assign, Stop, AckRunning, AckExited, Control, Recall);
    samples.put_all(all, &commands, &framed());
    let ack = HeartbeatAck {
        app_idle_timeout: Default::default(),
        time: None,
        number: 300,
        leader: Some(LeaderLease {
            term: 7,
            lease_ms: 10_000,
        }),
        heartbeat_ms: 250,
        idle: Default::default(),
        certificate: Default::default(),
        cluster_version: Some(1),
        heads: heads(),
    };
    let time = Some(model::Timestamp(1_700_000_000_000));
    samples.put(
        "HeartbeatAck.time",
        &HeartbeatAck {
            time,
            ..ack.clone()
        },
        &framed(),
    );
    samples.put(
        "HeartbeatAck.app_idle_timeout",
        &HeartbeatAck {
            app_idle_timeout: model::Millis(7_200_000),
            ..ack.clone()
        },
        &framed(),
    );
    let command = ToWorker::Command {
        term: 7,
        command: commands[1].clone(),
    };
    let to_worker = [ToWorker::HeartbeatAck(ack), command, ToWorker::ConnectData];
    samples.put_all(
        variants!(ToWorker: HeartbeatAck, Command, ConnectData),
        &to_worker,
        &framed(),
    );
}

fn heads() -> Vec<HeadAddr> {
    vec![HeadAddr {
        node: NodeId(17),
        addr: "head1:8443".into(),
    }]
}

fn join_messages(samples: &mut Samples) {
    let request = JoinRequest {
        token: "jt".into(),
        secret: "s".into(),
        name: "node7".into(),
        request_pem: "PEM".into(),
        names: vec!["node7.lab".into()],
        info: fixtures::node_info(),
    };
    samples.put("join", &request, &framed());
    let accepted = JoinAccepted {
        cluster: ClusterId([9; 16]),
        node: NodeId(17),
        head: true,
        certificate_pem: "CERT".into(),
        ca_pem: "CA".into(),
        ca_key_pem: Some("KEY".into()),
        heads: heads(),
    };
    let responses = [
        JoinResponse::Accepted(accepted),
        JoinResponse::Rejected("used".into()),
        JoinResponse::Retry("no leader".into()),
    ];
    let all = variants!(JoinResponse: Accepted, Rejected, Retry);
    samples.put_all(all, &responses, &framed());
    let request = RenewRequest {
        node: NodeId(17),
        request_pem: request.request_pem,
        names: request.names,
    };
    samples.put("renew", &request, &framed());
    let responses = [
        RenewResponse::Issued {
            certificate_pem: "CERT".into(),
            ca_pem: "CA".into(),
        },
        RenewResponse::Rejected("removed".into()),
    ];
    let all = variants!(RenewResponse: Issued, Rejected);
    samples.put_all(all, &responses, &framed());
}
