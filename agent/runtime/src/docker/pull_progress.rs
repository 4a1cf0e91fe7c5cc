//! Tells a stalled pull from one that is slow or waits for others.
//!
//! The containerd image store repeats its messages while nothing happens, so only a change counts.
//! The engine downloads a few layers at a time for all pulls together.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::engine::PullProgress;

/// The statuses of a layer that needs no more data from the registry.
const DOWNLOADED: [&str; 5] = [
    "Already exists",
    "Verifying Checksum",
    "Download complete",
    "Extracting",
    "Pull complete",
];
/// A layer has this status until its first byte. Only the classic store replaces it by [`WAITING`].
const ANNOUNCED: &str = "Pulling fs layer";
const WAITING: &str = "Waiting";

/// The status and the offset of each layer of a running pull.
pub(super) struct Layers<'a> {
    layers: BTreeMap<String, (String, Option<i64>)>,
    /// Counts the changes in all pulls of the node.
    changes: &'a AtomicUsize,
    /// That count at the last change or check of this pull.
    seen: usize,
}

impl<'a> Layers<'a> {
    pub(super) fn new(changes: &'a AtomicUsize) -> Self {
        Layers {
            layers: BTreeMap::new(),
            changes,
            seen: changes.load(Ordering::Relaxed),
        }
    }

    /// Returns true if the message shows progress.
    pub(super) fn record(&mut self, step: PullProgress) -> bool {
        let Some((layer, status)) = step.layer.zip(step.status) else {
            return true;
        };
        // This message has the tag in place of a layer.
        if status.starts_with("Pulling from") {
            return true;
        }
        let state = (status, step.offset);
        let has_changed = self.layers.insert(layer, state.clone()) != Some(state);
        if has_changed {
            self.seen = self.changes.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        }
        has_changed
    }

    /// After a time without progress: true unless the pull waits for other pulls or for the disk.
    pub(super) fn is_stalled(&mut self) -> bool {
        let changes = self.changes.load(Ordering::Relaxed);
        let others_progress = std::mem::replace(&mut self.seen, changes) != changes;
        let is_excused = |status: &str| {
            DOWNLOADED.contains(&status)
                || status == WAITING
                || status == ANNOUNCED && others_progress
        };
        let statuses = || self.layers.values().map(|(status, _)| status.as_str());
        let has_work =
            statuses().any(|status| [WAITING, ANNOUNCED, "Extracting"].contains(&status));
        !(has_work && statuses().all(is_excused))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(layer: &str, status: &str, offset: Option<i64>) -> PullProgress {
        PullProgress {
            layer: Some(layer.into()),
            status: Some(status.into()),
            offset,
        }
    }

    #[test]
    fn queued_pull_waits_and_repeated_offset_is_no_progress() {
        let changes = AtomicUsize::new(0);
        let [mut queued, mut large] = [(); 2].map(|()| Layers::new(&changes));
        assert!(queued.is_stalled());
        queued.record(step("1", "Pulling from ok/x", None));
        queued.record(step("a", "Pulling fs layer", None));
        assert!(large.record(step("b", "Downloading", Some(3))));
        assert!(!queued.is_stalled());
        assert!(!large.record(step("b", "Downloading", Some(3))));
        assert!(queued.is_stalled() && large.is_stalled());
        queued.record(step("a", "Waiting", None));
        assert!(!queued.is_stalled() && large.is_stalled());
    }
}
