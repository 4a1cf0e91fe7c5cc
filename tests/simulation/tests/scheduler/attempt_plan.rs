//! Which option prevents which kind of reuse. Stored entries depend on that for prefetching.

use std::num::NonZeroU32;
use std::sync::Arc;

use model::files::staging::{Input, Output, Staging};
use model::files::upload::Digest;
use model::jobs::array::ArraySpec;
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::spec::{Compat, ContainerReuse, JobSpec};
use model::{Bytes, JobId};

/// The kinds of reuse that a large array has after a change.
fn allowed(change: impl FnOnce(&mut JobSpec)) -> String {
    let array = ArraySpec {
        indices: "1-100".parse().unwrap(),
        ..ArraySpec::default()
    };
    let mut spec = JobSpec {
        array: Some(array.into()),
        ..JobSpec::default()
    };
    change(&mut spec);
    let plan = AttemptPlan::of_job(&spec);
    let kinds = [
        ("warm", plan.warm_container),
        ("prefetch", plan.prefetch),
        ("silent", plan.silent_task),
    ];
    let allowed = kinds.iter().filter(|(_, reuse)| *reuse == Reuse::Allowed);
    Vec::from_iter(allowed.map(|(name, _)| *name)).join(" ")
}

fn part<T: Clone + Default>(field: &mut Option<Arc<T>>) -> &mut T {
    Arc::make_mut(field.get_or_insert_default())
}

#[test]
fn each_option_prevents_what_it_did_in_release_2() {
    assert_eq!(allowed(|spec| spec.requeue = true), "warm prefetch silent");
    assert_eq!(allowed(|spec| spec.array = None), "");
    assert_eq!(
        allowed(|spec| spec.container_reuse = ContainerReuse::Fresh),
        "prefetch silent"
    );
    assert_eq!(allowed(|spec| spec.run_as_root = true), "prefetch");
    assert_eq!(allowed(|spec| spec.resources.gpus = 1), "silent");
    assert_eq!(allowed(|spec| spec.ports.push(80)), "silent");
    assert_eq!(allowed(|spec| spec.resources.scratch = Bytes(1)), "silent");
    assert_eq!(
        allowed(|spec| part(&mut spec.execution)
            .init_steps
            .push(Default::default())),
        ""
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.execution).mounts.push(Default::default())),
        "prefetch"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.execution).debug = true),
        "warm silent"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.placement).nodes = Some(100)),
        "silent"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.placement).exclusive = true),
        "warm silent"
    );
    assert_eq!(
        allowed(|spec| spec.licenses = [("matlab".into(), 1)].into()),
        "warm silent"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.array).max_failures = NonZeroU32::new(1)),
        "warm silent"
    );
    assert_eq!(
        allowed(|spec| spec.staging = Some(Staging::new(vec![], vec![], vec![]).into())),
        "warm"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.attachments).files.push(Digest([1; 32]))),
        "warm prefetch"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.attachments).build = Some(JobId(1))),
        "warm prefetch"
    );
    assert_eq!(
        allowed(|spec| spec.compat = Some(Compat::Legacy)),
        "warm prefetch"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.array).indices = "1-63".parse().unwrap()),
        "warm prefetch"
    );
    assert_eq!(
        allowed(|spec| part(&mut spec.array).indices = "1-99,200000".parse().unwrap()),
        "warm prefetch"
    );
}

#[test]
fn task_that_only_has_nearby_files_is_prefetched_since_version_5() {
    let with_files = |version, source: &str, outputs| {
        let input = Input {
            source: source.into(),
            ..Input::default()
        };
        allowed(|spec| {
            spec.version = version;
            spec.staging = Some(Staging::new(vec![input], outputs, vec![]).into());
        })
    };
    assert_eq!(with_files(5, "data/in", vec![]), "warm prefetch");
    assert_eq!(with_files(0, "data/in", vec![]), "warm");
    assert_eq!(with_files(5, "https://example.org/in", vec![]), "warm");
    let output = |destination: &str| {
        vec![Output {
            destination: destination.into(),
            ..Output::default()
        }]
    };
    assert_eq!(
        with_files(5, "data/in", output("data/out")),
        "warm prefetch"
    );
    assert_eq!(with_files(0, "data/in", output("data/out")), "warm");
    assert_eq!(
        with_files(5, "data/in", output("https://example.org/out")),
        "warm"
    );
}
