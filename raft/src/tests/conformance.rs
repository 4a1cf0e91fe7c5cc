//! Runs openraft's conformance suites for storage implementations.

use std::io;

use model::command::CancelResult;
use model::{Command, JobId, Reply};
use openraft::StorageError;
use openraft::testing::log::{ApplicationStoreBuilder, ApplicationSuite, StoreBuilder, Suite};
use tempfile::TempDir;

use super::stores::{cancel, entry, failures, init, options, submit, user, users};
use crate::env::Env;
use crate::failpoints::Failpoints;
use crate::log_store::{LogStore, Options};
use crate::state_machine::{StateMachine, keys};
use crate::types::{Entry, EntryResult, TypeConfig};

struct Stores;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let state_machine = StateMachine::open(
            dir.path(),
            Failpoints::default(),
            Env::default(),
            model::format::CLUSTER_VERSION,
            true,
        )
        .unwrap();
        let log = Options {
            allow_gaps: true,
            ..options(&Failpoints::default(), &failures())
        };
        let log = LogStore::open(dir.path(), log).unwrap();
        Ok((dir, log, state_machine))
    }
}

/// Commands whose replies depend on earlier ones, which may be in the same batch.
fn workload() -> Vec<(Command, Reply)> {
    let submitted = |job, replayed| Reply::Submitted {
        first: JobId(job),
        count: 1,
        replayed,
    };
    let cancelled = |result| Reply::Cancelled(vec![(JobId(1), result)]);
    vec![
        (init(), Reply::Joined(model::id::FIRST_HEAD_ID)),
        (submit("first", 1), submitted(1, false)),
        (submit("first", 1), submitted(1, true)),
        (user("user-3"), Reply::Done),
        (cancel(1), cancelled(CancelResult::Cancelled)),
        (cancel(1), cancelled(CancelResult::AlreadyFinished)),
        (submit("second", 1), submitted(2, false)),
    ]
}

#[derive(Debug, PartialEq, Eq)]
struct Contents {
    users: Vec<u64>,
    unfinished_jobs: Vec<JobId>,
}

impl ApplicationStoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Stores {
    type State = Contents;

    fn entries(&self) -> Vec<Entry> {
        (0..)
            .zip(workload())
            .map(|(index, (command, _))| entry(1, index, &command))
            .collect()
    }

    fn expected_responses(&self) -> Vec<EntryResult> {
        let steps = workload().into_iter();
        steps.map(|(_, reply)| EntryResult(Some(reply))).collect()
    }

    fn expected_state(&self) -> Contents {
        Contents {
            users: vec![3],
            unfinished_jobs: vec![JobId(2)],
        }
    }

    async fn read_state(&self, state_machine: &mut StateMachine) -> io::Result<Contents> {
        let view = state_machine.view();
        for key in view.state.records() {
            let stored = view.db.get(&keys::state(&key)).unwrap();
            assert_eq!(stored, view.state.record(&key), "{key:?}");
        }
        Ok(Contents {
            users: users(&view.state),
            unfinished_jobs: view.state.jobs().map(|job| job.id).collect(),
        })
    }
}

#[test]
fn replies_and_state_do_not_depend_on_batches() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime
        .block_on(ApplicationSuite::test_all(&Stores))
        .unwrap();
}

#[test]
fn stores_pass_openraft_suite() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Suite::test_all(Stores)).unwrap();
}
