//! Uploads are not lost unseen: with the disk of a head, with its last holder, or by a wrong clock.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use tests::cluster::{Cluster, Layout, eventually};
use tests::console::words;

use super::{Site, fails, succeeds};
use crate::fixture::wait_state;

/// More mebibytes than any disk has.
const HUGE_MIB: &str = "1000000000";

impl Site {
    /// Submits a held job that prints an uploaded file.
    fn submit_with_upload(&self) -> anyhow::Result<u64> {
        let file = self.path("b.bin");
        if !fs::exists(&file)? {
            fs::write(&file, "content")?;
        }
        let line = format!("submit -q --hold --cpu 0.1 --mem 32M --upload {file} -- cat b.bin");
        Ok(self.goctl(&line)?.trim().parse()?)
    }

    fn uploads_dir(&self, head: &str) -> anyhow::Result<PathBuf> {
        Ok(self.cluster.node(head)?.data_dir.join("uploads"))
    }

    /// Waits until `goctl` prints this text, whatever its exit code.
    fn wait_text(&self, line: &str, expected: &str) -> anyhow::Result<()> {
        eventually(&format!("`{line}` says `{expected}`"), || {
            let output = self.cluster.goctl_output(&words(line))?;
            let text = String::from_utf8_lossy(&output.stdout);
            anyhow::ensure!(text.contains(expected), "{output:?}");
            Ok(Some(()))
        })
    }
}

#[test]
fn lost_upload_fails_its_jobs_and_backups_until_it_is_sent_again() -> anyhow::Result<()> {
    let site = Site::start(1)?;
    let (first, second) = (site.submit_with_upload()?, site.submit_with_upload()?);
    let (file, passphrase) = (site.path("lab.snap"), site.path("passphrase"));
    let save = format!("admin snapshot save {file} --passphrase-file {passphrase}");
    site.goctl(&save)?;

    for user in fs::read_dir(site.uploads_dir("head-1")?)? {
        for blob in fs::read_dir(user?.path())? {
            fs::write(blob?.path(), "damaged")?;
        }
    }
    // Either this backup finds the damage, or the check that has followed the first. Once that has
    // recorded the loss, the error only counts the upload.
    let saved = site.cluster.goctl_output(&words(&save))?;
    fails(&saved, " of admin").or_else(|_| fails(&saved, "lacks 1 of the uploads"))?;
    site.goctl_fails(&save, "lab.snap.incomplete saved, but incomplete")?;
    site.goctl(&format!("admin snapshot verify {file}"))?;
    site.goctl_fails(
        &format!("admin snapshot verify {file}.incomplete"),
        "lacks 1 of the uploads",
    )?;
    let check = |file: &str| {
        site.goagent(
            "head-1",
            &format!("restore --check {file} --passphrase-file {passphrase}"),
        )
    };
    succeeds(&check(&file)?)?;
    fails(&check(&format!("{file}.incomplete"))?, "b.bin` of admin")?;

    site.wait_text("uploads", "files (lost)")?;
    site.wait_text("admin health", "warning uploads_lost")?;
    site.goctl(&format!("release {first}"))?;
    let job = wait_state(&site.cluster, first, "input_failed")?.to_string();
    assert!(job.contains("submit the same files again"), "{job}");

    site.submit_with_upload()?;
    site.goctl(&format!("release {second}"))?;
    wait_state(&site.cluster, second, "succeeded")?;
    site.goctl(&save).map(drop)
}

#[test]
fn upload_of_a_dead_head_is_lost_only_with_a_confirmation() -> anyhow::Result<()> {
    let mut site = Site::start(3)?;
    site.submit_with_upload()?;
    site.wait_text("admin raft status", "uploads 1 on every head")?;
    for head in ["head-2", "head-3"] {
        site.cluster.kill(head)?;
        fs::remove_dir_all(site.uploads_dir(head)?)?;
        site.cluster
            .restart_with(head, &[("GODOCKER_STORAGE__MIN_FREE_MIB", HUGE_MIB)])?;
        let expected = format!("{head} lacks 1 of their blobs, and has no room");
        site.wait_text("admin raft status", &expected)?;
    }
    site.wait_text(
        "admin health",
        "head-2 lacks 1 of the blobs of uploads, and has no room",
    )?;
    site.goctl_fails("admin head demote head-1", "b.bin` of admin")?;

    site.cluster.kill("head-1")?;
    site.goctl_fails("admin head remove head-1 --yes", "--lose-uploads")?;
    site.goctl("admin head remove head-1 --yes --lose-uploads")?;
    site.goctl_fails("admin node remove head-1 --yes", "--lose-uploads")?;
    assert!(!site.goctl("uploads")?.contains("(lost)"));
    site.goctl("admin node remove head-1 --yes --lose-uploads --lose-results")?;
    site.wait_text("uploads", "files (lost)")
}

#[test]
fn recovery_without_an_upload_needs_a_confirmation() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    site.submit_with_upload()?;
    site.cluster.kill("head-1")?;
    fs::remove_dir_all(site.uploads_dir("head-1")?)?;
    fails(&site.goagent("head-1", "recover --yes")?, "b.bin` of admin")?;
    succeeds(&site.goagent("head-1", "recover --yes --lose-uploads")?).map(drop)
}

#[test]
fn wrong_clock_of_the_only_machine_deletes_no_upload() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 0,
        runtime: "process",
        extra_args: Vec::new(),
    })?;
    let file = cluster.path().join("b.bin").display().to_string();
    fs::write(&file, "content")?;
    cluster.goctl(&words(&format!("template set t --upload {file} -- true")))?;
    cluster.goctl(&words("template rm t"))?;

    let libraries = fs::read_dir("/usr/lib")?.flatten();
    let mut libraries = libraries.map(|dir| dir.path().join("faketime/libfaketimeMT.so.1"));
    let library = libraries
        .find(|path| path.exists())
        .context("install faketime")?;
    cluster.kill("head-1")?;
    let env = [
        (
            "LD_PRELOAD",
            library.to_str().context("the path of libfaketime")?,
        ),
        ("FAKETIME", "+40d"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
    ];
    cluster.restart_with("head-1", &env)?;
    eventually("the head keeps expired records", || {
        Ok(cluster
            .log_of("head-1")
            .contains("removing expired records later")
            .then_some(()))
    })?;
    cluster.kill("head-1")?;
    cluster.restart("head-1")?;
    let uploads = eventually("the head responds", || {
        cluster.goctl(&["uploads"]).map(Some)
    })?;
    assert!(uploads.contains("b.bin"), "{uploads}");
    Ok(())
}

#[test]
fn scheduled_backup_stops_before_it_fills_the_disk() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    let (dir, passphrase) = (site.path("backups"), site.path("passphrase"));
    fs::create_dir(&dir)?;
    site.cluster.kill("head-1")?;
    let env = [
        ("GODOCKER_BACKUP__DIR", dir.as_str()),
        ("GODOCKER_BACKUP__PASSPHRASE_FILE", &passphrase),
        ("GODOCKER_BACKUP__MIN_FREE_MIB", HUGE_MIB),
    ];
    site.cluster.restart_with("head-1", &env)?;
    site.wait_text("admin health", "lower `backup.min_free_mib`")?;
    assert_eq!(fs::read_dir(&dir)?.count(), 0);
    Ok(())
}
