//! Golden samples of what `goagent` and the shim of another release exchange: see
//! `raft/model/golden/README.md`.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../../../raft/model/tests/golden/harness.rs"]
mod harness;

use std::path::Path;

use harness::{Codec, Samples, variants};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shim::deadline::Deadlines;
use shim::launch::{Launch, ProcessPaths, SlurmJob, Terminal};
use shim::message;
use shim::request::{Exec, ProcessExit, Program, Request, Response, WindowSize};
use shim::sandbox::{Mount, MountSource, Namespaces, Rlimit, Sandbox};
use shim::status::{self, Exit, ProcessUsage, Record, StopReason};
use shim::step::{Channel, Frame, Hello, Input, Message, NodeStep, Task};

const EXIT: ProcessExit = ProcessExit {
    code: 137,
    signal: Some(9),
};
const SIZE: WindowSize = WindowSize {
    rows: 24,
    columns: 300,
};

fn check(samples: &Samples, file_name: &str) {
    samples.check(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("golden"),
        file_name,
    );
}

fn framed<T: Serialize + DeserializeOwned>() -> Codec<T> {
    Codec {
        encode: |value| message::encode(value).unwrap(),
        decode: |bytes| {
            let (header, body) = bytes.split_first_chunk().unwrap();
            assert_eq!(message::body_length(*header).unwrap(), body.len());
            message::decode(*header, body).map_err(|error| error.to_string())
        },
    }
}

#[test]
fn status_files_match_the_golden_file() {
    let whole_file = Codec {
        encode: |record| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let deadlines = Deadlines {
                terminate_at: 7,
                kill_at: 9,
            };
            status::create(file.as_file(), deadlines, record).unwrap();
            std::fs::read(file.path()).unwrap()
        },
        decode: |bytes| {
            let (mut records, error) = status::parse(bytes);
            records.pop().ok_or_else(|| format!("{error:?}"))
        },
    };
    let records = [
        Record::Created {
            boot_id: 1 << 100,
            metadata: b"{}".into(),
        },
        Record::Starting,
        Record::SetupFailed("no space".into()),
        Record::StartFailed {
            code: 127,
            reason: "not found".into(),
        },
        Record::Started { at: 70_000 },
        Record::Exited(Exit {
            at: 70_001,
            program: EXIT,
            oom_killed: true,
            stopped: Some(StopReason::Detached),
            output_lost: Some("no space".into()),
            shim_cpu_micros: 300,
            usage: ProcessUsage::default(),
            memory_peak_bytes: None,
            is_unsynced: false,
            only_sessions_killed: false,
        }),
        Record::Terminated,
        Record::Kept(3),
        Record::Section("1-2-1-5".into()),
        Record::Released(b"{}".into()),
        Record::Slot("slot-1a-2".into()),
    ];
    let mut samples = Samples::default();
    let all = variants!(Record: Created, Starting, SetupFailed, StartFailed, Started, Exited,
        Terminated, Kept, Section, Released, Slot);
    samples.put_all(all, &records, &whole_file);
    let with_usage = Record::Exited(Exit {
        at: 70_001,
        program: EXIT,
        oom_killed: false,
        stopped: None,
        output_lost: None,
        shim_cpu_micros: 300,
        usage: ProcessUsage {
            resident_peak_bytes: 200 << 20,
            written_bytes: 300 << 20,
        },
        memory_peak_bytes: Some(300 << 20),
        is_unsynced: true,
        only_sessions_killed: false,
    });
    samples.put("exit.usage", &with_usage, &whole_file);
    let Record::Exited(exit) = with_usage else {
        unreachable!()
    };
    let in_sessions = Record::Exited(Exit {
        oom_killed: true,
        only_sessions_killed: true,
        ..exit
    });
    samples.put("exit.only_sessions_killed", &in_sessions, &whole_file);
    check(&samples, "status");
}

#[test]
fn messages_match_the_golden_file() {
    let mut samples = Samples::default();
    let exec = |program| {
        Request::Exec(Exec {
            program,
            env: vec![("TERM".into(), "xterm".into())],
            terminal: Some(SIZE),
        })
    };
    let requests = [
        Request::Signal(15),
        Request::Kill,
        exec(Program::Argv(vec!["ls".into()])),
        exec(Program::Shell),
        exec(Program::CommandLine("ls -l".into())),
        exec(Program::Sftp),
        Request::Attach,
        Request::Socket { ipv6: true },
        Request::Attempt("1-2-1-5".into()),
        Request::CheckOomKills,
    ];
    let all = variants!(Request: Signal, Kill, Exec, Attach, Socket, Attempt, CheckOomKills);
    samples.put_all(all, &requests, &framed());
    let responses = [
        Response::Ok,
        Response::Failed("busy".into()),
        Response::Exited(EXIT),
    ];
    let all = variants!(Response: Ok, Failed, Exited);
    samples.put_all(all, &responses, &framed());
    samples.put("launch", &(shim::VERSION, launch()), &framed());
    let named = Sandbox {
        namespaces: Namespaces::Container,
        hostname: Some("12-3-1".into()),
        ..launch().sandbox.unwrap()
    };
    samples.put("sandbox.hostname", &named, &framed());
    let source = MountSource::HostWithoutLinks("/srv/ada".into());
    samples.put("mount_source.host_without_links", &source, &framed());
    let mut of_image = launch();
    of_image.paths.as_mut().unwrap().shared = [false, true];
    of_image.image = shim::launch::ImageSettings {
        entrypoint: vec!["/activate".into()],
        stop_signal: Some(2),
        workdir: "/app".into(),
        needed_files: vec!["main.sh".into()],
    };
    samples.put("launch.image", &of_image, &framed());
    let in_slot = Launch {
        shared_mounts: Some(2),
        keep_ms: Some(600),
        ..launch()
    };
    samples.put("launch.shared_mounts", &in_slot, &framed());
    let measured = Launch {
        usage_interval_ms: Some(20),
        keeps_listener: true,
        waits_for_turn: true,
        ..launch()
    };
    samples.put("launch.usage_interval", &measured, &framed());
    let named = Launch {
        attempt: Some("1-2-1-5".into()),
        kept_paths: vec!["/slot-1a-2.tmp".into()],
        ..launch()
    };
    samples.put("launch.attempt", &named, &framed());
    let strict = Launch {
        stops_all_processes: true,
        fixed_memory_bytes: Some(64 << 20),
        ..launch()
    };
    samples.put("launch.stops_all_processes", &strict, &framed());
    check(&samples, "messages");
}

