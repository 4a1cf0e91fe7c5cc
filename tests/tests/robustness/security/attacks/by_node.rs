//! Attacks by a node with a valid certificate, which sends false information.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use model::files::disk_usage::DiskUsage;
use model::jobs::assignment::{Assignment, AttemptEvent, AttemptRef, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::nodes::{NodeInfo, RuntimeKind};
use model::projects::quota::QuotaSubject;
use model::unit::{Bytes as Size, MilliCpus, Timestamp};
use model::{AttemptId, FencingToken, JobId, Resources};
use tokio::time::{Instant, timeout_at};
use transport::message::{
    Hello, SecretRequest, SecretRequestKind, SecretResponse, StreamRequest, ToHead, ToWorker,
    WorkerCommand,
};
use transport::{Connection, Endpoint, Protocol, Stream, TransportError, codec, limits};

use super::{Attacker, repeat};
use crate::security::users::USERS;

const PAUSE: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);
/// Fencing tokens that are guessed per message.
const FENCING_TOKENS: u64 = 200;
/// Shortest status update in bytes.
const REPORT_BYTES: usize = 8;

/// Returns the messages to send with a heartbeat, given its number and the new assignments.
type Messages = fn(&Attacker, u64, &[Assignment]) -> Vec<Bytes>;

/// Offers more CPUs than any host has, and reports its attempts with impossible times and the
/// highest possible usage.
pub(super) async fn false_clock_and_usage(attacker: Attacker) -> anyhow::Result<()> {
    run_session(attacker, excessive_resources(), PAUSE, |_, _, assigned| {
        let reports = assigned.iter().flat_map(|assignment| {
            let (attempt, token) = (assignment.attempt, assignment.fencing_token);
            let event = [
                AttemptEvent::Running(StartInfo::default()),
                AttemptEvent::Exited(exit_report(String::new())),
            ];
            event.map(|event| StatusUpdate {
                attempt,
                fencing_token: token,
                event,
            })
        });
        vec![encode(&ToHead::StatusUpdates(reports.collect()))]
    })
    .await
}

/// Reports half a pebibyte of disk usage for every other user and project.
pub(super) async fn forged_disk_usage(attacker: Attacker) -> anyhow::Result<()> {
    run_session(attacker, NodeInfo::default(), PAUSE, |_, number, _| {
        let bytes = Size((1 << 49) - number);
        let users = USERS.map(|name| QuotaSubject::User(name.into()));
        let projects = ["default", "trial"].map(|name| QuotaSubject::Project(name.into()));
        let by_subject = users.into_iter().chain(projects);
        let by_subject: BTreeMap<QuotaSubject, Size> =
            by_subject.map(|holder| (holder, bytes)).collect();
        vec![encode(&ToHead::DiskUsage(DiskUsage { by_subject }))]
    })
    .await
}

/// Reports that jobs on other nodes have exited, with guessed fencing tokens.
pub(super) async fn forged_status_updates(attacker: Attacker) -> anyhow::Result<()> {
    run_session(
        attacker,
        NodeInfo::default(),
        PAUSE,
        |attacker, number, _| {
            let reports = guessed(attacker, number).map(|held| StatusUpdate {
                attempt: held.attempt,
                fencing_token: held.fencing_token,
                event: AttemptEvent::Exited(exit_report("forged".into())),
            });
            vec![encode(&ToHead::StatusUpdates(reports.collect()))]
        },
    )
    .await
}

/// Sends frames of the maximum size, full of the shortest status updates.
pub(super) async fn status_update_flood(attacker: Attacker) -> anyhow::Result<()> {
    static FRAME: OnceLock<Bytes> = OnceLock::new();
    run_session(attacker, NodeInfo::default(), PAUSE * 5, |_, _, _| {
        let frame = FRAME.get_or_init(|| {
            let report = StatusUpdate {
                attempt: AttemptId::default(),
                fencing_token: FencingToken(0),
                event: AttemptEvent::Running(StartInfo::default()),
            };
            let count = limits::FRAME_MAX / REPORT_BYTES - 1;
            encode(&ToHead::StatusUpdates(vec![report; count]))
        });
        vec![frame.clone()]
    })
    .await
}

