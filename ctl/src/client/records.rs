//! Reads a stream of file records. After an interruption it resumes at any head, without a lost or
//! repeated byte.
//!
//! A stream can have checksums in place of bytes. Its reader then goes back for the bytes that it
//! lacks (ADR 69).

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::{Buf, Bytes, BytesMut};
use reqwest::Response;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::{OUTAGE_TIMEOUT, POLL_INTERVAL_MAX, POLL_INTERVAL_MIN};

/// Bytes of one record with its content.
const RECORD_BYTES_MAX: usize = 16 << 20;
const CHECKSUMS_AFTER: &str = "checksums_after";
/// The unwanted bytes that are worth a new request.
const SKIPPED_BYTES_MIN: u64 = 8 << 20;
/// Bytes of the further files that are requested with a missing one. They double while files are
/// missing, so that many small files need few requests.
const READ_AHEAD_BYTES_MIN: u64 = 256 << 10;
const READ_AHEAD_BYTES_MAX: u64 = 64 << 20;
/// Fewer equal bytes between two differences are not worth a new request.
const EQUAL_BYTES_MIN: u64 = 8 << 20;

/// The records of the tasks of a job, or of a volume.
pub struct RecordStream<'a> {
    client: &'a Client,
    path: String,
    query: Value,
    /// `None` only while the next one is requested.
    response: Option<Response>,
    buffer: BytesMut,
    /// The record whose bytes are being received.
    header: Option<FileRecord>,
    task: Option<Task>,
    /// The last file of the current task, and the offset after its last received byte.
    position: Option<(String, u64)>,
    read_ahead_bytes: u64,
    /// The bytes for which checksums have arrived since the last request for missing ones.
    compared_bytes: u64,
}

/// The task to which records belong.
struct Task {
    index: Option<u32>,
    /// The repair, and the number of the attempt.
    attempt: (Option<u64>, Option<u32>),
    /// True if its remaining records are of a later attempt than the first ones.
    was_replaced: bool,
}

