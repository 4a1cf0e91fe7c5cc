//! Golden samples of job sessions.

use bytes::Bytes;
use transport::duplex::Frame;
use transport::message::{
    Chunk, JobInput, JobOutput, JobSessionEnd, JobSessionKind, JobSessionRequest,
    JobSessionResponse, LogStart, Program, WindowSize,
};

use super::harness::{Samples, variants};
use super::{fixtures, framed};

const SIZE: WindowSize = WindowSize {
    rows: 24,
    columns: 200,
};

pub(super) fn request() -> JobSessionRequest {
    JobSessionRequest {
        owner: "alice".into(),
        attempt: fixtures::attempt_id(),
        kind: JobSessionKind::Forward { port: 8888 },
    }
}

pub(super) fn opening(samples: &mut Samples) {
    let programs = [
        Program::Argv(vec!["ls".into(), "-l".into()]),
        Program::Shell,
        Program::CommandLine("ls -l".into()),
        Program::Sftp,
        Program::Step,
    ];
    let names = variants!(Program: Argv, Shell, CommandLine, Sftp, Step);
    samples.put_all(names, &programs, &framed());
    let kinds = [
        JobSessionKind::Exec {
            program: Program::Shell,
            env: vec![("TERM".into(), "xterm".into())],
            terminal: Some(SIZE),
        },
        JobSessionKind::Attach {
            stdout: LogStart::Offset(70_000),
            stderr: LogStart::BeforeEnd(5),
        },
        request().kind,
    ];
    let names = variants!(JobSessionKind: Exec, Attach, Forward);
    samples.put_all(names, &kinds, &framed());
    let responses = [
        JobSessionResponse::Opened {
            terminal: true,
            offsets: [70_000, 5],
        },
        JobSessionResponse::NotRunning,
        JobSessionResponse::Busy("busy".into()),
        JobSessionResponse::Failed("refused".into()),
    ];
    let names = variants!(JobSessionResponse: Opened, NotRunning, Busy, Failed);
    samples.put_all(names, &responses, &framed());
}

pub(super) fn messages(samples: &mut Samples) {
    type InputFrame = Frame<JobInput>;
    let chunk = || Chunk(Bytes::from_static(b"ls\n"));
    let inputs = [
        JobInput::Data(chunk()),
        JobInput::Eof,
        JobInput::Resize(SIZE),
        JobInput::Signal(2),
    ];
    let names = variants!(JobInput: Data, Eof, Resize, Signal);
    samples.put_all(names, &inputs, &framed());
    let outputs = [
        JobOutput::Stdout(chunk()),
        JobOutput::Stderr(chunk()),
        JobOutput::Eof,
        JobOutput::End(JobSessionEnd::Closed),
    ];
    let names = variants!(JobOutput: Stdout, Stderr, Eof, End);
    samples.put_all(names, &outputs, &framed());
    let ends = [
        JobSessionEnd::Exited {
            code: 130,
            signal: Some(2),
        },
        JobSessionEnd::Closed,
        JobSessionEnd::JobEnded,
        JobSessionEnd::Failed("unreadable".into()),
    ];
    let names = variants!(JobSessionEnd: Exited, Closed, JobEnded, Failed);
    samples.put_all(names, &ends, &framed());
    let frames = [Frame::Message(JobInput::Eof), Frame::Credit];
    samples.put_all(variants!(InputFrame: Message, Credit), &frames, &framed());
}
