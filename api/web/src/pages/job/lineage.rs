//! How the page of a job shows its repairs, corrections, inputs and consumers.

use api_types::jobs::rerun::Provenance;
use api_types::jobs::{Job, JobState};
use maud::{Markup, html};
use notation::rerun;

use super::job_link;
use crate::session::Session;
use crate::ui::Tone;

/// The links in one list. The newest are shown.
const LINKS_MAX: usize = 20;

/// Says on every tab that the results of a finished job are outdated, or are replaced by a repair.
pub(super) async fn warnings(session: &Session, job: &Job) -> Markup {
    if !job.state.is_finished() || !rerun::may_be_outdated(job) {
        return html! {};
    }
    let id = job.reference().to_string();
    let found = session
        .api
        .get(&["jobs", &id, "provenance"])
        .json::<Provenance>()
        .await;
    let found = found.unwrap_or_else(|error| Provenance {
        warnings: vec![format!("its results may be outdated: {}", error.0.detail)],
        ..Provenance::default()
    });
    html! {
        @for warning in found.warnings {
            p .alert.warn.outdated { span .sentence { (warning) "." } }
        }
        @if let Some(repair) = found.newer {
            p .alert.warn.outdated {
                "Its newest result is that of " a href={ "/jobs/" (repair) } { (repair) } "."
            }
        }
    }
}

/// The outcome of a job together with its repairs. A repair shows its own below that.
pub(super) fn banner(job: &Job) -> Option<Markup> {
    let lineage = job.lineage.as_ref()?;
    let counts = lineage.counts?;
    let mut state = rerun::joint_state(job);
    if state == JobState::Succeeded && counts.succeeded < counts.tasks {
        state = JobState::Failed;
    }
    Some(html! {
        div #joint-outcome .alert.(Tone::of(state).class()) {
            p { strong .sentence { (rerun::describe_counts(job, counts)) } }
            @if let Some(original) = lineage.repairs {
                p { "This job is a repair of job " (job_link(original)) "." }
            }
            @if !lineage.repaired_by.is_empty() { p { "Repairs: " (links(&lineage.repaired_by)) } }
        }
    })
}

/// The rows of *Details* that lead to other jobs.
pub(super) fn facts(job: &Job) -> Vec<(&'static str, Markup)> {
    if job.is_for_guest() {
        return Vec::new();
    }
    let lineage = job.lineage.clone().unwrap_or_default();
    let mut producers = job.producers.clone();
    producers.dedup();
    let source = html! {
        (links(&lineage.inherits_from))
        @if let Some(task) = &lineage.inherited_task { a href={ "/jobs/" (task) } { (task) } }
    };
    vec![
        ("Takes results of", links(&producers)),
        ("Consumers", links(&lineage.consumers)),
        ("Repairs", links(lineage.repairs.as_slice())),
        ("Repaired by", links(&lineage.repaired_by)),
        ("Corrects", links(lineage.corrects.as_slice())),
        ("Corrected by", links(lineage.corrected_by.as_slice())),
        ("Inherits from", source),
    ]
}

fn links(jobs: &[u64]) -> Markup {
    let skipped = jobs.len().saturating_sub(LINKS_MAX);
    html! {
        @if skipped > 0 { (skipped) " earlier ones, " }
        @for (position, id) in jobs[skipped..].iter().enumerate() {
            @if position > 0 { ", " }
            (job_link(*id))
        }
    }
}
