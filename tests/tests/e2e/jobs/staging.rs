//! Inputs and outputs of jobs, and their result files.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::cluster::{TIMEOUT, eventually};
use tests::console::words;
use tests::live_cluster::LiveCluster;

use super::arrays::{submit, wait_for_states};
use super::secrets::set_secret;

/// Less than the idle timeout of a download, which would also close its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(50);

/// A cluster with the writable volume `data`, and a web server that it may download from.
struct Fixture {
    live: LiveCluster,
    volume: TempDir,
    url: String,
    /// The connections of requests for `/slow`, which have received half of their body.
    slow: Receiver<TcpStream>,
}

impl Fixture {
    fn new(live: LiveCluster) -> anyhow::Result<Fixture> {
        let volume = tempfile::tempdir()?;
        fs::set_permissions(volume.path(), Permissions::from_mode(0o777))?;
        let path = volume.path().display();
        for line in [
            &format!("admin volume set data --path {path} --mount /data --rw"),
            "admin policy set --input-networks 127.0.0.1 --bridge-everyone",
        ] {
            live.cluster.goctl(&words(line))?;
        }
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let (sender, slow) = channel();
        thread::spawn(move || {
            let connections = listener.incoming().flatten();
            for connection in connections.filter_map(|connection| respond(connection).ok()?) {
                let _ = sender.send(connection);
            }
        });
        Ok(Fixture {
            live,
            volume,
            url,
            slow,
        })
    }

    /// `URL` in the options stands for the web server.
    fn submit(&self, options: &str, script: &str) -> anyhow::Result<u64> {
        submit(
            &self.live,
            &words(&options.replace("URL", &self.url)),
            script,
        )
    }

    fn expect(&self, id: u64, state: &str, message: &str) -> anyhow::Result<Value> {
        let job = self.live.wait_finished(id)?;
        let found = job["message"].as_str().unwrap_or_default();
        let message = message.replace("URL", &self.url);
        ensure!(
            job["state"] == state && found.contains(&message),
            "{message}: {job:#}"
        );
        Ok(job)
    }

    fn read(&self, path: &str) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.volume.path().join(path))?)
    }
}

/// Responds to one request. Returns the connection if the response is not complete.
fn respond(mut connection: TcpStream) -> std::io::Result<Option<TcpStream>> {
    let lines = BufReader::new(&connection).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1));
    let path = path.unwrap_or_default();
    let port = connection.local_addr()?.port();
    let is_signed = path.contains("X-Amz-Credential=AKID%2F") && path.contains("X-Amz-Signature=");
    let response = match path.split('?').next().unwrap_or_default() {
        "/moved" => "302 Found\r\nLocation: /file-moved\r\n\r\n".into(),
        "/loop" => "302 Found\r\nLocation: /loop\r\n\r\n".into(),
        "/inside" => format!("302 Found\r\nLocation: http://127.0.0.2:{port}/file\r\n\r\n"),
        "/slow" | "/short" => "200 OK\r\nContent-Length: 8\r\n\r\nhalf".into(),
        "/large" => format!("200 OK\r\n\r\n{}", "x".repeat(2 << 20)),
        "/bucket/key" if is_signed => "200 OK\r\n\r\nobject".into(),
        path if path.starts_with("/file") => format!("200 OK\r\n\r\n{path}"),
        _ => "404 Not Found\r\n\r\n".into(),
    };
    connection.write_all(format!("HTTP/1.1 {response}").as_bytes())?;
    Ok((path == "/slow").then_some(connection))
}

fn files_flow_through_an_array_to_its_dependent(fixture: &Fixture) -> anyhow::Result<()> {
    set_secret(&fixture.live, &["s3"], "AKID:secret")?;
    let array = fixture.submit(
        "-a 1-2 --input URL/file-{task}:in/a --input URL/moved --input s3+URL/bucket/key?secret=s3 \
         --output out:data/{job}/{task}",
        "test ! -e /run/secrets/s3 && mkdir out && cat in/a moved key >out/all",
    )?;
    let options = format!("-d afterok:{array} --input data/{array}:parts --output sum:data");
    let merge = fixture.submit(&options, "cat parts/*/all >sum")?;
    fixture.expect(merge, "succeeded", "")?;
    wait_for_states(&fixture.live, array, "succeeded 1-2")?;
    let sum = fixture.read("sum")?;
    ensure!(
        sum == "/file-1/file-movedobject/file-2/file-movedobject",
        "{sum}"
    );
    ensure!(fixture.volume.path().join("sum").metadata()?.uid() == 65_534);
    Ok(())
}

