//! Formats an error with its sources.

use std::error::Error;

/// Joins the messages of an error and its sources with `: `. Skips a source that an earlier message
/// already quotes.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |&error| error.source()) {
        let message = source.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
    }
    text
}