impl<'a> RecordStream<'a> {
    /// Sends the request.
    ///
    /// # Errors
    /// Returns the error of the server.
    pub async fn open(
        client: &'a Client,
        path: String,
        query: &impl Serialize,
    ) -> Result<RecordStream<'a>, CliError> {
        let query = json!(query);
        let request = Request::get(&path).long_poll().query(&query)?;
        let response = Box::pin(client.send(&request)).await?;
        Ok(RecordStream {
            response: Some(response),
            client,
            path,
            query,
            buffer: BytesMut::new(),
            header: None,
            task: None,
            position: None,
            read_ahead_bytes: 0,
            compared_bytes: 0,
        })
    }

    /// True if checksums were asked for.
    fn has_checksums(&self) -> bool {
        !self.query[CHECKSUMS_AFTER].is_null()
    }

    /// Continues at an offset of a file of the current task, with the bytes of that file.
    ///
    /// # Errors
    /// Returns the error of the server.
    pub async fn request_bytes(&mut self, path: String, offset: u64) -> Result<(), CliError> {
        if std::mem::take(&mut self.compared_bytes) > self.read_ahead_bytes.max(EQUAL_BYTES_MIN) {
            self.read_ahead_bytes = 0;
        }
        self.read_ahead_bytes =
            (2 * self.read_ahead_bytes).clamp(READ_AHEAD_BYTES_MIN, READ_AHEAD_BYTES_MAX);
        if self.has_checksums() {
            self.query[CHECKSUMS_AFTER] = json!(self.read_ahead_bytes);
        }
        self.position = Some((path, offset));
        Box::pin(self.resume()).await
    }

    /// Continues at a later path of the current task, which need not exist.
    ///
    /// # Errors
    /// Returns the error of the server.
    pub async fn skip_to(&mut self, path: String) -> Result<(), CliError> {
        self.position = Some((path, 0));
        Box::pin(self.resume()).await
    }

    /// Continues after the file of a record, if its rest would cost more than a new request.
    ///
    /// # Errors
    /// Returns the error of the server.
    pub async fn skip_large_rest(&mut self, record: &FileRecord) -> Result<(), CliError> {
        if record.size_bytes.saturating_sub(record.section_end()) < SKIPPED_BYTES_MIN {
            return Ok(());
        }
        // No name sorts between the two.
        self.skip_to(format!("{}\\x01", record.path)).await
    }

    /// Returns the next record with its bytes; `None` at the end.
    ///
    /// # Errors
    /// Returns an error if no head continues the stream for a long time.
    pub async fn next(&mut self) -> Result<Option<(FileRecord, Bytes)>, CliError> {
        let mut interrupted_at = None;
        let mut pause = POLL_INTERVAL_MIN;
        loop {
            if let Some((record, content)) = self.parse()? {
                if record.kind == FileRecordKind::End {
                    return Ok(None);
                }
                if let Some(checksum) = &record.checksum {
                    self.compared_bytes += checksum.length as u64;
                    // A resumed stream continues with checksums.
                    self.query[CHECKSUMS_AFTER] = json!(0);
                }
                if let Some(record) = self.unless_repeated(record) {
                    return Ok(Some((record, content)));
                }
            } else if let Some(response) = &mut self.response
                && let Ok(Some(chunk)) = response.chunk().await
            {
                self.buffer.extend_from_slice(&chunk);
            } else if let Some(header) = &mut self.header
                && header.kind == FileRecordKind::File
                && !self.buffer.is_empty()
            {
                // A connection that breaks within each section must still make progress.
                header.length = self.buffer.len();
                self.response = None;
            } else if interrupted_at.get_or_insert_with(Instant::now).elapsed() > OUTAGE_TIMEOUT {
                return Err(CliError::new(
                    ErrorKind::Unreachable,
                    "the transfer is interrupted again and again",
                ));
            } else {
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(POLL_INTERVAL_MAX);
                Box::pin(self.resume()).await?;
            }
        }
    }

    /// Takes a complete record out of the buffer.
    fn parse(&mut self) -> Result<Option<(FileRecord, Bytes)>, CliError> {
        let invalid = |reason: String| {
            CliError::failed(format!("invalid response to {}: {reason}", self.path))
        };
        if self.buffer.len() > RECORD_BYTES_MAX {
            return Err(invalid("a record is too long".into()));
        }
        if self.header.is_none()
            && let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n')
        {
            self.header = Some(
                serde_json::from_slice(&self.buffer[..end])
                    .map_err(|error| invalid(error.to_string()))?,
            );
            self.buffer.advance(end + 1);
        }
        if self
            .header
            .iter()
            .any(|record| record.section_length() > RECORD_BYTES_MAX)
        {
            return Err(invalid("a record is too long".into()));
        }
        let complete = self
            .header
            .take_if(|record| record.length <= self.buffer.len());
        Ok(complete.map(|record| {
            let content = self.buffer.split_to(record.length).freeze();
            (record, content)
        }))
    }

    /// Notes where to resume, and drops what a resumed stream repeats.
    fn unless_repeated(&mut self, record: FileRecord) -> Option<FileRecord> {
        let attempt = (record.repair, record.attempt);
        match (record.kind, &mut self.task) {
            (FileRecordKind::Task, Some(task)) if task.index == record.task => {
                let is_other_attempt = std::mem::replace(&mut task.attempt, attempt) != attempt;
                if !is_other_attempt || self.position.is_none() {
                    return None;
                }
                task.was_replaced = true;
                return Some(FileRecord {
                    kind: FileRecordKind::Unavailable,
                    message: Some("it was started again while it was read".into()),
                    ..FileRecord::default()
                });
            }
            (FileRecordKind::Task, _) => {
                self.task = Some(Task {
                    index: record.task,
                    attempt,
                    was_replaced: false,
                });
                self.position = None;
            }
            (_, Some(task)) if task.was_replaced => return None,
            (FileRecordKind::File, _) => {
                let end = Some((record.path.clone(), record.section_end()));
                if self.position == end {
                    return None;
                }
                self.position = end;
            }
            _ => {}
        }
        Some(record)
    }

    async fn resume(&mut self) -> Result<(), CliError> {
        let (path, offset) = self.position.clone().unzip();
        self.query["from_task"] = json!(self.task.as_ref().and_then(|task| task.index));
        self.query["from_path"] = json!(path);
        self.query["from_offset"] = json!(offset);
        // The old response counts against the limits of the user.
        self.response = None;
        let request = Request::get(&self.path).query(&self.query)?;
        self.response = Some(self.client.execute_retrying(&request).await?);
        self.buffer.clear();
        self.header = None;
        Ok(())
    }
}
