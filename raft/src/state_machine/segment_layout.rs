//! How a segment is laid out in the database of the history.
//!
//! Jobs have a key each, and index entries. All tasks of a segment are one value, as are its usage
//! records and its audit events; RocksDB compresses what they have in common. Each array has one
//! more key for each segment, which says which of its tasks are there.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use model::history::PurgedJob;
use model::history::accounting::UsageSum;
use model::jobs::task::FinishedTask;
use model::{JobId, TaskId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::indexing;
use super::keys::{self, Block};
use super::segment::{Checksums, MissingSegment, Record, Segment, Stage, decode};
use crate::database::{Reader, WriteBatch};
use crate::error::io_error;
use crate::types::Blob;

/// The value of [`keys::segment`].
pub(super) type Header = (Stage, Checksums);

/// The value of [`keys::task_ranges`]: the first and last index of each range.
type Ranges = Vec<(u32, u32)>;

/// Writes the header, without which a segment does not count as stored.
pub(super) fn put_header(batch: &mut WriteBatch, number: u64, header: Header) {
    batch.put(keys::segment(number), model::format::encode(&header));
}

/// Writes the blocks of a complete segment.
pub(super) fn put_complete(batch: &mut WriteBatch, number: u64, records: &[&Record]) {
    let jobs: Vec<_> = records.iter().filter_map(|it| it.as_job()).collect();
    indexing::put(batch, &jobs);
    let ids: Vec<JobId> = jobs.iter().map(|job| job.id).collect();
    put_block(batch, number, Block::Jobs, &ids);
    // Encoded one by one, so that a reader decodes only the task that it wants.
    let tasks = records.iter().filter_map(|record| record.as_task());
    let encode = |task: &FinishedTask| (task.id, Blob(model::format::encode(task).into()));
    let encoded: Vec<_> = tasks.clone().map(encode).collect();
    put_block(batch, number, Block::Tasks, &encoded);
    for (key, ranges) in task_index(number, tasks) {
        batch.put(key, model::format::encode(&ranges));
    }
    put_accounting(batch, number, records.iter().copied());
}

/// Writes the blocks of usage and of audit events.
pub(super) fn put_accounting<'a>(
    batch: &mut WriteBatch,
    number: u64,
    records: impl Iterator<Item = &'a Record>,
) {
    let (mut usage, mut audit) = (Vec::new(), Vec::new());
    for record in records {
        match record {
            Record::Usage(..) | Record::UsageSum(_) => usage.push(record),
            Record::Audit(..) | Record::Lost(_) => audit.push(record),
            Record::Job(_) | Record::Task(_) => {}
        }
    }
    put_block(batch, number, Block::Usage, &usage);
    put_block(batch, number, Block::Audit, &audit);
}

/// Writes what remains of the purged jobs of a segment.
pub(super) fn put_purged(batch: &mut WriteBatch, number: u64, jobs: &[PurgedJob]) {
    for job in jobs {
        batch.put(keys::purged_job(job.id), model::format::encode(job));
    }
    let ids: Vec<JobId> = jobs.iter().map(|job| job.id).collect();
    put_block(batch, number, Block::Jobs, &ids);
}

/// Returns the writes that take a stored segment to a later stage.
pub(super) fn purge(reader: &Reader<'_>, number: u64, stage: Stage) -> io::Result<WriteBatch> {
    let mut batch = WriteBatch::default();
    let Some((checksums, segment)) = segment(reader, number)? else {
        return Ok(batch);
    };
    if let Segment::Complete(records) = segment {
        purge_jobs(&mut batch, number, &records);
    }
    if stage == Stage::AllPurged {
        batch.delete(keys::block(number, Block::Usage));
        batch.delete(keys::block(number, Block::Audit));
    }
    put_header(&mut batch, number, (stage, checksums));
    Ok(batch)
}

/// Returns the writes that delete a stored segment.
pub(super) fn delete(reader: &Reader<'_>, number: u64) -> io::Result<WriteBatch> {
    let mut batch = WriteBatch::default();
    match segment(reader, number)? {
        Some((_, Segment::Complete(records))) => delete_jobs(&mut batch, number, &records),
        Some((_, Segment::JobsPurged(jobs, _) | Segment::AllPurged(jobs))) => {
            for job in jobs {
                batch.delete(keys::purged_job(job.id));
            }
        }
        None => {}
    }
    for block in [Block::Jobs, Block::Usage, Block::Audit] {
        batch.delete(keys::block(number, block));
    }
    batch.delete(keys::segment(number));
    Ok(batch)
}

/// Deletes the jobs and tasks of a complete segment, with their index entries.
fn delete_jobs(batch: &mut WriteBatch, number: u64, records: &[Record]) {
    let jobs: Vec<_> = records.iter().filter_map(Record::as_job).collect();
    indexing::delete(batch, &jobs);
    for (key, _) in task_index(number, records.iter().filter_map(Record::as_task)) {
        batch.delete(key);
    }
    batch.delete(keys::block(number, Block::Tasks));
}

/// Purges the jobs and tasks of a complete segment, and replaces its usage records by sums.
fn purge_jobs(batch: &mut WriteBatch, number: u64, records: &[Record]) {
    delete_jobs(batch, number, records);
    let jobs = records.iter().filter_map(Record::as_job);
    let purged: Vec<_> = jobs.map(PurgedJob::from).collect();
    put_purged(batch, number, &purged);
    let sums = UsageSum::of(records.iter().filter_map(Record::as_usage)).into_iter();
    let sums: Vec<_> = sums.map(|sum| Record::UsageSum(Box::new(sum))).collect();
    put_block(batch, number, Block::Usage, &sums);
}

