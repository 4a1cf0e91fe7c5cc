//! Numbers of jobs.

use api_types::jobs::overview::JobCounts;

/// Says what the counts leave out.
pub fn notes(counts: &JobCounts) -> Vec<String> {
    let omitted = format!("{} smaller groups are not shown", counts.omitted_groups);
    let active = "only the newest active jobs are counted";
    let finished = "of the finished jobs, only the latest are counted";
    let notes = [
        counts.partial_active.then(|| active.into()),
        counts.partial_finished.then(|| finished.into()),
        (counts.omitted_groups > 0).then_some(omitted),
        counts.unread.as_deref().map(crate::format::sanitize),
    ];
    notes.into_iter().flatten().collect()
}
