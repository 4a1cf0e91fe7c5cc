//! What any user may request in a job, for clients that ask before they authenticate.

use std::collections::{BTreeMap, BTreeSet};

use super::Service;

/// Labels of nodes that one request reads. Anyone can send such requests.
const LABELS_READ_MAX: usize = 10_000;

/// Names only: no paths, no nodes, and nothing that has an access list.
pub(crate) struct Choices {
    /// The volumes that everyone may mount, and whether they are writable.
    pub(crate) volumes: Vec<(String, bool)>,
    /// The values of each label.
    pub(crate) labels: BTreeMap<String, BTreeSet<String>>,
}

impl Service {
    /// Returns the names of volumes and labels. Needs no token.
    pub(crate) fn public_choices(&self) -> Choices {
        let state = self.state();
        let volumes = state.volumes().filter(|volume| volume.access.everyone);
        let all = state.nodes().flat_map(|node| &node.labels);
        let mut labels: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (key, value) in all.take(LABELS_READ_MAX).filter(|it| !it.1.is_empty()) {
            labels.entry(key.clone()).or_default().insert(value.clone());
        }
        Choices {
            volumes: volumes.map(|it| (it.name.clone(), it.writable)).collect(),
            labels,
        }
    }
}
