//! Transfers whose node is killed: a partial file is never reported as complete, heads release all
//! resources, and the rest can be fetched once the node is back.

use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tests::cluster::{Cluster, eventually};
use tests::stalling_proxy::StallingProxy;

use super::downloader::{Download, Downloader, End, content};
use super::{run, three_heads};

/// Lines of the test file: about 69 MB, larger than all buffers on the way.
const NUMBERS: u64 = 9_000_000;
/// Bytes read before the node is killed.
const READ_BEFORE: usize = 1 << 20;
/// Bytes forwarded by the proxy before the node is killed.
const STALL_AFTER: u64 = 8 << 20;
/// Most bytes that TLS and HTTP add to the rest of a file.
const OVERHEAD: u64 = 2 << 20;

/// A cluster with a finished job that left a large file.
struct FinishedJob {
    cluster: Cluster,
    job: String,
    node: String,
    /// Content of the file.
    numbers: Vec<u8>,
}

impl FinishedJob {
    fn new() -> anyhow::Result<FinishedJob> {
        let cluster = Cluster::start(&three_heads())?;
        let job = run(&cluster, &format!("seq 1 {NUMBERS} > large"))?.to_string();
        let record = cluster.goctl_json(&["show", &job])?;
        let node = record["attempts"][0]["node"]
            .as_str()
            .context("the attempt has no node")?;
        let node = node.to_owned();
        ensure!(!cluster.heads().contains(&node), "{node} is a head");
        let mut numbers = Vec::new();
        for number in 1..=NUMBERS {
            numbers.extend_from_slice(format!("{number}\n").as_bytes());
        }
        Ok(FinishedJob {
            cluster,
            job,
            node,
            numbers,
        })
    }

    fn wait_unavailable(&self) -> anyhow::Result<()> {
        eventually("the files are unavailable", || {
            let out = self.cluster.goctl_output(&["files", "ls", &self.job])?;
            Ok((!out.status.success()).then_some(()))
        })
    }

    fn wait_available(&self) -> anyhow::Result<()> {
        eventually("the files are available again", || {
            let out = self.cluster.goctl_output(&["files", "ls", &self.job])?;
            Ok(out.status.success().then_some(()))
        })
    }

    /// Checks that the bytes are an incomplete beginning of the file.
    fn check_partial(&self, read: &[u8]) -> anyhow::Result<()> {
        ensure!(read.len() < self.numbers.len(), "the file is complete");
        ensure!(self.numbers.starts_with(read), "wrong content");
        Ok(())
    }
}

#[test]
fn download_from_a_killed_node_is_aborted_and_resumable() -> anyhow::Result<()> {
    let mut job_files = FinishedJob::new()?;
    let downloader = Downloader::new(&job_files.cluster)?;
    let path = content(&job_files.job, "work/large");
    let archive = format!("/jobs/{}/files/archive?format=tar", job_files.job);
    let mut files: Vec<Download> = Vec::new();
    let mut archives: Vec<Download> = Vec::new();
    for _ in 0..2 {
        files.push(downloader.start(&path, &[], 200)?);
        archives.push(downloader.start(&archive, &[], 200)?);
    }
    for download in files.iter_mut().chain(&mut archives) {
        downloader.read(download, READ_BEFORE)?;
    }
    downloader.wait_streams(4)?;

    job_files.cluster.kill(&job_files.node)?;
    for download in &mut files {
        ensure!(download.length()? == job_files.numbers.len() as u64);
        let end = downloader.read_to_end(download)?;
        ensure!(matches!(end, End::Aborted), "the download was not aborted");
        job_files.check_partial(&download.read)?;
    }
    for download in &mut archives {
        let end = downloader.read_to_end(download)?;
        ensure!(matches!(end, End::Aborted), "the download was not aborted");
        ensure!(
            download.read.len() < job_files.numbers.len(),
            "the archive is complete"
        );
    }
    downloader.wait_streams(0)?;
    let mut unavailable = downloader.start(&path, &[], 502)?;
    downloader.read_to_end(&mut unavailable)?;
    let stderr = String::from_utf8(unavailable.read)?;
    ensure!(stderr.contains(&job_files.node), "{stderr}");

    job_files.cluster.restart(&job_files.node)?;
    job_files.wait_available()?;
    for mut part in files {
        let (from, tag) = (part.read.len(), part.header("etag")?);
        let range = format!("bytes={from}-");
        let headers = [("Range", range.as_str()), ("If-Range", tag.as_str())];
        let mut rest = downloader.start(&path, &headers, 206)?;
        let whole = job_files.numbers.len();
        let stderr = rest.header("content-range")?;
        ensure!(
            stderr == format!("bytes {from}-{}/{whole}", whole - 1),
            "{stderr}"
        );
        ensure!(matches!(downloader.read_to_end(&mut rest)?, End::Complete));
        part.read.append(&mut rest.read);
        ensure!(part.read == job_files.numbers, "wrong content");
    }
    downloader.wait_streams(0)
}

/// A `goctl` process in its own directory, which connects through a stalling proxy.
struct Transfer {
    proxy: StallingProxy,
    dir: tempfile::TempDir,
    /// Standard output, in a file so that `goctl` never blocks on a full pipe.
    out: tempfile::NamedTempFile,
    child: Child,
}

/// A finished `goctl` process.
struct TransferResult {
    proxy: StallingProxy,
    dir: tempfile::TempDir,
    out: Vec<u8>,
    code: Option<i32>,
    stderr: String,
}

