//! Backups on a schedule: failure, retention, and the time of the last success.

use std::collections::BTreeSet;
use std::fs;

use tests::client::Client;
use tests::cluster::eventually;

use super::Site;

const OTHER_FILE: &str = "godocker-other-20200101T000000Z.snap";

#[test]
fn schedule_raises_an_alarm_until_it_succeeds_and_keeps_the_newest() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    let (dir, passphrase) = (site.path("backups"), site.path("passphrase"));
    site.cluster.kill("head-1")?;
    let env = [
        ("GODOCKER_BACKUP__DIR", dir.as_str()),
        ("GODOCKER_BACKUP__PASSPHRASE_FILE", &passphrase),
        ("GODOCKER_BACKUP__INTERVAL_SECONDS", "1"),
        ("GODOCKER_BACKUP__KEEP", "2"),
    ];
    site.cluster.restart_with("head-1", &env)?;
    let status = || site.goctl("admin raft status");
    eventually("the alarm is raised", || {
        Ok(status()?
            .contains("head-1 cannot save a backup")
            .then_some(()))
    })?;
    assert_eq!(last_success(&site)?, 0.0);

    fs::create_dir(&dir)?;
    fs::write(format!("{dir}/{OTHER_FILE}"), "")?;
    let mut seen = BTreeSet::new();
    let kept = eventually("the oldest of three backups is removed", || {
        let names = fs::read_dir(&dir)?.flatten();
        let names = names.filter_map(|entry| entry.file_name().into_string().ok());
        let names: BTreeSet<String> = names
            .filter(|name| name.ends_with(".snap") && name != OTHER_FILE)
            .collect();
        seen.extend(names.clone());
        Ok((seen.len() >= 3 && names.len() == 2).then_some(names))
    })?;
    assert!(kept.iter().eq(seen.iter().skip(seen.len() - 2)), "{kept:?}");
    site.goctl(&format!(
        "admin snapshot verify {dir}/{}",
        kept.last().unwrap()
    ))?;
    assert!(fs::exists(format!("{dir}/{OTHER_FILE}"))?);
    let status = status()?;
    assert!(status.contains("last backup") && !status.contains("cannot"));
    assert!(last_success(&site)? > 0.0);
    assert!(site.goctl("admin audit")?.contains("(schedule)"));
    Ok(())
}

fn last_success(site: &Site) -> anyhow::Result<f64> {
    let client = Client::for_admin(&site.cluster)?;
    let text = tokio::runtime::Runtime::new()?
        .block_on(async { anyhow::Ok(client.open_stream(0, "/metrics").await?.text().await?) })?;
    let name = "godocker_backup_last_success_timestamp_seconds ";
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    Ok(value.unwrap_or_default().parse()?)
}
