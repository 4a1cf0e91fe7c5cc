//! What a head has found out by comparing the nodes of jobs with their copies.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use model::LogIndex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::copy::StoredCopy;

#[derive(Clone)]
pub(crate) enum Comparison {
    /// The nodes have what was kept. This is the copy, with an index from them.
    Equal(Arc<StoredCopy>),
    /// A copy of version 3 has no digest. The nodes have all files, and none is newer.
    Unmodified,
    Different,
    /// Why it is not known.
    Unknown(&'static str),
}

/// A result with its time; `None` while the comparison runs.
pub(crate) type Progress = watch::Receiver<Option<(Instant, Comparison)>>;

/// The recent comparisons of a head by their copies, the oldest first.
#[derive(Default)]
pub(crate) struct Comparisons(pub(crate) Mutex<VecDeque<(LogIndex, Progress)>>);
