//! Checks that access ends when it is withdrawn, and that results pass on as a whole.

use anyhow::{Result, ensure};
use model::command::ResultsChange;
use model::files::kept::KeptJob;
use model::since;
use model::{Command, JobId, State};

/// Checks the state after a command that was not rejected.
pub(crate) fn check(command: &Command, state: &State) -> Result<()> {
    match command {
        Command::Audited(audited) => check(&audited.command, state)?,
        Command::ChangeResults(results) if state.has(since::SHARED_CORRECTIONS) => {
            if let ResultsChange::Unshare(guest) = &results.change {
                let newest = state.newest_version_of(results.job);
                for (owner, job, share) in state.shares() {
                    let is_version =
                        *owner == results.user && state.newest_version_of(job) == newest;
                    ensure!(
                        !(is_version && share.guests.contains(guest)),
                        "{guest} is still a guest of job {job}"
                    );
                }
            }
        }
        Command::GiveResults(from, to) => {
            let all = Vec::from_iter(state.kept_jobs_from(JobId(0)).map(|(_, kept)| kept));
            let holder = |kept: &KeptJob| kept.keeper.clone().unwrap_or(kept.owner.clone());
            ensure!(
                all.iter().all(|kept| holder(kept) != *from),
                "{from} still has results"
            );
            let held = all.iter().filter(|kept| holder(kept) == *to);
            let size: u64 = held.map(|kept| kept.size().0).sum();
            ensure!(state.kept_usage(to).0 >= size, "{to} is not charged");
        }
        _ => {}
    }
    Ok(())
}
