//! Rate limit for commands, per user.
//!
//! Every command is stored in the replicated log and in the audit log, which is purged by age only,
//! and heads store finished jobs. No program may fill their disks by repeating a command in a loop.
//! Submissions therefore cost the size of their jobs, all other commands a fixed amount, and
//! rejected ones the most. The number of jobs has a limit of its own, because a part of each job
//! outlives the purge by size.
//!
//! Each [kind](Kind) of command has its own limit: a program whose submissions are rejected does
//! not prevent its user from cancelling jobs or logging in.

use model::State;
use model::command::UploadChange;
use model::command::{CancelResult, Command, Reply};
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use tokio::time::Instant;

use super::rate::RateLimit;
use crate::limits::{
    CHANGE_COST, COMMAND_COST_INTERVAL, COMMAND_COSTS_MAX, REJECTED_COMMAND_COST,
    SUBMITTED_JOB_INTERVAL, SUBMITTED_JOBS_BURST,
};
use crate::service::error::Error;

/// Estimated size of the record of a task.
const TASK_BYTES: usize = 256;

/// What each user has recently sent.
#[derive(Debug)]
pub(crate) struct CommandRate {
    costs: RateLimit<(String, Kind)>,
    jobs: RateLimit<String>,
}

/// Groups of commands with a common limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Kind {
    Submit,
    Cancel,
    /// Tokens and passwords, including login and logout.
    Credentials,
    Other,
}

impl Kind {
    pub(crate) fn of(command: &Command) -> Kind {
        match command {
            Command::SubmitJobs(_) => Kind::Submit,
            Command::CancelJobs(_) => Kind::Cancel,
            Command::CreateToken(_)
            | Command::RotateToken(_)
            | Command::RevokeToken(_)
            | Command::RevokeTokens(_)
            | Command::SetPassword(_) => Kind::Credentials,
            _ => Kind::Other,
        }
    }
}

/// The cost of what heads store for the jobs of a command, in KiB.
pub(crate) fn size_cost(command: &Command) -> u32 {
    let bytes: usize = match command {
        Command::SubmitJobs(submit) => submit.specs.iter().map(JobSpec::heap_bytes).sum(),
        Command::ChangeUpload(upload) => match &upload.change {
            UploadChange::Create { parts, .. } => size_of_val(parts.as_slice()),
            UploadChange::Build { spec, .. } => spec.heap_bytes(),
            _ => 0,
        },
        // Stored with each job.
        Command::CancelJobs(cancel) => {
            let ranges = cancel.tasks.as_ref().map_or(0, IndexSet::range_count);
            cancel.jobs.len() * cancel.reason.len() + ranges * size_of::<(u32, u32)>()
        }
        Command::ControlJobs(control) => {
            control.tasks.as_ref().map_or(0, IndexSet::range_count) * size_of::<(u32, u32)>()
        }
        _ => 0,
    };
    u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX)
}

/// The cost of what the audit log keeps of a command beyond one KiB, which only age purges.
pub(crate) fn audit_cost(command: &Command) -> u32 {
    /// How much more such a KiB costs than one of a job.
    const WEIGHT: usize = 8;
    let Command::Audited(audited) = command else {
        return 0;
    };
    let bytes = model::format::encode(&audited.details).len();
    u32::try_from(WEIGHT * (bytes >> 10)).unwrap_or(u32::MAX)
}

/// The cost of the records that heads write again for a change of jobs, in KiB.
pub(crate) fn rewrite_cost(command: &Command, state: &State) -> u32 {
    let (ids, writes_spec) = match command {
        Command::UpdateJobs(update) if update.changes_spec() => (&update.jobs, true),
        Command::ControlJobs(control) => (&control.jobs, false),
        _ => return 0,
    };
    let jobs = ids.iter().filter_map(|id| state.job(*id));
    let bytes = jobs.map(|job| {
        let spec = if writes_spec {
            job.spec.heap_bytes()
        } else {
            0
        };
        spec + job.tasks.size() * TASK_BYTES
    });
    u32::try_from(bytes.sum::<usize>() >> 10).unwrap_or(u32::MAX)
}