fn launch() -> Launch {
    Launch {
        shared_mounts: None,
        keep_ms: None,
        usage_interval_ms: None,
        keeps_listener: false,
        waits_for_turn: false,
        attempt: None,
        kept_paths: Vec::new(),
        stops_all_processes: false,
        fixed_memory_bytes: None,
        argv: vec!["bwa".into()],
        env: vec![("A".into(), "b".into())],
        workdir: "/job/cwd".into(),
        image: shim::launch::ImageSettings::default(),
        paths: Some(ProcessPaths {
            shared: [false; 2],
            job_dir: "/job".into(),
            workdir: Some("/data".into()),
            stdin: Some("in".into()),
            stdout: Some("out".into()),
            stderr: Some("err".into()),
            append: true,
            create_in: vec!["/new".into()],
        }),
        output_bytes: 70_000,
        terminal: Some(Terminal {
            size: SIZE,
            detach_timeout_ms: Some(301),
        }),
        stop_on_lease_expiry: true,
        oom_counters: vec!["memory.events".into()],
        sandbox: Some(Sandbox {
            namespaces: Namespaces::Host {
                hostname: "job".into(),
                host_network: true,
            },
            mounts: vec![
                Mount::bind("/a", "/b", 1),
                Mount::with_source(MountSource::Sandbox("/c".into()), "/d", 2),
                Mount::new("tmpfs", &[("size", "1m")], "/e", 4),
            ],
            cgroup_files: vec!["cgroup.procs".into()],
            uid: 1_000,
            gid: 1_001,
            groups: vec![1_002],
            rlimits: vec![Rlimit {
                resource: 7,
                soft: 1_024,
                hard: 4_096,
            }],
            seccomp_filters: vec![vec![6]],
            apparmor_profile: Some("docker-default".into()),
            hostname: None,
        }),
        slurm: Some(SlurmJob {
            commands: "/slurm".into(),
            step_signal: Some(10),
        }),
    }
}

/// During an upgrade, the nodes of a step can have different releases.
#[test]
fn steps_match_the_golden_file() {
    let mut samples = Samples::default();
    samples.put(
        "hello",
        &Hello {
            id: 300,
            is_new: true,
        },
        &framed(),
    );
    let frames = [
        Frame::Unavailable("later".into()),
        Frame::Refused("no".into()),
        Frame::Ack(3),
        Frame::Message(4, Message::Done),
    ];
    samples.put_all(
        variants!(Frame: Unavailable, Refused, Ack, Message),
        &frames,
        &framed(),
    );
    let task = |input| Task {
        rank: 2,
        env: vec![("A".into(), "1".into())],
        input,
        inherits_output: true,
        gpus: vec![1],
    };
    let step = NodeStep {
        argv: vec!["true".into()],
        env: vec![("B".into(), "2".into())],
        dir: "/data".into(),
        has_pmi: true,
        tasks: [Input::Forwarded, Input::Inherited, Input::File("in".into())]
            .map(task)
            .into(),
    };
    let messages = [
        Message::Start(step.into()),
        Message::Signal(15),
        Message::Input(vec![1]),
        Message::WantsInput,
        Message::Data(2, Channel::Stderr, vec![1]),
        Message::Exited(2, EXIT),
        Message::Done,
    ];
    let names = variants!(Message: Start, Signal, Input, WantsInput, Data, Exited, Done);
    samples.put_all(names, &messages, &framed());
    samples.put_all(
        variants!(Channel: Stdout, Stderr, Pmi),
        &[Channel::Stdout, Channel::Stderr, Channel::Pmi],
        &framed(),
    );
    check(&samples, "steps");
}

/// A node that misread this journal would run its tasks again, which `tests/releases` allows.
#[test]
fn released_journal_has_the_exit_of_each_task() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases");
    let journal = std::process::Command::new("tar")
        .arg("-xOf")
        .arg(releases.join("0.3.0/process1.tar.xz"))
        .arg("process1/shims/attempts/53-6-1-372.status")
        .output()
        .unwrap();
    let (records, error) = status::parse(&journal.stdout);
    assert!(error.is_none(), "{error:?}");
    let events = records.into_iter().filter_map(|record| match record {
        Record::Section(attempt) => Some(attempt),
        Record::Exited(exit) => Some(format!("exit {}", exit.program.code)),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(events).join(", "),
        "53-2-1-364, exit 0, 53-4-1-368, exit 0, 53-6-1-372, exit 0"
    );
}
