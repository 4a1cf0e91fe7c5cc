//! Queues: list, show, configure and remove them.

use api_types::projects::{Queue, QueueList, QueueRequest};
use model::command::{Command, Precondition};
use model::{RecordKey, State, projects};

use super::caller::Caller;
use super::error::Error;
use super::{Stored, convert};

impl Caller {
    /// Lists the queues that the caller may submit jobs to. Operators see all queues.
    pub(crate) fn list_queues(&self) -> Result<QueueList, Error> {
        let state = self.read()?;
        let visible = |queue: &&projects::Queue| is_visible(&state, self, queue);
        let queues = state.queues().filter(visible);
        Ok(QueueList {
            items: queues
                .map(|queue| convert::project::queue(&state, queue, self.can_view_all()))
                .collect(),
        })
    }

    /// Returns a queue.
    pub(crate) fn show_queue(&self, name: &str) -> Result<Queue, Error> {
        let state = self.read()?;
        let visible = |queue: &&projects::Queue| is_visible(&state, self, queue);
        let queue = state.queue(name).filter(visible);
        let queue = queue.ok_or_else(|| Error::unknown("queue", name))?;
        let show_access = self.can_view_all();
        Ok(convert::project::queue(&state, queue, show_access))
    }

    /// Creates or updates a queue. For administrators.
    pub(crate) async fn put_queue(
        &self,
        name: String,
        mut request: QueueRequest,
    ) -> Result<Stored<Queue>, Error> {
        let before = self.service.linearizable_snapshot().await?.data;
        let current = before.queue(&name);
        let is_new = current.is_none();
        // A client that does not know the setting must not remove it.
        let mut caller = self.clone();
        let kept = current.and_then(convert::project::default_memory);
        if request.default_memory.is_none() && kept.is_some() {
            request.default_memory = kept;
            let key = RecordKey::Queue(name.clone());
            let record = before.record(&key);
            caller
                .precondition
                .get_or_insert(Precondition { key, record });
        }
        let queue = convert::project::queue_from_api(name.clone(), request)?;
        let state = caller.apply_and_read(Command::PutQueue(queue)).await?;
        let queue = state
            .queue(&name)
            .ok_or_else(|| Error::unknown("queue", &name))?;
        Ok(Stored {
            is_new,
            object: convert::project::queue(&state, queue, true),
        })
    }

    /// Deletes a queue that has no active jobs. Resets the queue `default` instead. For
    /// administrators.
    pub(crate) async fn remove_queue(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveQueue(name)).await
    }
}

/// True if the caller may submit jobs to a queue. Operators see all queues.
pub(super) fn is_visible(state: &State, caller: &Caller, queue: &projects::Queue) -> bool {
    caller.can_view_all() || caller.is_listed(state, &queue.access)
}