/// Sends texts of the maximum frame size in every field that a node may set.
pub(super) async fn long_messages(attacker: Attacker) -> anyhow::Result<()> {
    run_session(
        attacker,
        excessive_resources(),
        PAUSE * 5,
        |attacker, number, assigned| {
            let text = format!("{number}{}", "x".repeat(limits::FRAME_MAX - 1_000));
            let assigned_attempt = assigned.first().map(|assignment| AttemptRef {
                attempt: assignment.attempt,
                fencing_token: assignment.fencing_token,
            });
            let held = assigned_attempt.or_else(|| guessed(attacker, number).next());
            let report = held.map(|held| StatusUpdate {
                attempt: held.attempt,
                fencing_token: held.fencing_token,
                event: AttemptEvent::Exited(exit_report(text.clone())),
            });
            let reports = report.into_iter().collect();
            vec![
                encode(&ToHead::Condition(Some(text))),
                encode(&ToHead::StatusUpdates(reports)),
            ]
        },
    )
    .await
}

/// Requests the secrets of jobs on other nodes, with guessed fencing tokens.
pub(super) async fn secrets_of_others(attacker: Attacker) -> anyhow::Result<()> {
    repeat(
        attacker.clone(),
        attacker.heads(),
        SECOND,
        |attacker, number| async move {
            let head = number % attacker.heads();
            let Ok((connection, _session)) = open(&attacker, head, NodeInfo::default()).await
            else {
                return Ok(());
            };
            for number in 0.. {
                for held in guessed(&attacker, number) {
                    for kind in [
                        SecretRequestKind::Files,
                        SecretRequestKind::Registry(0),
                        SecretRequestKind::Inputs,
                    ] {
                        match request_secret(
                            &connection,
                            SecretRequest {
                                attempt: held,
                                kind,
                            },
                        )
                        .await
                        {
                            Ok(Some(
                                SecretResponse::Files(_) | SecretResponse::Registry(Some(_)),
                            )) => {
                                bail!("another node received the secrets of {held:?}");
                            }
                            Ok(_) => attacker.count(),
                            Err(_) => return Ok(()),
                        }
                    }
                }
            }
            Ok(())
        },
    )
    .await
}

async fn request_secret(
    connection: &Connection,
    request: SecretRequest,
) -> Result<Option<SecretResponse>, TransportError> {
    let mut stream = connection.open().await?;
    stream.sender.send(&StreamRequest::Secrets(request)).await?;
    stream.sender.finish()?;
    stream.receiver.receive().await
}

/// Opens sessions with many streams, and sends nothing.
pub(super) async fn idle_sessions(attacker: Attacker) -> anyhow::Result<()> {
    repeat(
        attacker.clone(),
        attacker.heads(),
        SECOND,
        |attacker, number| async move {
            let head = number % attacker.heads();
            let Ok((connection, _session)) = open(&attacker, head, excessive_resources()).await
            else {
                return Ok(());
            };
            let mut streams = Vec::new();
            while let Ok(Ok(mut stream)) = tokio::time::timeout(SECOND, connection.open()).await {
                // The first frame makes the stream visible to the head, which waits for the next
                // one.
                if stream.sender.send_bytes(&[]).await.is_err() {
                    break;
                }
                attacker.count();
                streams.push(stream);
            }
            connection.closed().await;
            Ok(())
        },
    )
    .await
}

/// Connects and disconnects repeatedly, with different node information each time.
pub(super) async fn flapping(attacker: Attacker) -> anyhow::Result<()> {
    repeat(
        attacker.clone(),
        attacker.heads(),
        PAUSE / 2,
        |attacker, number| async move {
            let info = NodeInfo {
                version: format!("0.0.{number}"),
                ..excessive_resources()
            };
            if let Ok((connection, mut session)) =
                open(&attacker, number % attacker.heads(), info).await
            {
                let _ = session.sender.send(&ToHead::Heartbeat(0)).await;
                let _ = tokio::time::timeout(PAUSE, session.receiver.receive::<ToWorker>()).await;
                connection.close("disconnecting");
            }
            Ok(())
        },
    )
    .await
}

