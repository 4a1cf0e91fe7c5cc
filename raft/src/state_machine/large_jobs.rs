//! Remembers the last large records of finished jobs in their decoded form.
//!
//! Each task of a consumer reads the record of its producer, which can have 100,000 rows. Decoding
//! it each time would make the time of an array grow with the square of its size.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, PoisonError};

use model::jobs::FinishedJob;

use super::segment;

/// Smaller records are decoded each time.
const RECORD_BYTES_MIN: usize = 16 << 10;
const RECORDS_MAX: usize = 8;

/// The newest first. They are found by their bytes, so none can be out of date.
static DECODED: Mutex<VecDeque<(Vec<u8>, FinishedJob)>> = Mutex::new(VecDeque::new());

/// Decodes the record of a job.
pub(super) fn decode(key: &[u8], bytes: Vec<u8>) -> io::Result<FinishedJob> {
    if bytes.len() < RECORD_BYTES_MIN {
        return segment::decode(key, &bytes);
    }
    let decoded = || DECODED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, job)) = decoded().iter().find(|(known, _)| *known == bytes) {
        return Ok(job.clone());
    }
    let job: FinishedJob = segment::decode(key, &bytes)?;
    let mut decoded = decoded();
    decoded.push_front((bytes, job.clone()));
    decoded.truncate(RECORDS_MAX);
    Ok(job)
}
