//! Finds the start of the last lines of an output stream.

use super::Reader;
use crate::client::response_interrupted;
use crate::error::{CliError, ErrorKind};
use crate::limits::{TAIL_BYTES_MAX, TAIL_BYTES_MIN};

impl Reader<'_> {
    /// Moves the offset to the start of the last lines, reading increasingly large parts from the
    /// end. Prints at most [`TAIL_BYTES_MAX`] bytes of output without newlines.
    pub(super) async fn skip_to_last(&mut self, lines: usize) -> Result<(), CliError> {
        let mut part = TAIL_BYTES_MIN;
        loop {
            self.offset = -part;
            let mut response = match self.open(false).await {
                Ok(response) => response,
                // There is no output yet.
                Err(cli_error) if cli_error.kind == ErrorKind::NotFound => {
                    self.offset = 0;
                    return Ok(());
                }
                Err(cli_error) => return Err(cli_error),
            };
            let mut bytes = Vec::new();
            while let Some(chunk) = response
                .chunk()
                .await
                .map_err(|error| response_interrupted(&error))?
            {
                bytes.extend_from_slice(&chunk);
            }
            let start = start_of_last(lines, &bytes);
            if start.is_some() || self.offset == 0 || part >= TAIL_BYTES_MAX {
                self.offset += i64::try_from(start.unwrap_or(0)).unwrap_or(0);
                return Ok(());
            }
            part = (part * 8).min(TAIL_BYTES_MAX);
        }
    }
}

/// Returns the start of the last lines; `None` if the text has no earlier line.
fn start_of_last(lines: usize, text: &[u8]) -> Option<usize> {
    let Some(before) = lines.checked_sub(1) else {
        return Some(text.len());
    };
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    let mut ends = (0..text.len()).rev().filter(|at| text[*at] == b'\n');
    ends.nth(before).map(|end| end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_counted_from_the_end() {
        let cases: [(usize, &str, Option<usize>); 7] = [
            (0, "a\nb\n", Some(4)),
            (1, "a\nb\n", Some(2)),
            (1, "a\nb", Some(2)),
            (2, "a\nb\n", None),
            (2, "a\nb\nc", Some(2)),
            (1, "a\n\n", Some(2)),
            (3, "", None),
        ];
        for (lines, text, expected) in cases {
            assert_eq!(
                start_of_last(lines, text.as_bytes()),
                expected,
                "{lines} {text:?}"
            );
        }
    }
}
