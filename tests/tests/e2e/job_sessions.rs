//! Sessions in jobs, from the WebSocket to the shim, and streams whose head or node fails.

#[path = "../../../api/tests/rest/server/session_client.rs"]
mod session_client;

use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use api_types::sessions::{EndReason, ProcessExit, ServerMessage};
use nix::sys::signal::Signal;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::{Cluster, Layout, eventually};

use crate::files::{one_node, run, submit};
use crate::fixture::wait_state;

type Session = session_client::SessionClient<StreamOwned<ClientConnection, TcpStream>>;

/// Timeout of each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(60);
/// A job that prints what is written to its FIFO `in`, until the FIFO is closed.
const ECHO_JOB: &str = "echo first; echo problem >&2; mkfifo in; cat in";
/// A server that ends its output first, and then prints all that it receives.
const SERVER: &str = "import socket
listener = socket.create_server(('127.0.0.1', 8888))
print('listening')
client = listener.accept()[0]
client.sendall(b'greeting')
client.shutdown(socket.SHUT_WR)
print(client.makefile().read())";

/// A running job, and the head through which sessions are opened.
struct Job {
    id: u64,
    client: Client,
    head: usize,
}

impl Job {
    fn start(cluster: &Cluster, script: &str) -> anyhow::Result<Job> {
        let id = submit(cluster, script)?;
        wait_state(cluster, id, "running")?;
        let client = Client::for_admin(cluster)?;
        Ok(Job {
            id,
            client,
            head: 0,
        })
    }

    fn connect(&self) -> Session {
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_slice(self.client.ca_pem());
        roots.add(ca.unwrap()).unwrap();
        let provider = rustls::crypto::CryptoProvider::get_default()
            .unwrap()
            .clone();
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = Arc::new(config.with_no_client_auth());
        let url = &self.client.heads()[self.head].url;
        let tcp = TcpStream::connect(url.trim_start_matches("https://")).unwrap();
        tcp.set_read_timeout(Some(IO_TIMEOUT)).unwrap();
        tcp.set_write_timeout(Some(IO_TIMEOUT)).unwrap();
        let tls = ClientConnection::new(config, tcp.peer_addr().unwrap().ip().into());
        let stream = StreamOwned::new(tls.unwrap(), tcp);
        Session::connect(stream, self.id, self.client.token())
    }

    fn open(&self, request: &Value) -> Session {
        let mut session = self.connect();
        session.open(request);
        session
    }

    fn exec(&self, line: &str) -> Session {
        self.open(&json!({"exec": {"program": {"command_line": line}}}))
    }

    /// Opens the FIFO of [`ECHO_JOB`].
    fn feed(&self) -> Session {
        self.exec("until test -p in; do sleep 0.05; done; cat >in")
    }
}

fn exit_code(session: &mut Session) -> u8 {
    let end = session.end();
    end.exit.unwrap_or_else(|| panic!("{end:?}")).code
}

#[test]
fn processes_ports_and_output_of_a_job() -> anyhow::Result<()> {
    let cluster = Cluster::start(&one_node())?;
    let job = Job::start(&cluster, ECHO_JOB)?;
    // Its child keeps the output open.
    let mut background = job.exec("sleep 600 & echo started; exit 3");
    // More than the buffers of the head, which it has written before its client reads.
    let mut unread = job.exec("sleep 600 & head -c 900000 /dev/zero");
    let stalled: Vec<_> = (0..4).map(|_| job.exec("cat /dev/zero")).collect();
    pipes_and_signals(&job);
    terminal(&job);
    forward(&job);
    run(&cluster, "true")?;
    assert_eq!(exit_code(&mut background), 3);
    assert_eq!(background.stdout, b"started\n");
    assert_eq!((exit_code(&mut unread), unread.stdout.len()), (0, 900_000));
    drop(stalled);
    attach_until_the_end(&job);
    wait_state(&cluster, job.id, "succeeded")?;
    let events = cluster.log_of("head-1");
    assert!(!events.contains("session ended"), "{events}");
    Ok(())
}

fn pipes_and_signals(job: &Job) {
    let data: Vec<u8> = (0..=255).cycle().take(1_000_003).collect();
    let mut copy = job.exec("cat >copy; cat copy; echo done >&2; exit 7");
    copy.write(&data);
    copy.send(&json!({"type": "eof"}));
    assert_eq!(exit_code(&mut copy), 7);
    assert!(copy.stdout == data && copy.stderr == b"done\n");

    let mut missing = job.open(&json!({"exec": {"program": {"argv": ["/no/such/program"]}}}));
    assert_eq!(exit_code(&mut missing), 127);

    for (name, number) in [("TERM", 15), ("KILL", 9)] {
        let mut sleeping = job.exec("echo ready; exec sleep 600");
        sleeping.expect("ready");
        // Those after the exit must not reach the job's program.
        for _ in 0..50 {
            sleeping.send(&json!({"type": "signal", "signal": name}));
        }
        let (code, signal) = (128 + number, Some(number));
        assert_eq!(sleeping.end().exit, Some(ProcessExit { code, signal }));
    }

    let mut left = job.exec("trap 'touch hangup' HUP; echo ready; sleep 600 & wait");
    left.expect("ready");
    drop(left);
    let mut hangup = job.exec("until test -e hangup; do sleep 0.05; done");
    assert_eq!(exit_code(&mut hangup), 0);
}

