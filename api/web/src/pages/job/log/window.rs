//! Reads a bounded window of a log, and cuts it into the parts that a page shows.
//!
//! A part is a range of bytes. It ends with a line if possible; a long line continues in the next
//! part. Text that a carriage return has overwritten does not count against its size.

use std::ops::Range;

use api_types::header::LOG_OFFSET;
use api_types::query::LogQuery;
use axum::body::BodyDataStream;
use futures_util::StreamExt;

use crate::api::Api;
use crate::error::{Result, interrupted};

/// Visible bytes in a part.
const PART_BYTES_MAX: usize = 32 << 10;
/// Lines in a part.
const PART_LINES_MAX: usize = 500;
/// Bytes that are read to find a part.
pub(super) const WINDOW_BYTES: usize = 256 << 10;
/// Bytes before a text in which its colours are looked for.
pub(super) const CONTEXT_BYTES: usize = 2 << 10;

/// Standard output or standard error of one attempt.
pub(super) struct Log {
    pub(super) api: Api,
    pub(super) job: String,
    pub(super) stream: &'static str,
    pub(super) attempt: u32,
}

/// Consecutive bytes of a log.
#[derive(Default)]
pub(super) struct Window {
    pub(super) offset: u64,
    pub(super) bytes: Vec<u8>,
}

/// A range of a window that is shown as one element.
pub(super) struct Part<'a> {
    pub(super) window: &'a Window,
    pub(super) range: Range<usize>,
    /// True if the log ended here when it was read. Its last line may yet change.
    pub(super) is_last: bool,
}

impl Log {
    /// Starts to read at `offset`, or if it is negative, before the end. Returns an empty window at
    /// that position, and the content.
    pub(super) async fn open(&self, offset: i64, follow: bool) -> Result<(Window, BodyDataStream)> {
        let query = LogQuery {
            stream: Some(self.stream.into()),
            offset: Some(offset),
            follow: Some(follow),
            attempt: Some(self.attempt),
        };
        let call = self.api.get(&["jobs", &self.job, "logs"]);
        let response = call.query(&query).send().await?;
        let offset = response.headers().get(LOG_OFFSET);
        let offset = offset.and_then(|value| value.to_str().ok()?.parse().ok());
        let window = Window {
            offset: offset.unwrap_or(0),
            bytes: Vec::new(),
        };
        Ok((window, response.into_body().into_data_stream()))
    }

    /// Reads at most `length` bytes; see [`Log::open`].
    pub(super) async fn read(&self, offset: i64, length: usize) -> Result<Window> {
        let (mut window, mut content) = self.open(offset, false).await?;
        while window.bytes.len() < length
            && let Some(chunk) = content.next().await
        {
            window.bytes.extend_from_slice(&chunk.map_err(interrupted)?);
        }
        window.bytes.truncate(length);
        Ok(window)
    }

    /// Reads the last window.
    pub(super) async fn read_end(&self) -> Result<Window> {
        self.read(-signed(WINDOW_BYTES as u64), WINDOW_BYTES).await
    }
}

/// An offset as the API takes it.
pub(super) fn signed(offset: u64) -> i64 {
    // A read at the largest offset would overflow.
    i64::try_from(offset).unwrap_or(i64::MAX).min(i64::MAX / 2)
}

impl Window {
    /// The offset in the log of an index into the bytes.
    pub(super) fn offset_of(&self, index: usize) -> u64 {
        self.offset.saturating_add(index as u64)
    }

