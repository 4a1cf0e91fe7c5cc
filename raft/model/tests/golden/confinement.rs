//! Samples of what confines a job.

use std::sync::Arc;

use model::JobId;
use model::cluster::policy::{JobApi, JobPolicy};
use model::jobs::execution::Execution;
use model::jobs::schedule::Schedule;
use model::jobs::spec::JobSpec;
use model::jobs::submitter::Submitter;
use model::jobs::template::Template;

use crate::harness::Samples;
use crate::{check, fixtures, form, schedule_fixtures};

#[test]
fn confinement_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    let policy = JobPolicy {
        job_api: JobApi::Confined,
        ..JobPolicy::default()
    };
    samples.put("policy.job_api", &policy, &form());
    let execution = Execution {
        full_api: true,
        ..Execution::default()
    };
    samples.put("execution.full_api", &execution, &form());
    let spec = JobSpec {
        submitter: Some(Arc::new(Submitter {
            ancestors: vec![JobId(300), JobId(7)],
            lacks_read: true,
            schedule: Some("nightly".into()),
        })),
        ..JobSpec::default()
    };
    samples.put("spec.submitter", &spec, &form());
    let template = Template {
        lacks_read: true,
        ..fixtures::template()
    };
    samples.put("template.lacks_read", &template, &form());
    let schedule = Schedule {
        lacks_read: true,
        ..schedule_fixtures::schedule()
    };
    samples.put("schedule.lacks_read", &schedule, &form());
    check(&samples, "confinement");
}
