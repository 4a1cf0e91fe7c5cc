//! `auto` as the value of `--mem` and `--time`, and what the cluster has made of it.

use api_types::jobs::Job;
use api_types::jobs::request::{JobRequest, SubmitResponse};
use serde_json::{Value, json};

use crate::declaration::{Kind, Merge, Merged, Parsed};
use crate::format;

/// The note for [`SubmitResponse::auto_memory`].
pub const MAY_RUN_TWICE: &str = "its memory is automatic, so a task that needs more may run twice";

/// Splits `auto`, `auto:8G` or `8G` into whether it is automatic, and its limit.
pub fn split(text: &str) -> (bool, Option<&str>) {
    let (word, limit) = text
        .split_once(':')
        .map_or((text, None), |(word, limit)| (word, Some(limit)));
    if word.trim().eq_ignore_ascii_case("auto") {
        (true, limit)
    } else {
        (false, Some(text))
    }
}

/// Returns a fixed value as it is, and an automatic one as an object with its limit.
pub(crate) fn parse(text: &str, limit: fn(&str) -> Result<u64, String>) -> Parsed {
    let (is_auto, text) = split(text);
    let limit = text.map(limit).transpose()?;
    Ok(if is_auto {
        json!({"limit": limit})
    } else {
        json!(limit)
    })
}

/// Stores the result of [`parse`] in the field of the option, and in the field `flag`.
pub(crate) fn merge(merge: &mut Merge<'_>, flag: &str) -> Merged {
    if let Some(limit) = merge.value().get("limit") {
        merge.object[flag] = Value::Bool(true);
        return merge.set(limit.clone());
    }
    merge.remove(flag);
    merge.store()
}

/// The reverse of [`parse`].
pub(crate) fn write(kind: Kind, is_auto: bool, limit: Option<u64>) -> Vec<String> {
    let limit = limit.map(|limit| kind.write(&limit.into()));
    Vec::from_iter(match limit {
        Some(limit) if is_auto => Some(format!("auto:{limit}")),
        None if is_auto => Some("auto".into()),
        fixed => fixed,
    })
}

/// What a user must know about the job that they have just submitted.
pub fn notes(request: &JobRequest, submitted: &SubmitResponse) -> Vec<String> {
    let id = submitted.id;
    let task = if request.is_array() { "_INDEX" } else { "" };
    let twice = submitted.auto_memory.then(|| MAY_RUN_TWICE.into());
    let kept = request.debug.then(|| {
        format!("a failed task is kept for up to 10 min; to enter it: goctl exec {id}{task}")
    });
    twice.into_iter().chain(kept).collect()
}

/// The values that were chosen for a job, and from what. Empty if none is automatic.
pub fn describe(job: &Job) -> Vec<String> {
    let Some(sizing) = &job.sizing else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    if let Some((chosen, max)) = sizing.memory_bytes.zip(sizing.memory_max_bytes) {
        let [chosen, max] = [chosen, max].map(format::size);
        let which = if job.task.is_some() || job.array.is_some() {
            "for the latest tasks"
        } else {
            "at the start"
        };
        let risk = if sizing.no_rerun {
            "ends if it cannot grow in place"
        } else {
            "may run twice"
        };
        lines.push(format!(
            "memory {chosen} {which}, up to {max}; a task that needs more {risk}"
        ));
    }
    lines.extend(sizing.runtime_seconds.map(|seconds| {
        format!(
            "time about {}; this estimate stops no task",
            format::span(seconds)
        )
    }));
    lines.push(
        sizing
            .basis
            .as_ref()
            .map_or("no similar task had ended before".into(), |basis| {
                let source = basis.job.map_or("this array".into(), |id| {
                    format!("similar jobs, last job {id}")
                });
                let plural = if basis.tasks == 1 { "" } else { "s" };
                format!(
                    "from {} task{plural} of {source}: at most {} and {}",
                    basis.tasks,
                    format::size(basis.memory_peak_bytes),
                    format::span(basis.longest_seconds.max(1))
                )
            }),
    );
    lines
}
