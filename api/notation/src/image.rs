//! Says which image a job has run.

use api_types::jobs::Job;

const EARLIER_COPY: &str = "a copy that its node had pulled earlier; --pull always gets the newest";

/// The digest of its image, where that came from, and the nodes that lack it.
pub fn describe(job: &Job) -> Option<String> {
    let last = job.attempts.last().filter(|last| last.started_at.is_some());
    if !job.image.is_empty() && last.is_some_and(|last| last.image_digest.is_none()) {
        return Some("not known: the runtime of its node reports none".into());
    }
    let lineage = job.lineage.as_ref()?;
    let mut text = lineage.pinned_image.clone()?;
    if lineage.image_is_earlier_copy {
        text += &format!(", {EARLIER_COPY}");
    }
    if !lineage.nodes_without_image.is_empty() {
        text += &format!(
            "; not available on {}",
            lineage.nodes_without_image.join(", ")
        );
    }
    Some(text)
}

/// What its owner is told at its end. A tag with a digit is a version, which rarely moves.
pub fn notes(job: &Job) -> Vec<String> {
    let tag = job
        .image
        .rsplit('/')
        .next()
        .and_then(|name| name.split(':').nth(1));
    let may_move = tag.is_none_or(|tag| !tag.contains(|letter: char| letter.is_ascii_digit()));
    let is_copy = may_move && job.lineage.iter().any(|own| own.image_is_earlier_copy);
    let saved = job
        .full_request()
        .and_then(|request| request.save_image.as_ref());
    let saved = saved.filter(|_| job.state == api_types::jobs::JobState::Succeeded);
    let copy = is_copy.then(|| format!("{} was {EARLIER_COPY}", job.image));
    copy.into_iter()
        .chain(saved.map(|name| format!("saved: use it with --image {name}")))
        .collect()
}
