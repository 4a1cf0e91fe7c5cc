//! Gets the nodes with the samples of consumers for the scheduler. The API reads their sheets.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use api::JobConnection;
use model::{JobId, NodeId, State};
use scheduler::locality::{SampleNodes, consumers};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

/// How long a pass waits for the nodes of new consumers. Later ones serve later passes.
const WAIT_MAX: Duration = Duration::from_millis(200);

pub(super) struct SampleLookup {
    api: mpsc::Sender<JobConnection>,
    pending: BTreeMap<JobId, oneshot::Receiver<BTreeMap<u32, NodeId>>>,
}

impl SampleLookup {
    pub(super) fn new(api: mpsc::Sender<JobConnection>) -> SampleLookup {
        SampleLookup {
            api,
            pending: BTreeMap::new(),
        }
    }

    pub(super) async fn update(&mut self, state: &State, nodes: &mut SampleNodes) {
        let wanted = consumers(state);
        nodes.retain(|job, _| wanted.contains(job));
        self.pending.retain(|job, _| wanted.contains(job));
        let deadline = Instant::now() + WAIT_MAX;
        for job in wanted {
            if let Entry::Vacant(place) = nodes.entry(job) {
                let (sender, mut response) = oneshot::channel();
                // A job whose request is dropped prefers no nodes.
                let _ = self.api.try_send(JobConnection::SampleNodes(job, sender));
                let found = timeout_at(deadline, &mut response).await;
                self.pending
                    .extend(found.is_err().then_some((job, response)));
                place.insert(found.into_iter().flatten().next().unwrap_or_default());
            }
            if let Some(Ok(found)) = self.pending.get_mut(&job).map(oneshot::Receiver::try_recv) {
                nodes.insert(job, found);
            }
        }
    }
}