fn result_files_are_shown(fixture: &Fixture) -> anyhow::Result<()> {
    let live = &fixture.live;
    let script = r#"echo "1/4 first pass" >>$GO_PROGRESS
        until [ -e go ]; do sleep 0.05; done
        printf '# Done\n\033[2Jwell\n' >$GO_SUMMARY; echo '{"auc": 0.95}' >$GO_RESULT
        echo "no convergence" >$GO_ERROR; exit 3"#;
    let id = fixture.submit("", script)?;
    let hostile = "mkfifo $GO_ERROR $GO_SUMMARY; ln -s /etc/passwd $GO_RESULT; exit 1";
    let hostile = fixture.submit("", hostile)?;
    let show = || live.cluster.goctl(&["show", &id.to_string()]);
    eventually("the progress is shown", || {
        Ok(show()?.contains("25% first pass").then_some(()))
    })?;
    eventually("goctl watch shows the progress", || {
        let mut watch = live.cluster.goctl_command(&["watch", &id.to_string()])?;
        let mut watch = watch.stderr(Stdio::piped()).spawn()?;
        let mut line = String::new();
        BufReader::new(watch.stderr.as_mut().context("no stderr")?).read_line(&mut line)?;
        watch.kill()?;
        watch.wait()?;
        ensure!(
            line.contains("25% running") && line.contains(": first pass"),
            "{line}"
        );
        Ok(Some(()))
    })?;
    let empty = tempfile::NamedTempFile::new()?;
    let put = format!("files put {id} {} work/go", empty.path().display());
    live.cluster.goctl(&words(&put))?;
    let job = fixture.expect(id, "failed", "no convergence")?;
    ensure!(job["result"] == json!({"auc": 0.95}), "{job:#}");
    let page = show()?;
    ensure!(
        page.contains("# Done\n") && page.contains("well") && !page.contains('\x1b'),
        "{page}"
    );
    let job = fixture.expect(hostile, "failed", "is a symbolic link")?;
    ensure!(
        job["result"] == json!({"go_unread": "all fields"}) && job.get("summary").is_none(),
        "{job:#}"
    );
    for selected in ["", &format!("{id} {hostile}")] {
        let line = format!("ps {selected} --where result.auc>0.9");
        let found = live.cluster.goctl_json(&words(&line))?;
        ensure!(found[0]["id"] == id && found[1].is_null(), "{found:#}");
    }
    Ok(())
}

#[test]
fn docker_job_has_inputs_outputs_and_result_files() -> anyhow::Result<()> {
    let fixture = Fixture::new(LiveCluster::docker()?)?;
    files_flow_through_an_array_to_its_dependent(&fixture)?;
    result_files_are_shown(&fixture)
}

#[test]
fn process_job_has_inputs_outputs_and_result_files() -> anyhow::Result<()> {
    let fixture = Fixture::new(LiveCluster::process()?)?;
    files_flow_through_an_array_to_its_dependent(&fixture)?;
    result_files_are_shown(&fixture)
}

#[test]
fn failed_transfer_names_its_file_and_cause() -> anyhow::Result<()> {
    let fixture = Fixture::new(LiveCluster::process()?)?;
    let private = fixture.volume.path().join("private");
    fs::write(&private, "of root")?;
    fs::set_permissions(&private, Permissions::from_mode(0o600))?;
    let inputs = [
        (
            "URL/slow --time 1s",
            "input URL/slow: not complete within 1 s",
        ),
        ("URL/missing?token=1", "input URL/missing: HTTP 404"),
        ("URL/short", "input URL/short: "),
        ("URL/loop", "more than 10 redirects"),
        (
            "URL/inside",
            "allows no connection to the address of 127.0.0.2",
        ),
        ("http://169.254.169.254/latest", "allows no connection"),
        ("URL/large --disk-limit 1M", "more than 1M in total"),
        (
            "data/private",
            "input data/private: `private`: permission denied",
        ),
    ];
    let mut jobs = Vec::new();
    for (input, message) in inputs {
        let id = fixture.submit(&format!("--input {input}"), "true")?;
        jobs.push((id, "input_failed", message));
    }
    let missing = fixture.submit("--output a:data --output b:data", "echo 1 >b")?;
    let failed = fixture.submit("--output c:data --output a:data", "echo 2 >c; exit 1")?;
    let dependent = fixture.submit(&format!("-d afterok:{missing}"), "true")?;
    jobs.extend([
        (missing, "output_failed", "output a:data: `a`: no such file"),
        (failed, "failed", "output a:data"),
        (dependent, "dependency_failed", ""),
    ]);
    for (id, state, message) in jobs {
        fixture.expect(id, state, message)?;
    }
    ensure!(fixture.read("b")? + &fixture.read("c")? == "1\n2\n");

    fixture
        .live
        .cluster
        .goctl(&words("admin policy set --user-disk 1M"))?;
    let over_quota = fixture.submit("--input URL/large", "true")?;
    fixture
        .expect(over_quota, "input_failed", "disk quota")
        .map(drop)
}

#[test]
fn download_is_cancelled_or_repeated_without_partial_files() -> anyhow::Result<()> {
    let mut fixture = Fixture::new(LiveCluster::process()?)?;
    let cancelled = fixture.submit("--input URL/slow", "true")?;
    let mut connection = fixture.slow.recv_timeout(TIMEOUT)?;
    fixture
        .live
        .cluster
        .goctl(&["cancel", &cancelled.to_string()])?;
    fixture.expect(cancelled, "cancelled", "before it started")?;
    connection.set_read_timeout(Some(CLOSE_TIMEOUT))?;
    ensure!(connection.read(&mut [0])? == 0, "the download continues");
    let files = fixture
        .live
        .cluster
        .goctl_json(&words(&format!("files ls {cancelled} work")))?;
    ensure!(files == json!([]), "{files:#}");

    let id = fixture.submit("--input URL/slow", "ls -A; cat slow")?;
    let _interrupted = fixture.slow.recv_timeout(TIMEOUT)?;
    fixture.live.cluster.kill("worker-1")?;
    fixture.live.cluster.restart("worker-1")?;
    fixture.slow.recv_timeout(TIMEOUT)?.write_all(b"rest")?;
    fixture.expect(id, "succeeded", "")?;
    let output = String::from_utf8(fixture.live.logs(id, &[])?)?;
    ensure!(output == "cmd.sh\nslow\nhalfrest", "{output}");
    Ok(())
}
