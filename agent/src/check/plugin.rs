//! Checks of a runtime plugin: it answers, and starts a container.

use std::path::Path;

use model::{ClusterId, NodeId};
use runtime::Runtime;

use super::result::CheckResult;
use crate::config::Config;
use crate::daemon::runtime_detection::{NodeIdentity, plugin};
use crate::identity::DataDir;

const HINT: &str = "check the program in runtime.kind: see \"Write a runtime plugin\" in the guide";

pub(super) async fn run(
    config: &Config,
    program: &Path,
    cluster: ClusterId,
    node: NodeId,
) -> Vec<CheckResult> {
    let dir = DataDir(config.node.data_dir.clone());
    let runtime = match plugin(config, program, &dir, NodeIdentity { cluster, node }) {
        Ok(runtime) => runtime,
        Err(error) => return vec![CheckResult::fail("plugin", error.to_string(), HINT)],
    };
    let engine = match runtime.engine().await {
        Ok(engine) => CheckResult::ok("plugin", format!("{}: {engine}", program.display())),
        Err(error) => return vec![CheckResult::fail("plugin", error.to_string(), HINT)],
    };
    let container = match runtime.probe().await {
        Ok(()) => CheckResult::ok("container", "a test container was started and removed"),
        Err(error) => CheckResult::fail("container", error.to_string(), HINT),
    };
    vec![engine, container]
}
