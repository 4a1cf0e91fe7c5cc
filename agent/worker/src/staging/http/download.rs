//! A download that continues where its connection was lost.

use std::io::{self, Read};
use std::time::SystemTime;

use bytes::{Buf, Bytes};
use reqwest::header::{CONTENT_RANGE, ETAG, HeaderMap, HeaderName, LAST_MODIFIED};
use reqwest::{Response, StatusCode};

use super::{Http, Target};
use crate::staging::failure::Failure;

/// A connection that has delivered this much does not count as a failed try.
const PROGRESS_BYTES_MIN: u64 = 64 << 10;

/// The body of a successful response.
pub(in crate::staging) struct Download<'a, 'b> {
    http: &'b mut Http<'a>,
    target: Target<'b>,
    response: Response,
    /// Those of the first response.
    headers: HeaderMap,
    length: Option<u64>,
    chunk: Bytes,
    /// The bytes that were returned, and their checksum.
    offset: u64,
    checksum: crc32fast::Hasher,
    /// Failed tries without progress, and the offset of the last one.
    failures: u32,
    failed_at: u64,
}

impl<'a, 'b> Download<'a, 'b> {
    pub(super) fn new(http: &'b mut Http<'a>, target: Target<'b>, response: Response) -> Self {
        Download {
            http,
            target,
            headers: response.headers().clone(),
            length: response.content_length(),
            response,
            chunk: Bytes::new(),
            offset: 0,
            checksum: crc32fast::Hasher::new(),
            failures: 0,
            failed_at: 0,
        }
    }

    /// The length in bytes, if the server has announced it.
    pub(in crate::staging) fn length(&self) -> Option<u64> {
        self.length
    }

    /// When the file was last changed, if the server says so.
    pub(in crate::staging) fn modified(&self) -> Option<SystemTime> {
        httpdate::parse_http_date(self.headers.get(LAST_MODIFIED)?.to_str().ok()?).ok()
    }

    /// Waits for data. Returns false at the end.
    fn fill(&mut self) -> Result<bool, Failure> {
        while self.chunk.is_empty() {
            match self.http.run(async { Ok(self.response.chunk().await?) })? {
                Some(chunk) => self.chunk = chunk,
                None if self.length.is_some_and(|length| self.offset < length) => {
                    return Err(Failure::transient("the response is incomplete".into()));
                }
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Requests the rest. Only a header that identifies the version of the file proves that a range
    /// fits; without one, the beginning is read again and compared.
    fn resume(&mut self) -> Result<(), Failure> {
        let tag = self.headers.get(ETAG);
        let has_tag = tag.is_some_and(|tag| !tag.as_bytes().starts_with(b"W/"));
        let version: HeaderName = if has_tag { ETAG } else { LAST_MODIFIED };
        let length = self.length.filter(|_| self.headers.contains_key(&version));
        self.response = self
            .http
            .get_once(self.target, length.map(|_| self.offset))?;
        let headers = self.response.headers();
        let is_same = if self.response.status() == StatusCode::PARTIAL_CONTENT {
            let length = length.unwrap_or_default();
            let range = format!(
                "bytes {}-{}/{length}",
                self.offset,
                length.saturating_sub(1)
            );
            headers.get(&version) == self.headers.get(&version)
                && headers
                    .get(CONTENT_RANGE)
                    .is_some_and(|found| *found == range)
        } else {
            let lengths = self.response.content_length().zip(self.length);
            lengths.is_none_or(|(new, first)| new == first) && self.skip_beginning()?
        };
        if !is_same {
            return Err(
                String::from("the file has changed on the server during the download").into(),
            );
        }
        Ok(())
    }

    /// Reads what was returned before. Returns false if it differs.
    fn skip_beginning(&mut self) -> Result<bool, Failure> {
        let mut checksum = crc32fast::Hasher::new();
        let mut left = usize::try_from(self.offset).unwrap_or(usize::MAX);
        while left > 0 && self.fill()? {
            let skipped = self.chunk.split_to(left.min(self.chunk.len()));
            checksum.update(&skipped);
            left -= skipped.len();
        }
        Ok(left == 0 && checksum.finalize() == self.checksum.clone().finalize())
    }
}

impl Read for Download<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = self.fill();
        while let Err(failure) = filled {
            let has_progressed = self.offset - self.failed_at >= PROGRESS_BYTES_MIN;
            self.failures = if has_progressed { 1 } else { self.failures + 1 };
            self.failed_at = self.offset;
            self.http
                .back_off(failure, self.failures)
                .map_err(io::Error::other)?;
            filled = self.resume().and_then(|()| self.fill());
        }
        let count = self.chunk.len().min(into.len());
        self.chunk.copy_to_slice(&mut into[..count]);
        self.checksum.update(&into[..count]);
        self.offset += count as u64;
        if self.length.is_some_and(|length| self.offset > length) {
            return Err(io::Error::other(
                "the server has sent more than it announced",
            ));
        }
        Ok(count)
    }
}
