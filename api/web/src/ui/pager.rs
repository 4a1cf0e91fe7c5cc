//! Pages of a list that the API returns as a whole.

use maud::{Markup, html};
use serde::Deserialize;

/// Rows of a page.
pub(crate) const ROWS: usize = 50;

/// The query of a page that has no other parameters.
#[derive(Deserialize)]
pub(crate) struct PageNumber {
    pub(crate) page: Option<usize>,
}

/// Returns the items of a page, counted from 1, and links to its neighbours. `url` is the address
/// of the list without the parameter `page`.
pub(crate) fn paginate<'a, T>(items: &'a [T], page: Option<usize>, url: &str) -> (&'a [T], Markup) {
    let last = items.len().div_ceil(ROWS).max(1);
    let page = page.unwrap_or(1).clamp(1, last);
    let (start, end) = ((page - 1) * ROWS, items.len().min(page * ROWS));
    let links = html! {
        @if last > 1 {
            nav .row aria-label="Pages" {
                span .muted { (start + 1) " to " (end) " of " (items.len()) }
                @if page > 1 { a .button href=(page_url(url, page - 1)) { "Previous" } }
                @if page < last { a .button href=(page_url(url, page + 1)) { "Next" } }
            }
        }
    };
    (&items[start..end], links)
}

/// Adds the parameter `page` to an address.
pub(crate) fn page_url(url: &str, page: usize) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}page={page}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_number_is_clamped() {
        let items: Vec<_> = (0..=ROWS).collect();
        let (first, links) = paginate(&items, Some(0), "/a?b=1");
        assert_eq!(first, &items[..ROWS]);
        assert!(links.0.contains("/a?b=1&amp;page=2"));
        assert_eq!(paginate(&items, Some(usize::MAX), "/a").0, [ROWS]);
        assert!(paginate(&items[..0], None, "/a").0.is_empty());
    }
}
