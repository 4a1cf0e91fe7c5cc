//! Metrics pushed to InfluxDB: the leader pushes every finished attempt with the right credentials,
//! also after a failover or an outage of the server.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use anyhow::ensure;
use nix::sys::signal::Signal;
use tests::cluster::{Cluster, Layout, eventually};

/// A received write request.
#[derive(Clone, Debug)]
struct Push {
    target: String,
    authorization: String,
    body: String,
}

/// An InfluxDB server that accepts every write once it is ready.
#[derive(Default)]
struct Server {
    ready: bool,
    rejected: usize,
    pushes: Vec<Push>,
}

type Shared = Arc<Mutex<Server>>;

/// Starts the server, which runs until the process exits, and returns its URL.
fn serve(server: Shared) -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A killed head aborts its request.
            let _ = handle(&server, stream);
        }
    });
    Ok(url)
}

/// Handles one request per connection.
fn handle(server: &Shared, stream: TcpStream) -> anyhow::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut first = String::new();
    reader.read_line(&mut first)?;
    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            break;
        };
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let header = |name: &str| headers.get(name).cloned().unwrap_or_default();
    let mut body = vec![0; header("content-length").parse()?];
    reader.read_exact(&mut body)?;
    let push = Push {
        target: first.trim_end().to_owned(),
        authorization: header("authorization"),
        body: String::from_utf8(body)?,
    };
    let status = {
        let mut server = server.lock().unwrap();
        if server.ready {
            server.pushes.push(push);
            "204 No Content"
        } else {
            server.rejected += 1;
            "503 Service Unavailable"
        }
    };
    let mut stream = reader.into_inner();
    write!(
        stream,
        "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    )?;
    Ok(())
}

/// Returns every pushed line of a series.
fn lines(server: &Shared, series: &str) -> Vec<String> {
    let server = server.lock().unwrap();
    let lines = server.pushes.iter().flat_map(|push| push.body.lines());
    let is_of_series = |line: &&str| line.split([',', ' ']).next() == Some(series);
    lines.filter(is_of_series).map(str::to_owned).collect()
}

fn start(heads: u32, env: &[(&str, &str)]) -> anyhow::Result<Cluster> {
    let layout = Layout {
        heads,
        workers: 1,
        runtime: "mock",
        extra_args: vec!["--cpus".into(), "8".into()],
    };
    let dir = tempfile::Builder::new()
        .prefix("godocker-test-")
        .tempdir()?;
    Cluster::start_in(dir, &layout, env)
}

/// Runs jobs and waits until they have finished.
fn run(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    for _ in 0..count {
        let args = [
            "submit", "-q", "--cpu", "1.5", "--mem", "512M", "--", "true",
        ];
        let id = cluster.goctl(&args)?;
        cluster.goctl(&["wait", id.trim()])?;
    }
    Ok(())
}

/// Checks the lines of a cluster that ran exactly three jobs.
fn check_lines(server: &Shared) -> anyhow::Result<()> {
    let lines_of_attempts = lines(server, "god_task_usage");
    ensure!(
        lines_of_attempts.len() == 3,
        "not one line per attempt: {lines_of_attempts:#?}"
    );
    for line in &lines_of_attempts {
        let tags = "god_task_usage,cluster=dev,user=admin,project=default,queue=default,";
        ensure!(line.starts_with(tags), "{line}");
        ensure!(
            line.contains(",node=worker-1,state=succeeded cpu=1.5,ram=0.5,"),
            "{line}"
        );
    }
    let scheduler = lines(server, "god_scheduler");
    let scheduler_line = "god_scheduler,cluster=dev nb_pending=0i,nb_running=0i";
    ensure!(scheduler[0].starts_with(scheduler_line), "{scheduler:?}");
    let resources = lines(server, "godocker_resources");
    ensure!(
        resources[0].contains("cpu_cores=8,cpu_allocated_cores=0,cpu_free_cores=8,"),
        "{resources:?}"
    );
    Ok(())
}

