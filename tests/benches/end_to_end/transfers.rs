//! Uploads and downloads, beside `curl` from nginx over TLS and `tar` through a pipe. An upload is
//! timed until its job is acknowledged.

mod one_head;
pub(crate) mod python;
mod slow_link;

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};

use anyhow::ensure;
use tests::cluster::{Cluster, eventually};

use crate::command::{self, Cost, start_cluster};
use crate::report::{Report, print_line};

const LARGE_BYTES: u64 = 1_000_000_000;
/// Runs of `curl` and of each transfer with one head.
const RUNS: usize = 3;
const SMALL_FILES: usize = 20_000;
const SMALL_FILE_BYTES: usize = 2_000;

/// nginx, until it is dropped.
struct Server(Child);

/// What sending a folder and fetching it again costs.
struct RoundTrip {
    upload: Cost,
    download: Cost,
}

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    for index in 0..SMALL_FILES {
        let folder = dir.join(format!("small/{}", index / 100));
        fs::create_dir_all(&folder)?;
        fs::write(
            folder.join(index.to_string()),
            format!("{index:SMALL_FILE_BYTES$}"),
        )?;
    }
    let cluster = start_cluster(3)?;
    let run = |line: &str| command::measure(&cluster, dir, line);
    for (name, bytes) in [("large", LARGE_BYTES), ("tenth", LARGE_BYTES / 10)] {
        run(&format!(
            "mkdir {name}; head -c {bytes} /dev/urandom > {name}/file"
        ))?;
    }
    run("openssl req -x509 -newkey ed25519 -nodes -subj /CN=bench -keyout key -out certificate")?;
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let _server = Server::start(dir, port)?;
    let mut curls = Vec::new();
    for _ in 0..RUNS {
        curls.push(run(&format!(
            "curl -fsSk --noproxy '*' -o copy https://127.0.0.1:{port}/file"
        ))?);
        run("cmp copy large/file; rm copy")?;
    }
    let curl = fastest(curls);
    run("mkdir copy")?;
    let tar = run("tar -c small | tar -x -C copy")?;
    print_line(&format!(
        "curl: {:.2} s; tar: {:.2} s",
        curl.seconds, tar.seconds
    ));

    let small = round_trip(&cluster, dir, "small")?;
    let tenth = round_trip(&cluster, dir, "tenth")?;
    let large = round_trip(&cluster, dir, "large")?;
    drop(cluster);
    for (metric, baseline, cost) in [
        ("upload_1gb_to_curl", curl, large.upload),
        ("download_1gb_to_curl", curl, large.download),
        ("upload_small_files_to_tar", tar, small.upload),
        ("download_small_files_to_tar", tar, small.download),
    ] {
        report.add_ratio(metric, baseline.seconds / cost.seconds);
    }
    for (metric, growth) in [
        (
            "upload_memory_tenfold",
            large.upload.peak_mib / tenth.upload.peak_mib,
        ),
        (
            "download_memory_tenfold",
            large.download.peak_mib / tenth.download.peak_mib,
        ),
    ] {
        report.add_ratio(metric, growth);
    }
    slow_link::measure(report, dir)?;
    one_head::measure(report, dir, curl)
}

/// A virtual machine can take twice as long for memory that it has not used for a while.
fn fastest(mut costs: Vec<Cost>) -> Cost {
    costs.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    costs[0]
}

fn round_trip(cluster: &Cluster, dir: &Path, folder: &str) -> anyhow::Result<RoundTrip> {
    let run = |line: &str| command::measure(cluster, dir, line);
    let submit = format!("$GOCTL submit --mem 64M --upload {folder}");
    let upload = run(&format!("{submit} --hold -- true"))?;
    run(&format!("{submit} --wait -- true"))?;
    let messages = fs::read_to_string(dir.join("stderr"))?;
    ensure!(
        messages.contains("sent nothing"),
        "the unchanged folder was sent again: {messages}"
    );
    let download = run(&format!("$GOCTL files get last work/{folder} back"))?;
    run(&format!("diff -r back {folder}; rm -r back"))?;
    for (what, Cost { seconds, peak_mib }) in [("upload", upload), ("download", download)] {
        print_line(&format!(
            "{what} of {folder}: {seconds:.2} s, {peak_mib:.0} MiB"
        ));
    }
    Ok(RoundTrip { upload, download })
}

impl Server {
    fn start(dir: &Path, port: u16) -> anyhow::Result<Server> {
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; \
             server {{ listen 127.0.0.1:{port} ssl; ssl_protocols TLSv1.3; root large; \
             ssl_certificate certificate; ssl_certificate_key key; }} }}"
        );
        fs::write(dir.join("nginx.conf"), config)?;
        let server = Server(
            Command::new("/usr/sbin/nginx")
                .args(["-c", "nginx.conf", "-p"])
                .arg(dir)
                .spawn()?,
        );
        eventually("nginx listens", || {
            Ok(TcpStream::connect(("127.0.0.1", port)).ok())
        })?;
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
