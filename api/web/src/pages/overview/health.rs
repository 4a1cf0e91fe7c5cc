//! What operators see first: the findings of the health checks with their remedies, and the disks.

use api_types::cluster::health::{Finding, Health, Severity};
use api_types::users::Role;
use maud::{Markup, Render, html};

use crate::error::with_code;
use crate::pages::disks::{self, Disk};
use crate::pages::nodes::FOLLOWED_NODES_MAX;
use crate::session::Session;
use crate::ui::{self, Tone, disk};

/// File systems that the overview lists.
const DISKS_MAX: usize = 4;
const DISK_REMEDY: &str = "ask those who store the most to remove files, or enlarge the disk";

/// The card *Health*, and the card of the disks.
pub(super) async fn cards(session: &Session, node_count: u64) -> (Markup, Markup) {
    // The overview is requested again whenever a job changes.
    let disks = if node_count <= FOLLOWED_NODES_MAX as u64 {
        disks::fullest(session).await.ok()
    } else {
        None
    };
    let health = match session.api.get(&["health"]).json::<Health>().await {
        Ok(health) => report(&health, disks.as_deref().unwrap_or_default()),
        Err(error) => error.render(),
    };
    let space = html! {
        @if let Some(disks) = &disks { (disks::list(disks, DISKS_MAX)) }
        @else { p { a href="/nodes" { "Nodes" } " lists the free space of each node." } }
        @if session.has_role(Role::Admin) { p { a href=(disks::PATH) { "Storage by person" } } }
    };
    (
        html! { section #health .card { (health) } },
        ui::card("Free disk space", space),
    )
}

fn report(health: &Health, disks: &[Disk]) -> Markup {
    let full = Vec::from_iter(disks.iter().filter(|it| disk::is_nearly_full(it.space)));
    let (tone, verdict) = match health.status {
        Severity::Ok if full.is_empty() => (Tone::Good, "All checks pass"),
        Severity::Ok | Severity::Warning => (Tone::Warn, "Needs attention"),
        Severity::Critical => (Tone::Bad, "Critical"),
    };
    html! {
        div .row {
            h2 { "Health" }
            (ui::badge(tone, verdict))
            span .muted { (health.summary) }
        }
        @for item in &health.findings { (finding(item)) }
        @if !full.is_empty() {
            div .alert.warn {
                p { strong {
                    "Disks that are nearly full: "
                    @for (position, disk) in full.iter().take(DISKS_MAX).enumerate() {
                        @if position > 0 { ", " }
                        (disk.link())
                    }
                    @if full.len() > DISKS_MAX { " and " (full.len() - DISKS_MAX) " more" }
                } }
                p .sentence { (DISK_REMEDY) "." }
            }
        }
        @if !health.findings.is_empty() {
            small {
                "Checked on " (health.head) "; " code { "goctl admin health" }
                " asks every head. The " a href="/docs/admin/runbook.md" { "runbook" }
                " explains each check."
            }
        }
        @if !health.advice.is_empty() {
            details {
                summary { "Settings that are worth changing (" (health.advice.len()) ")" }
                div .stack { @for item in &health.advice { (finding(item)) } }
            }
        }
    }
}

fn finding(finding: &Finding) -> Markup {
    let tone = match finding.severity {
        Severity::Ok => Tone::Neutral,
        Severity::Warning => Tone::Warn,
        Severity::Critical => Tone::Bad,
    };
    html! {
        div .alert.(tone.class()) {
            // A message or a remedy may begin with a name, which must keep its case.
            p { strong { (with_code(&finding.message)) } }
            p {
                "What to do: " (with_code(&finding.remedy))
                @if let Some((label, url)) = page_of(&finding.check) {
                    ". See " a href=(url) { (label) } "."
                }
            }
        }
    }
}

/// The page that shows the subject of a check.
fn page_of(check: &str) -> Option<(&'static str, &'static str)> {
    match check {
        "no_leader" | "head_unavailable" | "scheduler_stalled" => Some(("Heads", "/admin/heads")),
        "no_schedulable_node" => Some(("Nodes", "/nodes")),
        _ if check.starts_with("node_") => Some(("Nodes", "/nodes")),
        _ => None,
    }
}