    /// The part that starts at `start`. With `may_continue`, it leaves out a short last line that
    /// is incomplete, and so can be empty.
    pub(super) fn part_from(&self, start: usize, may_continue: bool) -> Part<'_> {
        let (mut end, mut budget) = (start, PART_BYTES_MAX);
        let lines = self.bytes[start..].split_inclusive(|byte| *byte == b'\n');
        for line in lines.take(PART_LINES_MAX) {
            let text = visible(line);
            let is_incomplete = may_continue && !line.ends_with(b"\n");
            if text.len() > PART_BYTES_MAX {
                end += character_start(line, text.start + budget);
                break;
            }
            if text.len() > budget || (is_incomplete && line.len() <= PART_BYTES_MAX) {
                break;
            }
            if is_incomplete && text.start > 0 {
                end += text.start;
                break;
            }
            budget -= text.len();
            end += line.len();
        }
        self.part(start..end, !may_continue && end == self.bytes.len())
    }

    /// The part that ends with the window.
    pub(super) fn last_part(&self, is_last: bool) -> Part<'_> {
        let (mut start, mut budget) = (self.bytes.len(), PART_BYTES_MAX);
        let lines = self.bytes.split_inclusive(|byte| *byte == b'\n').rev();
        for line in lines.take(PART_LINES_MAX) {
            let (text, line_start) = (visible(line), start - line.len());
            let is_incomplete = line_start == 0 && self.offset > 0;
            if text.len() > PART_BYTES_MAX {
                start = line_start + character_start(line, text.end - budget);
                break;
            }
            if text.len() > budget || (is_incomplete && line.len() <= PART_BYTES_MAX) {
                break;
            }
            budget -= text.len();
            start = line_start;
            if is_incomplete {
                let overwritten = line.iter().position(|byte| *byte == b'\r');
                start += overwritten.map_or(0, |index| index + 1);
            }
        }
        self.part(start..self.bytes.len(), is_last)
    }

    pub(super) fn part(&self, range: Range<usize>, is_last: bool) -> Part<'_> {
        Part {
            window: self,
            range,
            is_last,
        }
    }
}

/// The text of a line that no carriage return has overwritten, without the end of the line.
pub(super) fn visible(line: &[u8]) -> Range<usize> {
    let last = line.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    let end = last.map_or(0, |index| index + 1);
    let overwritten = line[..end].iter().rposition(|byte| *byte == b'\r');
    overwritten.map_or(0, |index| index + 1)..end
}

/// Moves an index back to the first byte of its character in UTF-8.
pub(super) fn character_start(bytes: &[u8], index: usize) -> usize {
    let is_start = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let start = (index.saturating_sub(3)..=index).rev().find(is_start);
    start.unwrap_or(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(log: &[u8], range: Range<usize>) -> Window {
        Window {
            offset: range.start as u64,
            bytes: log[range].to_vec(),
        }
    }

    /// The boundaries between the parts of a log, read forwards and read backwards.
    fn boundaries(log: &[u8]) -> [Vec<usize>; 2] {
        let (mut forwards, mut backwards) = (vec![0], vec![log.len()]);
        while let Some(&start) = forwards.last().filter(|start| **start < log.len()) {
            let window = window(log, start..log.len().min(start + WINDOW_BYTES));
            let part = window.part_from(0, window.bytes.len() == WINDOW_BYTES);
            assert!(!part.range.is_empty());
            forwards.push(start + part.range.len());
        }
        while let Some(&end) = backwards.last().filter(|end| **end > 0) {
            let window = window(log, end.saturating_sub(WINDOW_BYTES)..end);
            let part = window.last_part(false);
            assert!(!part.range.is_empty());
            backwards.push(end - part.range.len());
        }
        backwards.reverse();
        [forwards, backwards]
    }

    #[test]
    fn parts_are_small_and_split_no_character_or_line_end() {
        let logs = [
            "y\n".repeat(3_000),
            "a line of text\r\n".repeat(30_000),
            format!("first\n{}\nlast", "€".repeat(200_000)),
            format!("first\n{}\nlast\n", "\r12 % €".repeat(70_000)),
            "\r".repeat(600_000),
        ];
        for log in logs {
            for boundaries in boundaries(log.as_bytes()) {
                for pair in boundaries.windows(2) {
                    let part = &log[pair[0]..pair[1]];
                    let lines = part.split_inclusive('\n');
                    let size: usize = lines.map(|line| visible(line.as_bytes()).len()).sum();
                    assert!(size <= PART_BYTES_MAX + 3 && part.lines().count() <= PART_LINES_MAX);
                    assert!(!(part.ends_with('\r') && log[pair[1]..].starts_with('\n')));
                }
            }
        }
    }
}
