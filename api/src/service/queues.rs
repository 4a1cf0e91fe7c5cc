//! Queues: list, show, configure and remove them.

use api_types::project::{Queue, QueueList, QueueRequest};
use model::command::Command;
use model::{State, project};

use super::caller::Caller;
use super::error::Error;
use super::{Stored, convert};

impl Caller {
    /// Lists the queues that the caller may submit jobs to. Operators see all queues.
    pub(crate) fn list_queues(&self) -> Result<QueueList, Error> {
        let state = self.read()?;
        let visible = |queue: &&project::Queue| is_visible(&state, self, queue);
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
        let visible = |queue: &&project::Queue| is_visible(&state, self, queue);
        let queue = state.queue(name).filter(visible);
        let queue = queue.ok_or_else(|| Error::unknown("queue", name))?;
        let show_access = self.can_view_all();
        Ok(convert::project::queue(&state, queue, show_access))
    }

    /// Creates or updates a queue. For administrators.
    pub(crate) async fn put_queue(
        &self,
        name: String,
        request: QueueRequest,
    ) -> Result<Stored<Queue>, Error> {
        let is_new = self.service.state().queue(&name).is_none();
        let queue = convert::project::queue_from_api(name.clone(), request)?;
        let state = self.apply_and_read(Command::PutQueue(queue)).await?;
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
pub(super) fn is_visible(state: &State, caller: &Caller, queue: &project::Queue) -> bool {
    caller.can_view_all() || caller.is_listed(state, &queue.access)
}
