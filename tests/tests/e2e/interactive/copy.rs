//! `goctl cp`.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::ensure;
use tests::live_cluster::LiveCluster;

pub(super) fn tree_is_the_same_after_both_directions(
    live: &LiveCluster,
    job: &str,
) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    fs::create_dir_all(path("tree/sub/empty"))?;
    fs::write(path("tree/sub/data: ü\n"), super::exec::sample())?;
    for number in 0..110 {
        fs::write(path(&format!("tree/{number}")), number.to_string())?;
    }
    symlink("../7", path("tree/sub/link"))?;
    let file = fs::File::create(path("tree/program"))?;
    file.set_permissions(fs::Permissions::from_mode(0o700))?;
    file.set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000))?;

    let goctl = |args: &[&str]| live.cluster.goctl(args);
    goctl(&["cp", &path("tree"), &format!("{job}:/tmp")])?;
    ensure!(goctl(&["exec", job, "cat", "/tmp/tree/sub/link"])? == "7");
    goctl(&["cp", &format!("{job}:/tmp/tree"), &path("back")])?;
    let mut diff = Command::new("diff");
    diff.args(["-r", "--no-dereference", &path("tree"), &path("back")]);
    ensure!(diff.status()?.success());
    let copy = fs::metadata(path("back/program"))?;
    ensure!((copy.mode() & 0o7777, copy.mtime()) == (0o700, 1_000_000));

    goctl(&["cp", &path("tree/42"), &format!("{job}:answer")])?;
    ensure!(goctl(&["files", "get", job, "work/answer", "-"])? == "42");
    ensure!(goctl(&["cp", &format!("{job}:answer"), "/dev/stdout"])? == "42");
    ensure!(goctl(&["cp", &format!("{job}:absent"), &path("tree/42")]).is_err());
    ensure!(goctl(&["cp", &path("tree/42"), &format!("{job}:/etc/answer")]).is_err());
    Ok(())
}

pub(super) fn job_cannot_write_outside_the_destination(
    live: &LiveCluster,
    job: &str,
) -> anyhow::Result<()> {
    let script = "mkdir -p hostile/dir; cd hostile; echo new >file; echo new >dir/secret; \
                  ln -s /etc absolute; ln -s ../outside up; ln -s . here; ln -s here/.. chain; \
                  mkfifo fifo; touch setuid \"$(printf 'a\\377\\033[2J')\"; chmod 4755 setuid";
    live.cluster.goctl(&["exec", job, "sh", "-ec", script])?;
    let dir = tempfile::tempdir()?;
    let (outside, to) = (dir.path().join("outside"), dir.path().join("to"));
    fs::create_dir(&outside)?;
    fs::create_dir(&to)?;
    fs::write(outside.join("secret"), "old")?;
    symlink(outside.join("secret"), to.join("file"))?;
    symlink(&outside, to.join("dir"))?;

    let source = format!("{job}:hostile/.");
    let args = ["cp", &source, to.to_str().unwrap()];
    let output = live.cluster.goctl_output(&args)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1), "{stderr}");
    ensure!(stderr.contains("not copied: 6"), "{stderr}");
    ensure!(!stderr.contains('\x1b'), "{stderr:?}");
    ensure!(fs::read_to_string(outside.join("secret"))? == "old");
    ensure!(fs::read_to_string(to.join("file"))? == "new\n");
    ensure!(fs::read_link(to.join("here"))? == Path::new("."));
    ensure!(fs::metadata(to.join("setuid"))?.mode() & 0o7000 == 0);
    for name in ["absolute", "up", "chain", "fifo"] {
        ensure!(fs::symlink_metadata(to.join(name)).is_err(), "{name}");
    }
    Ok(())
}
