//! Says which files of a job stay, and when its nodes delete the others.

use api_types::files::kept::KeptJob;
use api_types::jobs::Job;
use api_types::nodes::{Node, NodeList};
use api_types::problem::code;
use api_types::users::Role;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::kept::{deletion_time, describe_in_words, has_all_results};

use crate::error::Result;
use crate::session::Session;

/// The line of the card *Results*. For those who may keep the job, it opens the dialog *Keep*.
pub(super) async fn line(session: &Session, job: &Job) -> Markup {
    let may_keep = job.task.is_none()
        && !job.is_for_guest()
        && (job.owner == session.name() || session.has_role(Role::Admin));
    html! {
        div #expiry .row {
            (sentence(session, job).await)
            @if may_keep && !kept(job).is_some_and(has_all_results) {
                button .small type="button" popovertarget="keep" aria-haspopup="dialog" {
                    "Keep them"
                }
            }
        }
    }
}

/// Empty while the job has not finished.
pub(super) async fn sentence(session: &Session, job: &Job) -> Markup {
    if !job.state.is_finished() {
        return html! {};
    }
    let kept = kept(job);
    html! {
        p {
            @if let Some(kept) = kept { "Kept: " (describe_in_words(kept)) ". " }
            @if !kept.is_some_and(has_all_results) {
                @if kept.is_some() { "Its other files " } @else { "Its files " }
                (deletion(session, job).await)
            }
        }
    }
}

fn kept(job: &Job) -> Option<&KeptJob> {
    job.lineage.as_ref()?.kept.as_ref()
}

/// The end of a sentence about files that are not kept.
async fn deletion(session: &Session, job: &Job) -> Markup {
    let nodes = match nodes(session, job).await {
        Err(error) if error.is(code::NOT_FOUND) => {
            return html! { "were on a node that has been removed." };
        }
        nodes => nodes.unwrap_or_default(),
    };
    let Some(at) = deletion_time(job, &nodes) else {
        return html! { "are deleted after some time, unless they are kept." };
    };
    if at < Timestamp::now() {
        return html! { "have expired, and may be gone." };
    }
    let day = at.to_zoned_datetime(session.zone.clone());
    html! {
        "are deleted " @if job.array.is_some() { "from " } @else { "on " }
        strong { time datetime=(at) { (day.strftime("%-d %B %Y")) } }
        "."
    }
}

/// The nodes that may have files of the job.
async fn nodes(session: &Session, job: &Job) -> Result<Vec<Node>> {
    if let Some(name) = &job.node {
        return Ok(vec![session.api.get(&["nodes", name]).json().await?]);
    }
    Ok(session.api.get(&["nodes"]).json::<NodeList>().await?.items)
}
