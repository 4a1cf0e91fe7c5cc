//! Files and directories that change while they are read: a response is well-formed and has its
//! announced length, or it is aborted.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, eventually};
use tests::stalling_proxy::StallingProxy;

use super::downloader::{Download, Downloader, End, content};
use super::{one_node, submit};

/// Size of the changing files, larger than all buffers on the way.
const FILE_BYTES: usize = 64 << 20;
/// Bytes forwarded by the proxy before the file changes.
const STALL_AFTER: u64 = 8 << 20;
/// Archives of each format made of a changing directory.
const ARCHIVES: usize = 4;

/// Returns a script that creates files, waits for the file `go`, and then changes each file in its
/// own way.
fn change_script() -> String {
    format!(
        "head -c {FILE_BYTES} /dev/zero | tr '\\0' a > grows; cp grows shrinks; cp grows replaced; \
         cp grows taken; touch ready; until test -e go; do sleep 0.05; done; \
         echo more >> grows; echo short > shrinks; echo new > taken; \
         tr a b < replaced > new; mv new replaced; touch done; sleep 600"
    )
}

/// Waits until a job has created a file.
fn wait_file(cluster: &Cluster, job: &str, name: &str) -> anyhow::Result<()> {
    let path = format!("work/{name}");
    eventually(&format!("{path} exists"), || {
        let output = cluster.goctl_output(&["files", "get", job, &path, "-"])?;
        Ok(output.status.success().then_some(()))
    })
}

/// Creates an empty file in a job's directory.
fn put_file(cluster: &Cluster, job: &str, name: &str) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join(name);
    std::fs::write(&file, "")?;
    let file = file.to_str().context("the path is not UTF-8")?;
    cluster.goctl(&["files", "put", job, file]).map(drop)
}

#[test]
fn download_of_a_changing_file_is_complete_or_aborted() -> anyhow::Result<()> {
    let cluster = Cluster::start(&one_node())?;
    let job = submit(&cluster, &change_script())?.to_string();
    wait_file(&cluster, &job, "ready")?;
    let downloader = Downloader::new(&cluster)?;
    let names = ["grows", "replaced", "shrinks"];
    let mut downloads = Vec::new();
    for name in names {
        let path = content(&job, &format!("work/{name}"));
        let mut download = downloader.start(&path, &[], 200)?;
        ensure!(download.length()? == FILE_BYTES as u64);
        downloader.read(&mut download, 1)?;
        downloads.push((name, path, download));
    }
    let head = cluster.heads().remove(0);
    let head = cluster
        .node(&head)?
        .api
        .clone()
        .context("the head has no API address")?;
    let (proxy, target_dir) = (
        StallingProxy::new(&head, STALL_AFTER)?,
        tempfile::tempdir()?,
    );
    let mut goctl = cluster.goctl_command(&["files", "get", &job, "work/taken"])?;
    goctl
        .env("GOCTL_SERVER", proxy.url())
        .current_dir(target_dir.path());
    let mut goctl = goctl.spawn()?;
    proxy.wait_stalled()?;

    put_file(&cluster, &job, "go")?;
    wait_file(&cluster, &job, "done")?;
    proxy.resume();
    for (name, path, mut download) in downloads {
        check_download(&downloader, name, &path, &mut download)?;
    }
    ensure!(goctl.wait()?.success(), "goctl failed");
    let files: Vec<_> = std::fs::read_dir(target_dir.path())?.collect::<Result<_, _>>()?;
    ensure!(files.len() == 1, "{files:?}");
    ensure!(std::fs::read(target_dir.path().join("taken"))? == b"new\n");
    downloader.wait_streams(0)?;
    cluster.goctl(&["cancel", &job, "--grace", "0s"])?;
    Ok(())
}