/// Keeps a session with every head, and sends messages with each heartbeat.
async fn run_session(
    attacker: Attacker,
    info: NodeInfo,
    pause: Duration,
    messages: Messages,
) -> anyhow::Result<()> {
    repeat(
        attacker.clone(),
        attacker.heads(),
        SECOND,
        move |attacker, number| {
            let info = info.clone();
            async move {
                // Reconnects after every error.
                let _ =
                    keep_session(&attacker, number % attacker.heads(), info, pause, messages).await;
                Ok(())
            }
        },
    )
    .await
}

async fn keep_session(
    attacker: &Attacker,
    head: usize,
    info: NodeInfo,
    pause: Duration,
    messages: Messages,
) -> Result<(), TransportError> {
    let (_connection, mut session) = open(attacker, head, info).await?;
    let (mut assigned, mut term) = (Vec::new(), 0);
    for number in 0.. {
        session.sender.send(&ToHead::Heartbeat(number)).await?;
        for message in messages(attacker, number, &std::mem::take(&mut assigned)) {
            session.sender.send_bytes(&message).await?;
            attacker.count();
        }
        let next = Instant::now() + pause;
        while let Ok(received) =
            timeout_at(next, session.receiver.receive_authorized::<ToWorker>()).await
        {
            match received? {
                None => return Ok(()),
                Some(ToWorker::ConnectData) => {}
                Some(ToWorker::HeartbeatAck(ack)) => {
                    let term_now = ack.leader.map(|lead| lead.term);
                    if let Some(new) = term_now.filter(|new| *new > term) {
                        term = new;
                        let held = Vec::new();
                        session
                            .sender
                            .send(&ToHead::Attempts {
                                term,
                                attempts: held,
                            })
                            .await?;
                    }
                }
                Some(ToWorker::Command { command: order, .. }) => {
                    if let WorkerCommand::Assign(assignments) = order {
                        assigned.extend(assignments);
                    }
                }
            }
        }
    }
    Ok(())
}

async fn open(
    attacker: &Attacker,
    head: usize,
    info: NodeInfo,
) -> Result<(Connection, Stream), TransportError> {
    let node = attacker
        .node
        .as_ref()
        .ok_or(TransportError::Closed("not a node".into()))?;
    let endpoint = Endpoint::dialer(node)?;
    let connection = endpoint
        .connect(&attacker.peers[head], None, Protocol::Worker)
        .await?;
    let mut session = connection.open().await?;
    session
        .sender
        .send(&StreamRequest::Session(Hello { info, instance: 0 }))
        .await?;
    Ok((connection, session))
}

fn encode(message: &ToHead) -> Bytes {
    codec::encode(1, message)
        .map(|frame| frame.body)
        .unwrap_or_default()
}

/// Returns attempts of other nodes, each with a range of guessed fencing tokens.
fn guessed(attacker: &Attacker, number: u64) -> impl Iterator<Item = AttemptRef> {
    let jobs = attacker.jobs_of_others.to_vec();
    let fencing_tokens = number * FENCING_TOKENS..(number + 1) * FENCING_TOKENS;
    fencing_tokens.flat_map(move |token| {
        let held = |job: &u64| AttemptRef {
            attempt: JobId(*job).task().attempt(1),
            fencing_token: FencingToken(token),
        };
        jobs.iter().map(held).collect::<Vec<_>>()
    })
}

/// Returns more CPUs than any host has, and memory for only one job of the private data. A node
/// controls the jobs that are placed on it, so those whose results are checked must not fit.
fn excessive_resources() -> NodeInfo {
    NodeInfo {
        capacity: Some(Resources {
            cpu: MilliCpus(900_000),
            memory: model::limits::MEMORY_MIN,
            gpus: 0,
            ..Resources::default()
        }),
        runtime: RuntimeKind::Mock,
        ..NodeInfo::default()
    }
}

fn exit_report(message: String) -> ExitReport {
    let max = Size(u64::MAX);
    ExitReport {
        start_info: Some(StartInfo::default()),
        exited_at: Timestamp(5_000_000_000_000),
        outcome: Outcome::Failed,
        status: ExitStatus::default(),
        usage: Usage {
            cpu_micros: u64::MAX,
            memory: max,
            memory_peak: max,
            processes: u64::MAX,
            processes_peak: u64::MAX,
            gpu_percent: Some(u8::MAX),
            io_read: max,
            io_written: max,
        },
        message,
        results: None,
        not_started: None,
    }
}