#[test]
fn influxdb_outage_loses_no_attempts() -> anyhow::Result<()> {
    let secrets = tempfile::tempdir()?;
    let password = secrets.path().join("password");
    fs::write(&password, "open sesame\n")?;
    let server = Shared::default();
    let url = serve(server.clone())?;
    let cluster = start(
        1,
        &[
            ("GODOCKER_INFLUXDB__URL", &url),
            ("GODOCKER_INFLUXDB__DATABASE", "god"),
            ("GODOCKER_INFLUXDB__USER", "pusher"),
            (
                "GODOCKER_INFLUXDB__PASSWORD_FILE",
                password.to_str().unwrap(),
            ),
            ("GODOCKER_INFLUXDB__INTERVAL_SECONDS", "1"),
        ],
    )?;
    run(&cluster, 3)?;
    eventually("the push was retried", || {
        Ok((server.lock().unwrap().rejected >= 2).then_some(()))
    })?;
    let log = cluster.log_of("head-1");
    ensure!(
        log.matches("cannot write to InfluxDB").count() == 1,
        "{log}"
    );
    server.lock().unwrap().ready = true;
    eventually("every finished attempt was pushed", || {
        Ok((lines(&server, "god_task_usage").len() >= 3).then_some(()))
    })?;
    eventually("the current metrics were pushed", || {
        let series_names = [
            "god_scheduler",
            "godocker_jobs",
            "godocker_nodes",
            "godocker_resources",
        ];
        let all = series_names
            .iter()
            .all(|series| !lines(&server, series).is_empty());
        Ok(all.then_some(()))
    })?;
    check_lines(&server)?;
    for push in &server.lock().unwrap().pushes {
        ensure!(
            push.target == "POST /write?db=god&precision=ns HTTP/1.1",
            "{push:?}"
        );
        // `pusher:open sesame`
        ensure!(
            push.authorization == "Basic cHVzaGVyOm9wZW4gc2VzYW1l",
            "{push:?}"
        );
    }
    let log = cluster.log_of("head-1");
    ensure!(
        log.contains("InfluxDB available again") && !log.contains("sesame"),
        "{log}"
    );
    Ok(())
}

#[test]
fn new_leader_continues_the_pushes_without_new_duplicates() -> anyhow::Result<()> {
    let secrets = tempfile::tempdir()?;
    let token = secrets.path().join("token");
    fs::write(&token, "first\n")?;
    let server = Shared::default();
    server.lock().unwrap().ready = true;
    let url = serve(server.clone())?;
    let mut cluster = start(
        3,
        &[
            ("GODOCKER_INFLUXDB__URL", &format!("{url}/below/")),
            ("GODOCKER_INFLUXDB__ORG", "the lab"),
            ("GODOCKER_INFLUXDB__BUCKET", "god"),
            ("GODOCKER_INFLUXDB__TOKEN_FILE", token.to_str().unwrap()),
            ("GODOCKER_INFLUXDB__INTERVAL_SECONDS", "1"),
        ],
    )?;
    let unique = |server: &Shared| -> BTreeSet<String> {
        lines(server, "god_task_usage").into_iter().collect()
    };
    run(&cluster, 3)?;
    eventually("three attempts were pushed", || {
        Ok((unique(&server).len() >= 3).then_some(()))
    })?;
    let before = unique(&server);
    // The token file is read again for each push.
    fs::write(&token, "second\n")?;
    let leader = cluster.leader()?;
    cluster.kill(&leader)?;
    run(&cluster, 2)?;
    eventually("the later attempts were pushed too", || {
        Ok((unique(&server).len() >= 5).then_some(()))
    })?;
    let lines_of_attempts = unique(&server);
    ensure!(
        lines_of_attempts.len() == 5 && lines_of_attempts.is_superset(&before),
        "{lines_of_attempts:#?}"
    );
    let pushes = server.lock().unwrap().pushes.clone();
    for push in &pushes {
        let target = "POST /below/api/v2/write?org=the+lab&bucket=god&precision=ns HTTP/1.1";
        ensure!(push.target == target, "{push:?}");
    }
    let logins: Vec<&str> = pushes
        .iter()
        .map(|push| push.authorization.as_str())
        .collect();
    ensure!(logins.first() == Some(&"Token first"), "{logins:?}");
    ensure!(logins.last() == Some(&"Token second"), "{logins:?}");
    Ok(())
}

#[test]
fn missing_history_does_not_stop_the_metrics() -> anyhow::Result<()> {
    let server = Shared::default();
    let url = serve(server.clone())?;
    let env = [
        ("GODOCKER_INFLUXDB__URL", url.as_str()),
        ("GODOCKER_INFLUXDB__DATABASE", "god"),
        ("GODOCKER_INFLUXDB__INTERVAL_SECONDS", "1"),
    ];
    let mut cluster = start(1, &env)?;
    cluster.goctl(&["admin", "policy", "set", "--history-segment-size", "1K"])?;
    run(&cluster, 8)?;
    cluster.stop_node("head-1", Signal::SIGTERM)?;
    fs::remove_dir_all(cluster.node("head-1")?.data_dir.join("history"))?;
    server.lock().unwrap().ready = true;
    cluster.restart("head-1")?;
    eventually("the metrics were pushed", || {
        Ok(lines(&server, "god_scheduler").pop())
    })?;
    let log = cluster.log_of("head-1");
    ensure!(log.contains("cannot read usage records"), "{log}");
    Ok(())
}