impl Default for CommandRate {
    fn default() -> Self {
        CommandRate {
            costs: RateLimit::new(COMMAND_COSTS_MAX, COMMAND_COST_INTERVAL),
            jobs: RateLimit::new(SUBMITTED_JOBS_BURST, SUBMITTED_JOB_INTERVAL),
        }
    }
}

/// The cost of a command with this reply.
fn cost(kind: Kind, reply: &Reply) -> u32 {
    let had_no_effect = match reply {
        Reply::Rejected(_) => true,
        Reply::Cancelled(jobs) => jobs.iter().all(|(_, result)| {
            matches!(
                result,
                CancelResult::NotFound | CancelResult::AlreadyFinished
            )
        }),
        Reply::Done
        | Reply::Submitted { .. }
        | Reply::Planned { .. }
        | Reply::Joined(_)
        | Reply::Expired(_)
        | Reply::Updated(_) => false,
    };
    if had_no_effect {
        return REJECTED_COMMAND_COST;
    }
    match kind {
        Kind::Submit => 0,
        Kind::Cancel | Kind::Credentials | Kind::Other => CHANGE_COST,
    }
}

impl CommandRate {
    /// Returns an error if the user has exceeded the limit for this kind of command.
    ///
    /// # Errors
    /// Contains the time to wait.
    pub(crate) fn check(&self, user: &str, kind: Kind, now: Instant) -> Result<(), Error> {
        let key = (user.to_owned(), kind);
        let wait = self.jobs.wait(&key.0, now);
        if kind == Kind::Submit && !wait.is_zero() {
            let detail = format!("{user} has recently submitted {SUBMITTED_JOBS_BURST} jobs");
            let error = Error::slow_down(detail, wait.as_secs() + 1);
            return Err(error.with_hint("submit an array, which counts as one job"));
        }
        let wait = self.costs.wait(&key, now);
        if wait.is_zero() {
            return Ok(());
        }
        let changes = COMMAND_COSTS_MAX / CHANGE_COST;
        let rejected = COMMAND_COSTS_MAX / REJECTED_COMMAND_COST;
        let mib = COMMAND_COSTS_MAX >> 10;
        let detail = format!(
            "{user} has recently made {changes} changes of this kind, {rejected} that were \
             rejected, or submitted {mib} MiB of jobs"
        );
        let error = Error::slow_down(detail, wait.as_secs() + 1);
        Err(error.with_hint(
            "check the earlier responses for errors, send one request for many jobs, and put data \
             into a volume, not into script, argv or env",
        ))
    }

