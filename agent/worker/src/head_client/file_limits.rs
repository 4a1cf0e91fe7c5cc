//! The limits of concurrent file requests.
//!
//! A request to a file server that hangs keeps its permit. So each volume has limits of its own,
//! apart from those for the directories of jobs.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use agent_core::limit::{ConcurrencyLimit, Permit};
use model::users::UserName;

/// Concurrent requests, each with a thread and a few frames of memory.
const FILES_MAX: usize = 64;
const FILES_PER_USER_MAX: usize = 16;
/// Each archive can use a CPU.
const ARCHIVES_PER_USER_MAX: usize = 2;

/// Where the files of a request are.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Storage {
    JobDirectories,
    /// `None` for a path that the node does not know yet.
    Volume(Option<String>),
}

/// By storage, and whether they are those of archives.
#[derive(Default)]
pub(super) struct FileLimits(Mutex<HashMap<(Storage, bool), ConcurrencyLimit>>);

impl FileLimits {
    /// The error says which limit is reached.
    pub(super) fn acquire(
        &self,
        storage: Storage,
        is_archive: bool,
        user: &UserName,
    ) -> Result<Permit, String> {
        let mut limits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let limit = limits.entry((storage, is_archive)).or_insert_with(|| {
            if is_archive {
                ConcurrencyLimit::new("archives", FILES_MAX, ARCHIVES_PER_USER_MAX)
            } else {
                ConcurrencyLimit::new("file requests", FILES_MAX, FILES_PER_USER_MAX)
            }
        });
        limit.acquire(user)
    }
}