fn terminal(job: &Job) {
    let mut shell = job.open(&json!({"exec": {
        "program": "shell",
        "env": {"TERM": "vt100"},
        "terminal": {"rows": 24, "columns": 80},
    }}));
    shell.write(b"echo $TERM $(stty size)\n");
    shell.expect("vt100 24 80");
    shell.send(&json!({"type": "resize", "rows": 50, "columns": 132}));
    shell.write(b"stty size; seq 20000; exit 5\n");
    assert_eq!(exit_code(&mut shell), 5);
    shell.expect("50 132");
    shell.expect("19999\r\n20000\r\n");
}

fn forward(job: &Job) {
    let request = json!({"forward": {"port": 8888}});
    let reason = job.connect().refused(&request);
    assert!(reason.contains("Connection refused"), "{reason}");
    let argv = ["/usr/bin/python3", "-uSc", SERVER];
    let mut server = job.open(&json!({"exec": {"program": {"argv": argv}}}));
    server.expect("listening");
    let mut session = job.open(&request);
    assert_eq!(session.message(), ServerMessage::Eof);
    assert_eq!(session.stdout, b"greeting");
    session.write(b"after the end of the output");
    session.send(&json!({"type": "eof"}));
    assert_eq!(session.end().reason, EndReason::Closed);
    server.expect("after the end of the output");
}

fn attach_until_the_end(job: &Job) {
    let mut all = job.open(&json!({"attach": {"stdout_offset": 0, "stderr_offset": 0}}));
    all.expect("first\n");
    let mut recent = job.connect();
    let info = recent.open(&json!({"attach": {"stdout_offset": -3}}));
    assert_eq!((info.terminal, info.stdout_offset), (false, 3));
    let (mut feed, mut sleeping) = (job.feed(), job.exec("sleep 600"));
    all.write(b"ignored");
    feed.write(b"no newline");
    all.expect("no newline");
    feed.write(b", last");
    feed.send(&json!({"type": "eof"}));
    for session in [&mut all, &mut recent, &mut sleeping] {
        assert_eq!(session.end().reason, EndReason::JobEnded);
    }
    assert_eq!(all.stdout, b"first\nno newline, last");
    assert_eq!(all.stderr, b"problem\n");
    assert_eq!(recent.stdout, b"st\nno newline, last");
}

#[test]
fn streams_continue_or_say_why_they_end_when_a_head_or_node_fails() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Layout {
        heads: 3,
        ..one_node()
    })?;
    let script = "i=0; until test -e stop; do i=$((i+1)); echo $i; sleep 0.01; done; echo end";
    let mut job = Job::start(&cluster, script)?;
    let id = job.id.to_string();
    let urls = job.client.heads().iter().map(|head| head.url.as_str());
    let urls = urls.collect::<Vec<_>>().join(",");
    let spawn = |args: &[&str]| -> anyhow::Result<Child> {
        let mut command = cluster.goctl_command(args)?;
        command.env("GOCTL_SERVER", &urls).stdout(Stdio::piped());
        Ok(command.stderr(Stdio::piped()).spawn()?)
    };
    let (mut logs, mut watch) = (spawn(&["logs", "-f", &id])?, spawn(&["watch", &id])?);
    let mut output = BufReader::new(logs.stdout.take().context("no pipe")?);
    let mut progress = BufReader::new(watch.stderr.take().context("no pipe")?);
    let mut printed = String::new();
    output.read_line(&mut printed)?;
    progress.read_line(&mut String::new())?;

    job.head = head_with_streams(&job.client)?;
    let mut session = job.exec("cat");
    let name = |job: &Job| job.client.heads()[job.head].name.clone();
    cluster.kill(&name(&job))?;
    assert!(session.socket.read().is_err());
    cluster.leader()?;

    job.head = (job.head + 1) % 3;
    let mut session = job.exec("cat");
    cluster.stop_node("worker-1", Signal::SIGTERM)?;
    assert_eq!(session.end().reason, EndReason::NodeLost);
    cluster.restart("worker-1")?;
    eventually("the node is connected", || {
        Ok(Some(cluster.goctl_at(&name(&job), &["logs", &id])?))
    })?;
    job.exec("touch stop").end();

    output.read_to_string(&mut printed)?;
    assert!(logs.wait()?.success() && watch.wait()?.success());
    let numbers = (1..printed.lines().count()).map(|number| number.to_string() + "\n");
    assert_eq!(printed, numbers.collect::<String>() + "end\n");
    Ok(())
}

/// The head that sends the log.
fn head_with_streams(client: &Client) -> anyhow::Result<usize> {
    tokio::runtime::Runtime::new()?.block_on(async {
        for head in 0..client.heads().len() {
            let metrics = client.get_response(head, "/metrics", &[]).await?;
            if !metrics.text().await?.contains("godocker_api_streams 0") {
                return Ok(head);
            }
        }
        anyhow::bail!("no head has a stream")
    })
}
