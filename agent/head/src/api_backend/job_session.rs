//! Job sessions: converts between the messages of the API and those of a worker.

use api::backend::sessions::{
    self, ClientMessage, EndReason, Input, NodeSession, OpenSession, Output, ProcessExit,
    SessionEnd, SessionError, SessionInfo, SessionRequest,
};
use futures_util::stream;
use model::text::truncated;
use tokio::sync::mpsc;
use transport::duplex;
use transport::limits::CHUNK_BYTES_MAX;
use transport::message::{
    Chunk, JobInput, JobOutput, JobSessionEnd, JobSessionKind, JobSessionRequest,
    JobSessionResponse, LogStart, Program, StreamRequest, WindowSize,
};

use super::worker_client;
use crate::sessions::Sessions;

/// Opens a session on the attempt's node.
pub(super) async fn open(
    sessions: &Sessions,
    open: OpenSession,
) -> Result<NodeSession, SessionError> {
    let request = StreamRequest::JobSession(JobSessionRequest {
        owner: open.owner,
        attempt: open.attempt,
        kind: kind(open.request),
    });
    let call = worker_client::call(sessions, open.node, request);
    let (response, stream) = call.await.map_err(SessionError::Backend)?;
    let (terminal, [stdout_offset, stderr_offset]) = match response {
        JobSessionResponse::Opened { terminal, offsets } => (terminal, offsets),
        JobSessionResponse::NotRunning => return Err(SessionError::NotRunning),
        JobSessionResponse::Busy(reason) => return Err(SessionError::Busy(truncated(reason))),
        JobSessionResponse::Failed(reason) => return Err(SessionError::Failed(truncated(reason))),
    };
    let (sender, receiver) = duplex::split(stream);
    tokio::spawn(async move {
        tokio::select! {
            _ = send_input(open.input, &sender) => {}
            () = sender.closed() => {}
        }
    });
    let next = |mut receiver: duplex::Receiver<JobOutput>| async move {
        Some((output(receiver.receive().await?), receiver))
    };
    Ok(NodeSession {
        info: SessionInfo {
            attempt: open.attempt.to_string(),
            terminal,
            stdout_offset,
            stderr_offset,
        },
        output: Box::pin(stream::unfold(receiver, next)),
    })
}

async fn send_input(
    mut input: mpsc::Receiver<Input>,
    sender: &mpsc::Sender<JobInput>,
) -> Result<(), mpsc::error::SendError<JobInput>> {
    while let Some(next) = input.recv().await {
        let message = match next {
            Input::Data(data) => {
                for chunk in data.chunks(CHUNK_BYTES_MAX) {
                    let chunk = Chunk(data.slice_ref(chunk));
                    sender.send(JobInput::Data(chunk)).await?;
                }
                continue;
            }
            Input::Control(ClientMessage::Eof) => JobInput::Eof,
            Input::Control(ClientMessage::Resize(size)) => JobInput::Resize(window_size(size)),
            Input::Control(ClientMessage::Signal { signal }) => JobInput::Signal(signal as u8),
        };
        sender.send(message).await?;
    }
    Ok(())
}

fn kind(request: SessionRequest) -> JobSessionKind {
    let start = |offset: Option<i64>| match offset {
        None => LogStart::BeforeEnd(0),
        Some(offset @ ..0) => LogStart::BeforeEnd(offset.unsigned_abs()),
        Some(offset @ 0..) => LogStart::Offset(offset.unsigned_abs()),
    };
    match request {
        SessionRequest::Exec(exec) => JobSessionKind::Exec {
            program: match exec.program {
                sessions::Program::Argv(argv) => Program::Argv(argv),
                sessions::Program::Shell => Program::Shell,
                sessions::Program::CommandLine(line) => Program::CommandLine(line),
                sessions::Program::Sftp => Program::Sftp,
            },
            env: exec.env.into_iter().collect(),
            terminal: exec.terminal.map(window_size),
        },
        SessionRequest::Attach(attach) => JobSessionKind::Attach {
            stdout: start(attach.stdout_offset),
            stderr: start(attach.stderr_offset),
        },
        SessionRequest::Forward { port } => JobSessionKind::Forward { port },
    }
}

fn window_size(sessions::WindowSize { rows, columns }: sessions::WindowSize) -> WindowSize {
    WindowSize { rows, columns }
}

fn output(message: JobOutput) -> Output {
    match message {
        JobOutput::Stdout(chunk) => Output::Stdout(chunk.0),
        JobOutput::Stderr(chunk) => Output::Stderr(chunk.0),
        JobOutput::Eof => Output::Eof,
        JobOutput::End(end) => Output::End(match end {
            JobSessionEnd::Exited { code, signal } => {
                let message = format!("the process has exited with code {code}");
                SessionEnd {
                    exit: Some(ProcessExit { code, signal }),
                    ..SessionEnd::new(EndReason::Exited, message)
                }
            }
            JobSessionEnd::Closed => SessionEnd::new(EndReason::Closed, "the connection is closed"),
            JobSessionEnd::JobEnded => SessionEnd::new(EndReason::JobEnded, "the job has ended"),
            JobSessionEnd::Failed(reason) => SessionEnd::new(EndReason::Failed, truncated(reason)),
        }),
    }
}
