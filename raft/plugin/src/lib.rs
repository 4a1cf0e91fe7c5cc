//! Scheduling policies that are programs (`exec:PATH`), and the fallback while they fail.
//!
//! A program gets the state as lines of JSON, whole once and then as changes, and answers each with
//! an order of classes or with placements. Everything here blocks, for at most the time-out of the
//! policy.

mod error;
mod mirror;
mod pipes;
mod process;
mod protocol;
mod session;
mod supervisor;

use std::collections::BTreeSet;

use model::command::CommitPlan;
use model::scheduling::policy::PolicyKind;
use model::{State, TaskId, Timestamp};
use scheduler::Scheduler;

use mirror::Input;
pub use process::Programs;
use supervisor::Supervisor;

/// Makes plans with the policy of the cluster, whether that is built in or a program. Dropping it
/// kills the program and its process group.
pub struct Planner {
    programs: Programs,
    scheduler: Scheduler,
    program: Option<Supervisor>,
}

impl Planner {
    /// Creates a planner. It starts a program with the first plan whose policy names one.
    pub fn new(programs: Programs) -> Planner {
        Planner {
            programs,
            scheduler: Scheduler::default(),
            program: None,
        }
    }

    /// Like [`Scheduler::plan`], but asks the program if the policy is one. If that fails, the plan
    /// is that of `multifactor`, and [`Planner::failure`] says why.
    pub fn plan(
        &mut self,
        state: &State,
        in_backoff: &BTreeSet<TaskId>,
        now: Timestamp,
    ) -> CommitPlan {
        let path = match &state.policy().scheduler.kind {
            PolicyKind::Exec(path) => Some(path),
            PolicyKind::Multifactor | PolicyKind::Fifo | PolicyKind::FairshareOriginal => None,
        };
        if path != self.program.as_ref().map(|program| &program.path) {
            self.program = path.cloned().map(Supervisor::new);
        }
        let input = Input {
            state,
            in_backoff,
            now,
        };
        let program = self.program.as_mut();
        let plan = program.and_then(|it| it.plan(&self.programs, &mut self.scheduler, input));
        plan.unwrap_or_else(|| self.scheduler.plan(state, in_backoff, now))
    }

    /// See [`Scheduler::sample_nodes`].
    pub fn sample_nodes(&mut self) -> &mut scheduler::locality::SampleNodes {
        self.scheduler.sample_nodes()
    }

    /// How the program last failed, until it works again or the policy changes. It is one line of
    /// at most [`model::limits::TEXT_BYTES_MAX`] bytes.
    pub fn failure(&self) -> Option<&str> {
        self.program.as_ref()?.failure.as_deref()
    }
}
