//! Keys of the state machine's database. The first byte is the record type; numbers are big-endian,
//! and inverted where the newest record comes first.

use model::account::UserName;
use model::{JobId, LogIndex, RecordKey, Table, TaskId, Timestamp};

/// The last applied entry and the membership.
pub(crate) const APPLIED: &[u8] = b"Mapplied";
/// The first log index whose events are retained.
pub(crate) const FIRST_EVENT_INDEX: &[u8] = b"Mfirst_event_index";

/// Fields by which finished jobs are indexed, besides owner and time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IndexedField {
    /// The project.
    Project,
    /// The queue.
    Queue,
    /// The image as requested.
    Image,
    /// The outcome, as in [`model::attempt::Outcome::as_str`].
    State,
    /// One of the tags.
    Tag,
}

/// Key of a record of the state.
pub(crate) fn state(key: &RecordKey) -> Vec<u8> {
    [table(key.table()).as_slice(), &key.bytes()].concat()
}

/// Key prefix of a table.
pub(crate) fn table(table: Table) -> [u8; 2] {
    [b'S', table.tag()]
}

/// Key of a finished job's record.
pub(crate) fn finished_job(id: JobId) -> [u8; 9] {
    numbered(b'J', id.0)
}

/// Key of the record of a finished task of an array.
pub(crate) fn finished_task(id: TaskId) -> Vec<u8> {
    [numbered(b'K', id.job.0).as_slice(), &id.index.to_be_bytes()].concat()
}

/// Key prefix of [`by_time`].
pub(crate) const BY_TIME: [u8; 1] = [b'T'];

/// Index key: all finished jobs, latest first.
pub(crate) fn by_time(finished_at: Timestamp, id: JobId) -> Vec<u8> {
    let mut key = BY_TIME.to_vec();
    newest_first(&mut key, finished_at, id);
    key
}

/// Key prefix of [`by_owner`].
pub(crate) fn owner(name: &UserName) -> Vec<u8> {
    let mut key = vec![b'O'];
    key.extend_from_slice(name.0.as_bytes());
    key.push(0);
    key
}

/// Index key: finished jobs of an owner, latest first.
pub(crate) fn by_owner(name: &UserName, finished_at: Timestamp, id: JobId) -> Vec<u8> {
    let mut key = owner(name);
    newest_first(&mut key, finished_at, id);
    key
}

/// Key prefix of [`by_index`]. The letters are on disk and must never change.
pub(crate) fn index_value(field: IndexedField, value: &str) -> Vec<u8> {
    let letter = match field {
        IndexedField::Project => b'P',
        IndexedField::Queue => b'Q',
        IndexedField::Image => b'M',
        IndexedField::State => b'S',
        IndexedField::Tag => b'T',
    };
    // The length prevents one value from matching as a prefix of another. Values are far shorter.
    let length = u16::try_from(value.len()).unwrap_or(u16::MAX);
    // Capacity for the sort key too.
    let mut key = Vec::with_capacity(2 + 2 + value.len() + size_of::<SortKey>());
    key.extend_from_slice(&[b'I', letter]);
    key.extend_from_slice(&length.to_be_bytes());
    key.extend_from_slice(value.as_bytes());
    key
}

/// Index key: finished jobs with a field value, latest first.
pub(crate) fn by_index(
    field: IndexedField,
    value: &str,
    finished_at: Timestamp,
    id: JobId,
) -> Vec<u8> {
    let mut key = index_value(field, value);
    newest_first(&mut key, finished_at, id);
    key
}

fn newest_first(key: &mut Vec<u8>, finished_at: Timestamp, id: JobId) {
    key.extend_from_slice(&(!finished_at.0).to_be_bytes());
    key.extend_from_slice(&(!id.0).to_be_bytes());
}

/// The end of every index key of a finished job. Smaller values are newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SortKey(u128);

impl SortKey {
    /// Before all jobs.
    pub(crate) const FIRST: SortKey = SortKey(0);
    /// After all jobs.
    pub(crate) const LAST: SortKey = SortKey(u128::MAX);

    pub(crate) fn new(finished_at: Timestamp, id: JobId) -> SortKey {
        SortKey(u128::from(!finished_at.0) << 64 | u128::from(!id.0))
    }

    /// The end of a key of [`by_time`], [`by_owner`] or [`by_index`].
    pub(crate) fn parse(key: &[u8]) -> Option<SortKey> {
        let (_, sort_key) = key.split_last_chunk::<16>()?;
        Some(SortKey(u128::from_be_bytes(*sort_key)))
    }

    /// The job's end time and id.
    pub(crate) fn job(self) -> (Timestamp, JobId) {
        let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
        (Timestamp(!half(self.0 >> 64)), JobId(!half(self.0)))
    }

    pub(crate) fn bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The next value.
    pub(crate) fn next(self) -> SortKey {
        SortKey(self.0.saturating_add(1))
    }

    /// The previous value.
    pub(crate) fn previous(self) -> SortKey {
        SortKey(self.0.saturating_sub(1))
    }
}

/// Key of a usage record: time and index of its entry, and position within the entry.
pub(crate) fn usage_record(at: Timestamp, index: LogIndex, position: u32) -> Vec<u8> {
    let mut key = usage_records_from(at).to_vec();
    key.extend_from_slice(&index.0.to_be_bytes());
    key.extend_from_slice(&position.to_be_bytes());
    key
}

/// The first key of usage records written at or after `at`.
pub(crate) fn usage_records_from(at: Timestamp) -> [u8; 9] {
    numbered(b'L', at.0)
}

/// Key prefix of [`audit`].
pub(crate) const AUDIT: [u8; 1] = [b'Z'];

/// Key of an audit event, newest first: log index and position within the entry.
pub(crate) fn audit(index: LogIndex, position: u32) -> Vec<u8> {
    let mut key = numbered(AUDIT[0], !index.0).to_vec();
    key.extend_from_slice(&(!position).to_be_bytes());
    key
}

/// The log index of a key of [`audit`].
pub(crate) fn parse_audit(key: &[u8]) -> Option<LogIndex> {
    let (index, _) = key.get(1..)?.split_first_chunk::<8>()?;
    Some(LogIndex(!u64::from_be_bytes(*index)))
}

/// Key of the events of an entry.
pub(crate) fn event(index: u64) -> [u8; 9] {
    numbered(b'E', index)
}

/// The first key after all keys with this prefix.
pub(crate) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut key = prefix.to_vec();
    while let Some(last) = key.pop() {
        if last < u8::MAX {
            key.push(last + 1);
            break;
        }
    }
    key
}

fn numbered(letter: u8, number: u64) -> [u8; 9] {
    let mut key = [letter; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}