impl Transfer {
    fn start(job_files: &FinishedJob, args: &[&str]) -> anyhow::Result<Transfer> {
        let head = job_files.cluster.heads().remove(0);
        let head = job_files
            .cluster
            .node(&head)?
            .api
            .clone()
            .context("the head has no API address")?;
        let proxy = StallingProxy::new(&head, STALL_AFTER)?;
        Transfer::start_with(job_files, args, proxy, tempfile::tempdir()?)
    }

    fn start_with(
        job_files: &FinishedJob,
        args: &[&str],
        proxy: StallingProxy,
        dir: tempfile::TempDir,
    ) -> anyhow::Result<Transfer> {
        let out = tempfile::NamedTempFile::new()?;
        let mut command = job_files.cluster.goctl_command(args)?;
        command.env("GOCTL_SERVER", proxy.url()).current_dir(&dir);
        command.stdout(out.reopen()?).stderr(Stdio::piped());
        let child = command.spawn()?;
        Ok(Transfer {
            proxy,
            dir,
            out,
            child,
        })
    }

    fn wait(self) -> anyhow::Result<TransferResult> {
        let output = self.child.wait_with_output()?;
        Ok(TransferResult {
            proxy: self.proxy,
            dir: self.dir,
            out: std::fs::read(self.out.path())?,
            code: output.status.code(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }
}

impl TransferResult {
    fn check(self, code: i32, words: &str) -> anyhow::Result<TransferResult> {
        let stderr = &self.stderr;
        ensure!(self.code == Some(code), "{:?}: {stderr}", self.code);
        ensure!(stderr.contains(words), "{stderr}");
        Ok(self)
    }

    /// Checks that the directory contains exactly the complete file.
    fn check_complete(&self, job_files: &FinishedJob) -> anyhow::Result<()> {
        let names = std::fs::read_dir(&self.dir)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<anyhow::Result<Vec<_>>>()?;
        names.sort();
        ensure!(names == [".goctl-results", "large"], "{names:?}");
        let got = std::fs::read(self.dir.path().join("large"))?;
        ensure!(got == job_files.numbers, "wrong content");
        Ok(())
    }
}

/// Checks that the directory contains only a partial download, and returns its size.
fn check_partial_file(job_files: &FinishedJob, dir: &Path) -> anyhow::Result<u64> {
    let names: Vec<_> = std::fs::read_dir(dir)?.collect::<Result<_, _>>()?;
    ensure!(names.len() == 1, "{names:?}");
    let name = names[0].file_name().into_string().unwrap_or_default();
    let part = name.starts_with("large.") && name.ends_with(".part");
    ensure!(part, "unexpected file {name}");
    let bytes = std::fs::read(names[0].path())?;
    ensure!(!bytes.is_empty(), "{name} is empty");
    job_files.check_partial(&bytes)?;
    Ok(bytes.len() as u64)
}

#[test]
fn goctl_resumes_an_aborted_download() -> anyhow::Result<()> {
    let mut job_files = FinishedJob::new()?;
    let job = job_files.job.clone();
    let get = ["files", "get", &job, "work/large"];
    let (resuming, interrupted) = (
        Transfer::start(&job_files, &get)?,
        Transfer::start(&job_files, &get)?,
    );
    let to_stdout = [&get[..], &["-"]].concat();
    let to_stdout_transfer = Transfer::start(&job_files, &to_stdout)?;
    let pack = ["files", "archive", &job, "--to", "all.tar"];
    let archive_transfer = Transfer::start(&job_files, &pack)?;
    let all = [
        &resuming,
        &interrupted,
        &to_stdout_transfer,
        &archive_transfer,
    ];
    for transfer in all {
        transfer.proxy.wait_stalled()?;
    }

    job_files.cluster.kill(&job_files.node)?;
    job_files.wait_unavailable()?;
    for transfer in all {
        transfer.proxy.resume();
    }
    let to_stdout_transfer = to_stdout_transfer.wait()?.check(7, "error: ")?;
    job_files.check_partial(&to_stdout_transfer.out)?;
    let archive_transfer = archive_transfer
        .wait()?
        .check(7, "archives cannot be resumed")?;
    let rest = std::fs::read_dir(&archive_transfer.dir)?.count();
    ensure!(rest == 0, "{rest} files remain of an aborted archive");
    for transfer in [&resuming, &interrupted] {
        eventually("a partial download exists", || {
            check_partial_file(&job_files, transfer.dir.path()).map(Some)
        })?;
    }
    let pid = i32::try_from(interrupted.child.id())?;
    kill(Pid::from_raw(pid), Signal::SIGINT)?;
    let interrupted = interrupted.wait()?.check(130, "to resume")?;
    let part = check_partial_file(&job_files, interrupted.dir.path())?;

    job_files.cluster.restart(&job_files.node)?;
    job_files.wait_available()?;
    resuming.wait()?.check(0, "")?.check_complete(&job_files)?;
    // Repeating the command fetches only the rest.
    let before = interrupted.proxy.forwarded();
    let second = Transfer::start_with(&job_files, &get, interrupted.proxy, interrupted.dir)?;
    let second = second.wait()?.check(0, "")?;
    second.check_complete(&job_files)?;
    let (fetched, missing) = (
        second.proxy.forwarded() - before,
        job_files.numbers.len() as u64 - part,
    );
    ensure!(
        fetched < missing + OVERHEAD,
        "{fetched} bytes were fetched for {missing}"
    );
    Ok(())
}