/// Checks the rest of a download whose file has changed, and that resuming it returns the new file.
fn check_download(
    downloader: &Downloader,
    name: &str,
    path: &str,
    download: &mut Download,
) -> anyhow::Result<()> {
    let end = downloader.read_to_end(download)?;
    let (read, tag) = (&download.read, download.header("etag")?);
    ensure!(
        read.iter().all(|byte| *byte == b'a'),
        "{name}: wrong content"
    );
    match name {
        "shrinks" => {
            ensure!(
                matches!(end, End::Aborted),
                "{name}: the download was not aborted"
            );
            ensure!(read.len() < FILE_BYTES, "{name}: {} bytes", read.len());
        }
        _ => {
            ensure!(matches!(end, End::Complete), "{name}: {end:?}");
            ensure!(read.len() == FILE_BYTES, "{name}: {} bytes", read.len());
        }
    }
    // Resuming the download returns the whole new version.
    let headers = [("Range", "bytes=1000-"), ("If-Range", tag.as_str())];
    let mut resumed = downloader.start(path, &headers, 200)?;
    ensure!(resumed.header("etag")? != tag, "{name} has the same ETag");
    ensure!(matches!(
        downloader.read_to_end(&mut resumed)?,
        End::Complete
    ));
    ensure!(resumed.length()? == resumed.read.len() as u64);
    match name {
        "grows" => ensure!(resumed.read.ends_with(b"amore\n")),
        "shrinks" => ensure!(resumed.read == b"short\n"),
        _ => ensure!(resumed.read.iter().all(|byte| *byte == b'b')),
    }
    Ok(())
}

/// Creates, fills, truncates, renames and removes files in a loop, and counts the rounds.
const CHURN: &str = "i=0; until test -e stop; do i=$((i+1)); \
    mkdir -p d$((i%7))/e; \
    head -c $((i*7919%300000)) /dev/zero | tr '\\0' x > d$((i%7))/f$((i%13)); \
    test -e d$((i%5))/f1 && : > d$((i%5))/f1; \
    mv d$((i%7))/f$((i%13)) d$((i%7))/e/g$((i%11)); \
    ln -sf ../d$((i%7)) d$((i%7))/link; \
    test $((i%3)) = 0 && rm -rf d$(((i+3)%7)); \
    echo $i > rounds.new; mv rounds.new rounds; done; exit 0";

/// Returns how many rounds the job has made.
fn rounds(cluster: &Cluster, job: &str) -> anyhow::Result<u64> {
    let text = cluster.goctl(&["files", "get", job, "work/rounds", "-"])?;
    Ok(text.trim().parse()?)
}

/// Checks an archive with `tar` or `unzip`.
fn check_archive(archive: &Path, name: &str) -> anyhow::Result<()> {
    let (program, args): (&str, &[&str]) = match name.rsplit('.').next() {
        Some("zip") => ("unzip", &["-tq"]),
        Some("gz") => ("tar", &["-tzf"]),
        _ => ("tar", &["-tf"]),
    };
    let output = Command::new(program).args(args).arg(archive).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && stderr.is_empty(),
        "{name}: {stderr} {:?}",
        output.stdout
    );
    Ok(())
}

#[test]
fn archives_of_a_changing_directory_are_well_formed() -> anyhow::Result<()> {
    let cluster = Cluster::start(&one_node())?;
    let job = submit(&cluster, CHURN)?.to_string();
    wait_file(&cluster, &job, "rounds")?;
    let dir = tempfile::tempdir()?;
    let mut complete = 0;
    for number in 0..ARCHIVES {
        for extension in ["tar", "tar.gz", "zip"] {
            let name = format!("{number}.{extension}");
            let to = dir.path().join(&name);
            let before = rounds(&cluster, &job)?;
            eventually("the job continues", || {
                Ok((rounds(&cluster, &job)? > before).then_some(()))
            })?;

            let args = [
                "files",
                "archive",
                &job,
                "work",
                "--to",
                to.to_str().unwrap(),
            ];
            let output = cluster.goctl_output(&args)?;

            let stderr = String::from_utf8_lossy(&output.stderr);
            if output.status.success() || stderr.contains("god.left-out says") {
                check_archive(&to, &name)?;
                complete += 1;
            } else {
                ensure!(stderr.contains("error: "), "{name}: {stderr}");
                ensure!(!to.exists(), "{name} remains after a failure: {stderr}");
            }
        }
    }
    // Most must arrive: a changing directory is no reason to give up.
    ensure!(
        complete * 2 > 3 * ARCHIVES,
        "only {complete} of {} archives are complete",
        3 * ARCHIVES
    );
    put_file(&cluster, &job, "stop")?;
    cluster.goctl(&["wait", &job])?;
    Ok(())
}
