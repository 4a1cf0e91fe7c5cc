//! Assignments for the tests of several modules.

use std::sync::Arc;

use model::jobs::assignment::Assignment;
use model::jobs::spec::{JobSpec, Program};
use model::{AttemptId, Bytes, FencingToken, MilliCpus, Resources};

/// An assignment of alice's job that runs a script.
pub(crate) fn script_assignment(
    attempt: AttemptId,
    fencing_token: FencingToken,
    script: &str,
) -> Assignment {
    let spec = JobSpec {
        program: Program::Script {
            text: script.into(),
            args: Vec::new(),
        },
        name: "job".into(),
        resources: Resources {
            cpu: MilliCpus(1_000),
            memory: Bytes::mebi(64),
            gpus: 0,
            ..Resources::default()
        },
        ..JobSpec::default()
    };
    Assignment {
        attempt,
        fencing_token,
        owner: "alice".into(),
        ids: None,
        spec: Arc::new(spec),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: Vec::new(),
        staging: None,
        node: "n1".into(),
        stop_on_lease_expiry: false,
        array: None,
        gpus: Vec::new(),
    }
}
