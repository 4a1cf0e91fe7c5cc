//! Keys of the databases of the state machine and of the history. The first byte is the record
//! type; numbers are big-endian, and inverted where the newest record comes first.

use model::users::UserName;
use model::{JobId, RecordKey, Table, TaskId, Timestamp};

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
    /// The outcome, as in [`model::jobs::attempt::Outcome::as_str`].
    State,
    /// One of the tags.
    Tag,
}

/// The values that a segment of the history consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Block {
    /// The ids of its jobs.
    Jobs,
    /// Its tasks of arrays.
    Tasks,
    /// Its usage records.
    Usage,
    /// Its audit events.
    Audit,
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

/// Key of what remains of a purged job.
pub(crate) fn purged_job(id: JobId) -> [u8; 9] {
    numbered(b'P', id.0)
}

/// Index key: the tasks of one array in a segment, by the highest of them.
pub(crate) fn task_ranges(highest: TaskId, segment: u64) -> Vec<u8> {
    let (job, index) = (numbered(b'K', highest.job.0), highest.index.to_be_bytes());
    [job.as_slice(), &index, &segment.to_be_bytes()].concat()
}

/// Key prefix of [`by_time`].
pub(crate) const BY_TIME: [u8; 1] = *b"T";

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

/// Key prefix of [`segment_info`].
pub(crate) const CATALOG: [u8; 1] = *b"C";

/// Key of a segment's summary, in the state machine. The last one is the open segment.
pub(crate) fn segment_info(segment: u64) -> [u8; 9] {
    numbered(CATALOG[0], segment)
}

/// Key of consecutive records of the open segment, in the state machine, by the position after
/// them.
pub(crate) fn open_records(segment: u64, end: u32) -> Vec<u8> {
    [numbered(b'H', segment).as_slice(), &end.to_be_bytes()].concat()
}

/// Key that says that a segment is stored, with its stage and its checksums.
pub(crate) fn segment(segment: u64) -> [u8; 9] {
    numbered(b'G', segment)
}

/// The segment of a key of [`segment`] or [`task_ranges`].
pub(crate) fn parse_segment(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// Key of a block of a segment. The letters are on disk and must never change.
pub(crate) fn block(segment: u64, block: Block) -> Vec<u8> {
    let letter = match block {
        Block::Jobs => b'J',
        Block::Tasks => b'K',
        Block::Usage => b'U',
        Block::Audit => b'A',
    };
    [b"B".as_slice(), &numbered(letter, segment)].concat()
}

/// The log index of a key of [`event`].
pub(crate) fn parse_event(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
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
