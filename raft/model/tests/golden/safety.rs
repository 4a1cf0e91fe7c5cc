//! Samples of what keeps users apart.

use model::Command;
use model::cluster::policy::Policy;
use model::cluster::safety::SafetyPolicy;
use model::jobs::assignment::Assignment;

use crate::harness::Samples;
use crate::{check, fixtures, form};

fn policy() -> SafetyPolicy {
    SafetyPolicy {
        confirmed: ["job_api".into()].into(),
        ..SafetyPolicy::initial()
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![Command::SetSafetyPolicy(policy().into())]
}

#[test]
fn encoding_of_what_keeps_users_apart_matches_the_golden_file() {
    let mut samples = Samples::default();
    let whole = Policy {
        safety: policy(),
        ..Policy::default()
    };
    samples.put("policy.safety", &whole, &form());
    let assignment = Assignment {
        hidden_paths: vec!["/srv/patients".into()],
        ..fixtures::assignment()
    };
    samples.put("assignment.hidden_paths", &assignment, &form());
    check(&samples, "safety");
}
