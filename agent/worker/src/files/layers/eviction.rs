//! Frees the space of input layers that only finished attempts have, before any result is removed.
//!
//! The names stay, so that readers of those attempts learn what is missing. A later attempt fetches
//! its inputs again.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use checksum::SizeAndTime;
use safepath::{Entry, Kind, Root, as_user};

use super::layer::EVICTED_BYTES_MIN;
use super::{Layer, lock};
use crate::files::attempt_dirs::{AttemptDirs, free_bytes, parse_name};
use crate::files::uploaded::all_below;

/// Smaller layers stay.
const LAYER_BYTES_MIN: u64 = 256 << 10;

/// A layer with the job directories that have it.
struct Candidate {
    layer: Layer,
    users: BTreeSet<PathBuf>,
    used_at: Option<SystemTime>,
}

impl AttemptDirs {
    /// Evicts layers until the disk has its minimum free, as far as that is possible. Begins with
    /// the one that was not used for the longest time. Blocks.
    pub(crate) fn evict_inputs(&self) {
        if self.is_shared() || self.shortage() == 0 {
            return;
        }
        let _evicting = lock(&self.layers.evicting);
        self.layers.gc();
        // Small files stay, so a layer can free less than its size.
        while self.shortage() > 0 {
            match self.evict(self.shortage()) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::warn!(%error, "cannot remove copies of inputs");
                    break;
                }
            }
        }
        self.layers.has_evicted.store(true, Ordering::Relaxed);
    }

    /// True once after each eviction.
    pub(crate) fn take_has_evicted(&self) -> bool {
        self.layers.has_evicted.swap(false, Ordering::Relaxed)
    }

    fn shortage(&self) -> u64 {
        let free = free_bytes(&self.attempts).unwrap_or(u64::MAX);
        self.min_free.saturating_sub(free)
    }

    /// Returns false if no layer can be evicted.
    fn evict(&self, mut shortage: u64) -> io::Result<bool> {
        let mut chosen = Vec::new();
        for candidate in self.candidates()? {
            if shortage == 0 {
                break;
            }
            let mut users = candidate.users.iter();
            if users.all(|dir| self.can_do_without(dir, &candidate.layer)) {
                shortage = shortage.saturating_sub(candidate.layer.bytes());
                chosen.push(candidate);
            }
        }
        if chosen.is_empty() {
            return Ok(false);
        }
        let linking = self.layers.linking.write();
        // A new attempt may have taken one of them meanwhile.
        let users = self.layers.users()?;
        chosen.retain(|old| users.get(&old.layer) == Some(&old.users));
        for candidate in &chosen {
            candidate.layer.mark_evicted()?;
        }
        drop(linking);
        for candidate in &chosen {
            candidate.layer.empty().map_err(io::Error::other)?;
        }
        tracing::info!(
            layers = chosen.len(),
            "low disk space: removed copies of inputs"
        );
        Ok(!chosen.is_empty())
    }

    fn candidates(&self) -> io::Result<Vec<Candidate>> {
        let mut candidates = Vec::new();
        for (layer, users) in self.layers.users()? {
            if layer.is_complete() && !layer.is_emptied() && layer.bytes() >= LAYER_BYTES_MIN {
                let modified = |dir: &PathBuf| dir.metadata().ok()?.modified().ok();
                candidates.push(Candidate {
                    used_at: users.iter().filter_map(modified).max(),
                    layer,
                    users,
                });
            }
        }
        // A layer of links frees its space only together with the directories of their tasks.
        candidates.sort_by_cached_key(|candidate| (candidate.layer.has_stubs(), candidate.used_at));
        Ok(candidates)
    }

    /// True if an attempt has finished, and none of its results can be a file of a layer.
    fn can_do_without(&self, dir: &Path, layer: &Layer) -> bool {
        let attempt = dir.file_name().and_then(|name| parse_name(name.to_str()?));
        let Some(Ok(Some(meta))) = attempt.map(|attempt| self.read_meta(attempt)) else {
            return false;
        };
        // A directory is measured after the end of its attempt, when it is no longer mounted.
        if meta.bytes.is_none() {
            return false;
        }
        let Ok(ids) = meta.ids() else {
            return false;
        };
        let (Ok(work), Ok(layer)) = (Root::open(&dir.join("work"), ids.clone()), layer.open(ids))
        else {
            return false;
        };
        !work.may_expose_lower_files() && !has_lookalike(&work, &layer)
    }
}

/// True if only the bytes in the layer tell whether the job has changed one of its files.
fn has_lookalike(work: &Root, layer: &Root) -> bool {
    let is_distinct = |path: &Path, own: &Entry| {
        if own.kind != Kind::File || own.size < EVICTED_BYTES_MIN {
            return Ok(true);
        }
        let of = |entry: &Entry| SizeAndTime::new(entry.size, entry.modified);
        let is_alike = |given: Entry| of(&given).matches(of(own));
        Ok(!layer.metadata(path).is_ok_and(is_alike))
    };
    let distinct = as_user(work.ids(), || all_below(work, "".as_ref(), is_distinct));
    !matches!(distinct, Ok(Ok(true)))
}
