//! One head is destroyed and replaced; then two are lost, and return after the recovery.

use std::fs;

use tests::cluster::eventually;
use tests::large_history::NewHead;

use super::{Site, fails, succeeds};
use crate::fixture::wait_state;

#[test]
fn lost_quorum_is_recovered_from_one_head_and_the_others_are_fenced() -> anyhow::Result<()> {
    let mut site = Site::start(3)?;
    let running = site.run("running")?;
    replace_destroyed_head(&mut site)?;
    let waiting = site.submit("waiting", &format!("-d afterok:{running}"))?;
    eventually("head-1 has the job", || {
        let id = waiting.to_string();
        site.cluster.goctl_at("head-1", &["show", &id]).map(Some)
    })?;

    fails(&site.goagent("head-1", "recover -y")?, "stop goagent first")?;
    site.cluster.kill("head-1")?;
    fails(&site.goagent("head-1", "recover -y")?, "still runs at")?;
    // The survivor never learns of this job.
    let lost = eventually("the other heads accept a job", || {
        site.submit("lost", "--hold").map(Some)
    })?;
    site.cluster.kill("head-2")?;
    site.cluster.kill("head-3")?;
    fails(&site.goagent("worker-1", "recover -y")?, "is a worker")?;
    succeeds(&site.goagent("head-1", "recover -y")?)?;
    site.cluster.restart("head-1")?;
    assert_eq!(site.cluster.leader()?, "head-1");
    assert_eq!(site.cluster.voters()?, [1]);

    // Together, they are a majority of the old cluster.
    for head in ["head-2", "head-3"] {
        site.cluster.restart(head)?;
    }
    for head in ["head-2", "head-3"] {
        site.wait_fenced(head, 1)?;
    }
    site.goctl_fails("admin head promote head-2", "a recovery has excluded")?;

    site.finish("running", running)?;
    wait_state(&site.cluster, waiting, "held")?;
    let held = site.cluster.node("head-1")?.data_dir.join("held-jobs");
    assert_eq!(fs::read_to_string(held)?, format!("{running}\n{waiting}\n"));
    site.goctl(&format!("release {waiting}"))?;
    site.finish("waiting", waiting)?;
    assert_eq!((site.starts("running"), site.starts("waiting")), (1, 1));
    assert!(site.submit("next", "--hold")? > lost);
    site.goctl_fails(&format!("show {lost}"), "there is no job")?;

    let head = NewHead::join(&mut site.cluster)?;
    head.wait_voting(&site.cluster)?;
    let jobs = head.goctl(&site.cluster, &["show", &running.to_string(), "-o", "json"])?;
    assert!(jobs.contains("succeeded"), "{jobs}");

    // The fence is on its disk: no other head is left to tell it.
    for head in ["head-1", "head-2"] {
        site.cluster.kill(head)?;
    }
    site.cluster.restart("head-2")?;
    site.wait_fenced("head-2", 2)
}

fn replace_destroyed_head(site: &mut Site) -> anyhow::Result<()> {
    let old = site.cluster.node("head-3")?.id;
    site.cluster.kill("head-3")?;
    fs::remove_dir_all(&site.cluster.node("head-3")?.data_dir)?;
    for line in [
        "admin head remove head-3 -y",
        "admin node remove head-3 -y --lose-results",
    ] {
        eventually(line, || site.goctl(line).map(Some))?;
    }
    let token = site.goctl("admin join-token create --role head -q")?;
    succeeds(&site.goagent("head-3", &format!("join {token}"))?)?;
    site.cluster.restart("head-3")?;
    eventually("the new head votes", || {
        let voters = site.cluster.voters()?;
        Ok((voters.len() == 3 && !voters.contains(&old)).then_some(()))
    })
}
