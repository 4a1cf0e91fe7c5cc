//! Samples of what decides whether an attempt has succeeded.

use model::jobs::execution::{Execution, ExitAfterSignal};
use model::jobs::spec::JobSpec;

use crate::harness::Samples;
use crate::{check, form};

#[test]
fn encoding_of_the_rules_for_a_success_matches_the_golden_file() {
    let mut samples = Samples::default();
    let spec = JobSpec {
        version: 5,
        ..JobSpec::default()
    };
    samples.put("spec.version", &spec, &form());
    let execution = Execution {
        allow_oom_kills: true,
        exit_after_signal: Some(ExitAfterSignal::Saved),
        ..Execution::default()
    };
    samples.put("execution.allow_oom_kills", &execution, &form());
    let execution = Execution {
        output_on_failure: true,
        exit_after_signal: Some(ExitAfterSignal::Done),
        ..Execution::default()
    };
    samples.put("execution.output_on_failure", &execution, &form());
    check(&samples, "success");
}