    /// Counts the cost of a command with this reply, and its [`size_cost`].
    pub(crate) fn count(&self, user: String, kind: Kind, reply: &Reply, size: u32, now: Instant) {
        if kind == Kind::Submit {
            // A submission without new jobs still has an audit event.
            let jobs = match reply {
                Reply::Submitted {
                    count, replayed, ..
                } if !replayed => *count,
                _ => 1,
            };
            self.jobs.count(user.clone(), jobs, now);
        }
        let cost = cost(kind, reply).saturating_add(size);
        if cost > 0 {
            self.costs.count((user, kind), cost, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::command::{CancelJobs, InitCluster, SubmitJobs, UpdateJobs};
    use model::jobs::spec::Program;
    use model::{Bytes, ClusterId, EntryMeta, JobId, LogIndex, MilliCpus, Timestamp};

    use super::*;

    fn text() -> String {
        "x".repeat(100 << 10)
    }

    fn submit(spec: JobSpec) -> Command {
        Command::SubmitJobs(SubmitJobs {
            by: "ada".into(),
            key: None,
            specs: vec![spec; 2],
            finished_parents: Default::default(),
            study: None,
        })
    }

    #[test]
    fn submission_costs_the_size_of_all_text() {
        let cost = |change: fn(&mut JobSpec)| {
            let mut spec = JobSpec::default();
            change(&mut spec);
            size_cost(&submit(spec))
        };
        // The strings of a job without text have an overhead, too.
        assert_eq!(cost(|_| {}), 1);
        assert_eq!(cost(|spec| spec.tags = vec![text()]), 201);
        assert_eq!(cost(|spec| spec.env = vec![(text(), text())]), 401);
        assert_eq!(cost(|spec| spec.entrypoint = Some(vec![text()])), 201);
        let exec = |spec: &mut JobSpec| spec.program = Program::Exec(vec![text(); 3]);
        assert_eq!(cost(exec), 601);
        let script = |spec: &mut JobSpec| {
            let args = vec![text()];
            spec.program = Program::Script { text: text(), args };
        };
        assert_eq!(cost(script), 401);
    }

    #[test]
    fn reason_of_a_cancellation_costs_its_size_for_each_job() {
        let cancel = Command::CancelJobs(CancelJobs {
            jobs: (1..=100).map(JobId).collect(),
            by: "ada".into(),
            reason: "x".repeat(1 << 10),
            grace: None,
            signal: Default::default(),
            tasks: None,
        });
        assert_eq!(size_cost(&cancel), 100);
    }

    #[test]
    fn small_jobs_are_limited_in_number() {
        let rate = CommandRate::default();
        let now = Instant::now();
        let reply = Reply::Submitted {
            first: JobId(1),
            count: 1_000,
            replayed: false,
        };
        for _ in 0..SUBMITTED_JOBS_BURST / 1_000 {
            assert!(rate.check("ada", Kind::Submit, now).is_ok());
            rate.count("ada".into(), Kind::Submit, &reply, 1, now);
        }
        assert!(rate.check("ada", Kind::Submit, now).is_err());
        assert!(rate.check("ada", Kind::Cancel, now).is_ok());
        let later = now + SUBMITTED_JOB_INTERVAL;
        assert!(rate.check("ada", Kind::Submit, later).is_ok());
    }

    #[test]
    fn repeated_large_submissions_are_rejected() {
        let rate = CommandRate::default();
        let now = Instant::now();
        let spec = JobSpec {
            env: vec![("DATA".into(), "x".repeat(1 << 20)); 2],
            ..JobSpec::default()
        };
        let size = size_cost(&submit(spec));
        let reply = Reply::Submitted {
            first: JobId(1),
            count: 2,
            replayed: false,
        };
        let mut count = 0;
        while rate.check("ada", Kind::Submit, now).is_ok() {
            rate.count("ada".into(), Kind::Submit, &reply, size, now);
            count += 1;
            assert!(count * size < COMMAND_COSTS_MAX + size, "{count} accepted");
        }
        assert!(rate.check("ada", Kind::Cancel, now).is_ok());
        assert!(rate.check("bob", Kind::Submit, now).is_ok());
    }

    #[test]
    fn update_costs_the_specs_that_it_rewrites() {
        let init = Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: Default::default(),
            admin: "ada".into(),
            admin_password: String::new(),
            timeouts: Default::default(),
        });
        let mut spec = JobSpec {
            name: "large".into(),
            program: Program::Exec(vec![text()]),
            ..JobSpec::default()
        };
        spec.resources.cpu = MilliCpus(1_000);
        spec.resources.memory = Bytes::mebi(64);
        let mut state = State::default();
        for (index, command) in (1..).zip([init, submit(spec)]) {
            let time = Timestamp(index);
            let index = LogIndex(index);
            let (reply, _) = state.apply(EntryMeta { index, time }, command);
            assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        }
        let cost = |nice, hold| {
            let update = UpdateJobs {
                jobs: (1..=3).map(JobId).collect(),
                nice,
                hold,
                ..UpdateJobs::default()
            };
            rewrite_cost(&Command::UpdateJobs(update), &state)
        };
        assert!((200..=202).contains(&cost(Some(5), None)));
        assert_eq!(cost(None, Some(true)), 0);
    }
}
