//! Says what an analysis takes and reaches, and how far a run is.

use api_types::analyses::run::{ResultState, Run, RunStep, RunTask};
use api_types::analyses::{Access, Field, FieldKind, VolumeUse};
use api_types::jobs::JobState;
use api_types::jobs::request::Network;

use crate::format::grouped;

/// The image, the volumes and the network of an analysis, each with its label.
pub fn describe_access(access: &Access) -> [(&'static str, String); 3] {
    let mut images = access.images.clone();
    if access.sees_node {
        images.push("none, so it can read and change all your files on its node".into());
    }
    let mut volumes = Vec::from_iter(access.volumes.iter().map(describe_volume));
    if access.sees_node {
        volumes.push("all that you can reach on its node".into());
    }
    if volumes.is_empty() {
        volumes.push("only the files that you pick".into());
    }
    let network = match access.networks.iter().max() {
        None | Some(Network::None) => "none",
        Some(Network::Bridge) => "yes, so it can send data elsewhere",
        Some(Network::Host) => "that of its node, so it can send data elsewhere",
    };
    [
        ("Image", images.join("; ")),
        ("Volumes", volumes.join("; ")),
        ("Network", network.into()),
    ]
}

fn describe_volume(used: &VolumeUse) -> String {
    let verb = if used.writes { "can change" } else { "reads" };
    match used.path.as_str() {
        "" => format!("{verb} all of {}", used.volume),
        path => format!("{verb} {}:{path}", used.volume),
    }
}

/// What a field takes, such as `number, at least 0, default 20`.
pub fn describe_field(field: &Field) -> String {
    let mut parts = vec![match field.kind {
        FieldKind::Text => "text".into(),
        FieldKind::Number => "number".into(),
        FieldKind::Flag => "true or false".into(),
        FieldKind::Choice => format!("one of {}", field.choices.join(", ")),
        FieldKind::File => "file".to_owned(),
    }];
    parts.extend(field.pattern.clone());
    parts.extend(field.min.map(|min| format!("at least {min}")));
    parts.extend(field.max.map(|max| format!("at most {max}")));
    parts.extend(field.default.as_ref().map(|it| format!("default {it}")));
    parts.extend(field.optional.then(|| "optional".into()));
    parts.join(", ")
}

/// Such as `1 of 12 samples has failed`.
pub fn describe_run(run: &Run) -> String {
    let count = grouped(run.sample_count);
    let failed = grouped(run.failed_count);
    let verb = if run.failed_count == 1 { "has" } else { "have" };
    match (run.state, run.failed_count, run.sample_count) {
        (ResultState::Running, 0, _) => "it is running".into(),
        (ResultState::Running, ..) => format!("it is running; {failed} of {count} {verb} failed"),
        (ResultState::Succeeded, _, 0) => "it has succeeded".into(),
        (ResultState::Succeeded, _, 1) => "its sample is done".into(),
        (ResultState::Succeeded, ..) => format!("all {count} samples are done"),
        (ResultState::Failed, 0, _) if run.steps.iter().all(|it| it.succeeded == it.tasks) => {
            "its report is missing".into()
        }
        (ResultState::Failed, 0, _) if run.is_cancelled => "it was cancelled".into(),
        (ResultState::Failed, 0, _) => "a step has failed".into(),
        (ResultState::Failed, _, 1) => "its sample has failed".into(),
        (ResultState::Failed, ..) => format!("{failed} of {count} samples {verb} failed"),
    }
}

/// Such as `11 of 12 done`, or the state of a single job.
pub fn describe_step(step: &RunStep) -> String {
    match &step.task {
        Some(task) if step.tasks == 1 => describe_task(task),
        Some(_) | None => format!(
            "{} of {} done",
            grouped(step.succeeded),
            grouped(step.tasks)
        ),
    }
}

/// The state of a task in a word or two.
pub fn describe_task(task: &RunTask) -> String {
    match task.state {
        _ if task.is_blocked => "not run".into(),
        JobState::Succeeded => "done".into(),
        JobState::Pending => "waiting".into(),
        state => state.as_str().replace('_', " "),
    }
}
