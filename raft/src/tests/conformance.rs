//! Runs openraft's conformance suite for storage implementations.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::stores::{failures, options};
use crate::env::Env;
use crate::failpoints::Failpoints;
use crate::log_store::{LogStore, Options};
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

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

#[test]
fn stores_pass_openraft_suite() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Suite::test_all(Stores)).unwrap();
}
