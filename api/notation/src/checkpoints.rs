//! How people read the checkpoints of a job.

use api_types::files::checkpoint::Checkpoints;

use crate::format;

/// One line for each fact.
pub fn describe(all: &Checkpoints) -> Vec<String> {
    let mut lines = Vec::from_iter(all.resumes.map(|job| format!("resumed from job {job}")));
    for one in &all.items {
        let size = format::size(one.size_bytes);
        let place = one.file.as_deref().unwrap_or("on the heads");
        lines.push(format!("{}: {}, {size}, {place}", one.attempt, one.state));
    }
    if all.items.is_empty() && all.tasks > 0 {
        let size = format::size(all.size_bytes);
        lines.push(format!("{size} for {} of its tasks", all.tasks));
    }
    lines.extend(all.loss.clone());
    if let Some(Ok(end)) = all.expires_at.as_deref().map(str::parse::<jiff::Timestamp>) {
        let end = end.strftime("%F %R UTC");
        lines.push(format!(
            "goctl rerun --resume can go on from there until {end}"
        ));
    }
    lines
}
