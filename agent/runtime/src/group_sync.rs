//! Group commit: those who arrive during a sync share the next one.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// The syncs of one file or directory.
#[derive(Debug, Default)]
pub struct GroupSync {
    /// The number of syncs that have begun.
    begun: AtomicU64,
    /// The number of the last one that has succeeded. Locked during a sync.
    completed: Mutex<u64>,
}

impl GroupSync {
    /// Returns once a sync that began after this call has succeeded. Cancel safe.
    ///
    /// # Errors
    /// That of `sync`.
    pub async fn run<E>(&self, sync: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut completed = self.completed.lock().await;
        if *completed <= earlier {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            sync.await?;
            *completed = number;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn only_a_later_and_successful_sync_is_shared() {
        let group = GroupSync::default();
        let syncs = RefCell::new(Vec::new());
        let sync = async |caller, result| {
            syncs.borrow_mut().push(caller);
            tokio::task::yield_now().await;
            result
        };
        let call = |caller, result| group.run(sync(caller, result));
        let results = tokio::join!(
            call(1, Ok(())),
            call(2, Err(())),
            call(3, Ok(())),
            call(4, Ok(()))
        );
        assert_eq!(results, (Ok(()), Err(()), Ok(()), Ok(())));
        assert_eq!(*syncs.borrow(), [1, 2, 3]);
    }
}
