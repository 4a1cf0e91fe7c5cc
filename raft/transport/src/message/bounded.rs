//! Deserializers that reject lists above a length limit.
//!
//! Small elements need much more memory decoded than encoded, so the frame size limit alone does
//! not bound memory.

use std::fmt;
use std::marker::PhantomData;

use model::files::disk_usage::DiskUsage;
use model::jobs::assignment::{AttemptRef, StatusUpdate};
use model::jobs::usage_series::UsagePoint;
use model::limits::{DISK_USAGE_SUBJECTS_MAX, LATEST_USAGE_MAX, USAGE_POINTS_MAX};
use model::projects::quota::QuotaSubject;
use model::unit::Bytes;
use serde::de::{self, Deserialize, Deserializer, SeqAccess, Visitor};

use super::DiskSpace;
use crate::limits;

pub(super) fn status_updates<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<StatusUpdate>, D::Error> {
    list(from, limits::STATUS_UPDATES_MAX)
}

pub(super) fn attempts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<AttemptRef>, D::Error> {
    list(from, limits::ATTEMPTS_MAX)
}

pub(super) fn images<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<(String, u64)>, D::Error> {
    list(from, limits::NODE_IMAGES_MAX)
}

pub(super) fn volume_disks<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<(String, DiskSpace)>, D::Error> {
    list(from, limits::VOLUME_DISKS_MAX)
}

pub(super) fn usage_points<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<UsagePoint>, D::Error> {
    list(from, USAGE_POINTS_MAX)
}

pub(super) fn latest_points<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<Option<UsagePoint>>, D::Error> {
    list(from, LATEST_USAGE_MAX)
}

/// Allows more names than a certificate can carry, so that a few too many get a proper error
/// message.
pub(super) fn names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    list(from, 4 * limits::NAMES_MAX)
}

/// Postcard encodes a struct with one map as the list of the map's pairs.
pub(super) fn disk_usage<'de, D: Deserializer<'de>>(from: D) -> Result<DiskUsage, D::Error> {
    let entries: Vec<(QuotaSubject, Bytes)> = list(from, DISK_USAGE_SUBJECTS_MAX)?;
    Ok(DiskUsage {
        by_subject: entries.into_iter().collect(),
    })
}

fn list<'de, T, D>(from: D, max: usize) -> Result<Vec<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    from.deserialize_seq(BoundedList(max, PhantomData))
}

struct BoundedList<T>(usize, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedList<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {} elements", self.0)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<T>, A::Error> {
        let length = elements.size_hint().unwrap_or(0);
        if length > self.0 {
            return Err(de::Error::invalid_length(length, &self));
        }
        let mut list = Vec::with_capacity(length);
        while let Some(element) = elements.next_element()? {
            if list.len() == self.0 {
                return Err(de::Error::invalid_length(self.0 + 1, &self));
            }
            list.push(element);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use model::FencingToken;
    use model::JobId;
    use model::jobs::assignment::AttemptEvent;
    use model::jobs::attempt::StartInfo;

    use crate::codec;
    use crate::message::ToHead;

    use super::*;

    fn report(job: u64) -> StatusUpdate {
        StatusUpdate {
            attempt: JobId(job).task().attempt(1),
            fencing_token: FencingToken(job),
            event: AttemptEvent::Running(StartInfo::default()),
        }
    }

    #[test]
    fn lists_above_the_limit_are_rejected() {
        let decoded = |message: &ToHead| {
            codec::decode::<ToHead>(&codec::encode(versioned::NEWEST, message).unwrap())
        };
        let reports = |count| ToHead::StatusUpdates((0..count).map(report).collect());
        let max = limits::STATUS_UPDATES_MAX as u64;
        assert_eq!(decoded(&reports(max)), Ok(reports(max)));
        assert!(decoded(&reports(max + 1)).is_err());

        let entry = |index: usize| {
            (
                QuotaSubject::User(format!("u{index}").as_str().into()),
                Bytes(7),
            )
        };
        let stored = |count| {
            let entries = (0..count).map(entry).collect();
            ToHead::DiskUsage(DiskUsage {
                by_subject: entries,
            })
        };
        assert_eq!(decoded(&stored(100)), Ok(stored(100)));
        assert!(decoded(&stored(DISK_USAGE_SUBJECTS_MAX + 1)).is_err());
    }
}