/// Reads a whole segment; `None` if it is not stored.
pub(super) fn segment(
    reader: &Reader<'_>,
    number: u64,
) -> io::Result<Option<(Checksums, Segment)>> {
    let Some((stage, checksums)) = get::<Header>(reader, &keys::segment(number))? else {
        return Ok(None);
    };
    let ids = block::<JobId>(reader, number, Block::Jobs)?;
    let purged = || -> io::Result<Vec<PurgedJob>> {
        let keys = ids.iter().map(|id| keys::purged_job(*id));
        keys.map(|key| required(reader, &key)).collect()
    };
    let segment = match stage {
        Stage::Complete => Segment::Complete(complete(reader, number, &ids)?),
        Stage::JobsPurged => Segment::JobsPurged(purged()?, accounting(reader, number)?),
        Stage::AllPurged => Segment::AllPurged(purged()?),
    };
    Ok(Some((checksums, segment)))
}

fn accounting(reader: &Reader<'_>, number: u64) -> io::Result<Vec<Record>> {
    let mut records = block(reader, number, Block::Usage)?;
    records.extend(block::<Record>(reader, number, Block::Audit)?);
    Ok(records)
}

fn complete(reader: &Reader<'_>, number: u64, ids: &[JobId]) -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    for id in ids {
        records.push(Record::Job(required(reader, &keys::finished_job(*id))?));
    }
    let key = keys::block(number, Block::Tasks);
    for (_, task) in block::<(TaskId, Blob)>(reader, number, Block::Tasks)? {
        records.push(Record::Task(decode(&key, &task.0)?));
    }
    records.extend(accounting(reader, number)?);
    Ok(records)
}

/// Reads one block of a segment.
///
/// # Errors
/// [`MissingSegment`] if the segment is not stored, or has been purged.
pub(super) fn block<T: DeserializeOwned>(
    reader: &Reader<'_>,
    number: u64,
    block: Block,
) -> io::Result<Vec<T>> {
    get(reader, &keys::block(number, block))?.ok_or_else(|| MissingSegment(number).into())
}

/// Finds tasks, and reads the block of each segment once.
pub(super) fn tasks(
    reader: &Reader<'_>,
    mut wanted: BTreeSet<TaskId>,
) -> io::Result<BTreeMap<TaskId, FinishedTask>> {
    let mut found = BTreeMap::new();
    while let Some(first) = wanted.pop_first() {
        let Some(number) = segment_of(reader, first)? else {
            continue;
        };
        let key = keys::block(number, Block::Tasks);
        for (id, task) in block::<(TaskId, Blob)>(reader, number, Block::Tasks)? {
            if id == first || wanted.remove(&id) {
                found.insert(id, decode(&key, &task.0)?);
            }
        }
    }
    Ok(found)
}

/// Tasks finish roughly in the order of their indices, so the first key that is read usually names
/// the segment.
fn segment_of(reader: &Reader<'_>, id: TaskId) -> io::Result<Option<u64>> {
    let mut cursor = reader.cursor(&keys::task_ranges(id.job.task_at(u32::MAX), u64::MAX));
    cursor.seek(&keys::task_ranges(id, 0))?;
    while let Some((key, value)) = cursor.key().zip(cursor.value()) {
        let contains = |(first, last): (u32, u32)| (first..=last).contains(&id.index);
        if decode::<Ranges>(key, value)?.into_iter().any(contains) {
            return Ok(keys::parse_segment(key));
        }
        cursor.next()?;
    }
    Ok(None)
}

/// Reads and decodes a value.
pub(super) fn get<T: DeserializeOwned>(reader: &Reader<'_>, key: &[u8]) -> io::Result<Option<T>> {
    let bytes = reader.get(key)?;
    bytes.map(|bytes| decode(key, &bytes)).transpose()
}

fn required<T: DeserializeOwned>(reader: &Reader<'_>, key: &[u8]) -> io::Result<T> {
    let missing = || io_error(format!("{} is missing in the history", key.escape_ascii()));
    get(reader, key)?.ok_or_else(missing)
}

fn put_block<T: Serialize>(batch: &mut WriteBatch, number: u64, block: Block, items: &[T]) {
    batch.put(keys::block(number, block), model::format::encode(&items));
}

/// The index entries of the tasks of a segment: one for each array.
fn task_index<'a>(
    number: u64,
    tasks: impl Iterator<Item = &'a FinishedTask>,
) -> impl Iterator<Item = (Vec<u8>, Ranges)> {
    let mut ids: Vec<TaskId> = tasks.map(|task| task.id).collect();
    ids.sort_unstable();
    let mut arrays: BTreeMap<JobId, Ranges> = BTreeMap::new();
    for id in ids {
        let ranges = arrays.entry(id.job).or_default();
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == id.index => *last = id.index,
            Some(_) | None => ranges.push((id.index, id.index)),
        }
    }
    arrays.into_iter().map(move |(job, ranges)| {
        let highest = ranges.last().map_or(0, |(_, last)| *last);
        (keys::task_ranges(job.task_at(highest), number), ranges)
    })
}
