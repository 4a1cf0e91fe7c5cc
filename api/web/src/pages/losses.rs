//! The second question before a removal that harms other jobs.

use api_types::files::storage::LossList;
use maud::html;
use serde::Deserialize;

use crate::page::Page;
use crate::ui;

/// The query of a removal.
#[derive(Deserialize)]
pub(super) struct Confirmed {
    /// True if the user has seen the [`page`].
    #[serde(default)]
    pub(super) confirmed: bool,
}

/// Names the losses, with a button that posts to `action`.
pub(super) fn page(what: &str, losses: &LossList, action: &str) -> Page {
    let list = html! {
        p { "Nothing is removed yet. This affects the following jobs." }
        ul { @for line in losses.lines() { li { (line) } } }
    };
    let form = ui::destructive_form(action, "Remove anyway", list);
    Page::new(format!("Remove {what}?"), html! { div .card { (form) } })
}
