//! Searches a log while it is streamed from its node. One request is limited in time and matches,
//! and returns where to continue.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::{Instant, timeout_at};

use super::render;
use super::window::{Log, Window, character_start, signed};
use crate::error::{Error, Result, interrupted};

/// Length of the text to find, in bytes.
const TEXT_BYTES_MAX: usize = 200;
/// Matches in one response.
const MATCHES_MAX: usize = 100;
/// Bytes of its line that are shown before and after a match.
const EXCERPT_BYTES: usize = 120;
/// Time for which one request searches.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The surroundings of a match in its line.
pub(super) struct Match {
    pub(super) offset: u64,
    pub(super) excerpt: String,
}

pub(super) struct Matches {
    pub(super) items: Vec<Match>,
    /// The offset at which to continue, unless the search has reached the end.
    pub(super) next: Option<u64>,
}

/// Finds `text`, which is not empty, from `offset` on. Ignores the case of ASCII letters.
pub(super) async fn search(log: &Log, text: &str, offset: u64) -> Result<Matches> {
    if text.len() > TEXT_BYTES_MAX {
        let message = format!("must be at most {TEXT_BYTES_MAX} bytes");
        return Err(Error::invalid("search", message).hint("search for a part of the text"));
    }
    let (window, mut content) = log.open(signed(offset), false).await?;
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    let mut search = Search::new(text, window);
    while search.items.len() < MATCHES_MAX
        && Instant::now() < deadline
        && let Ok(chunk) = timeout_at(deadline, content.next()).await
    {
        let chunk = chunk.transpose().map_err(interrupted)?;
        search.scan(chunk.as_deref());
        if chunk.is_none() && search.items.len() < MATCHES_MAX {
            let items = search.items;
            return Ok(Matches { items, next: None });
        }
        tokio::task::yield_now().await;
    }
    Ok(Matches {
        next: Some(search.window.offset_of(search.position)),
        items: search.items,
    })
}

struct Search {
    /// In lower case.
    text: String,
    window: Window,
    /// Index into the window at which the next match can start.
    position: usize,
    items: Vec<Match>,
}

impl Search {
    fn new(text: &str, window: Window) -> Search {
        Search {
            text: text.to_ascii_lowercase(),
            window,
            position: 0,
            items: Vec::new(),
        }
    }

    /// Searches the next chunk. `None` is the end of the log.
    fn scan(&mut self, chunk: Option<&[u8]>) {
        let bytes = &mut self.window.bytes;
        bytes.extend_from_slice(chunk.unwrap_or_default());
        // A later match is found with the next chunk, which completes its excerpt.
        let reserve = chunk.map_or(0, |_| self.text.len() + EXCERPT_BYTES);
        let limit = bytes.len().saturating_sub(reserve);
        let (lowercase, mut base) = (bytes.to_ascii_lowercase(), 0);
        let text = self.text.clone();
        for piece in lowercase.utf8_chunks() {
            for (index, _) in piece.valid().match_indices(&text) {
                if (self.position..limit).contains(&(base + index)) {
                    self.record(base + index);
                }
                if self.items.len() == MATCHES_MAX {
                    return;
                }
            }
            base += piece.valid().len() + piece.invalid().len();
        }
        let position = self.position.max(limit);
        let dropped = position.saturating_sub(EXCERPT_BYTES);
        self.window.offset = self.window.offset_of(dropped);
        self.window.bytes.drain(..dropped);
        self.position = position - dropped;
    }

    fn record(&mut self, index: usize) {
        let (bytes, after) = (&self.window.bytes, index + self.text.len());
        let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let first = character_start(bytes, index.saturating_sub(EXCERPT_BYTES));
        let last = character_start(bytes, bytes.len().min(after + EXCERPT_BYTES)).max(after);
        let start = bytes[first..index].iter().rposition(is_break);
        let start = start.map_or(first, |found| first + found + 1);
        let end = bytes[after..last].iter().position(is_break);
        self.position = end.map_or(last, |found| after + found);
        self.items.push(Match {
            offset: self.window.offset_of(start),
            excerpt: render::plain(&bytes[start..self.position]),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_do_not_depend_on_the_chunks() {
        let filler = b"\xff nothing\n".repeat(50);
        let log = [&filler[..], b"an Error, error\n", &filler, b"1\rERROR"].concat();
        for size in [1, 7, 300, log.len()] {
            let mut search = Search::new("eRRor", Window::default());
            log.chunks(size).for_each(|chunk| search.scan(Some(chunk)));
            search.scan(None);
            let found = search.items.iter();
            let found: Vec<_> = found.map(|item| (item.offset, &*item.excerpt)).collect();
            assert_eq!(found, [(500, "an Error, error"), (1018, "ERROR")], "{size}");
        }
    }
}
