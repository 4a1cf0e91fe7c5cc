//! A bounded pool for blocking library calls.
//!
//! A blocking call cannot be cancelled. After its time-out it keeps running and keeps its permit,
//! so a library that hangs blocks at most [`CONCURRENT_REQUESTS_MAX`] threads.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::IdentityError;
use crate::limits::CONCURRENT_REQUESTS_MAX;

/// Runs blocking calls on tokio's blocking threads, limited by a semaphore.
#[derive(Clone)]
pub(crate) struct BlockingPool(Arc<Semaphore>);

impl BlockingPool {
    pub(crate) fn new() -> BlockingPool {
        BlockingPool(Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)))
    }

    /// Runs `call`; [`IdentityError::Unavailable`] if it takes longer than `limit`, including the
    /// wait for a permit.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        call: impl FnOnce() -> Result<T, IdentityError> + Send + 'static,
    ) -> Result<T, IdentityError> {
        let permits = self.0.clone();
        let result = async move {
            let permit = permits.acquire_owned().await;
            let permit = permit
                .map_err(|closed| IdentityError::unavailable_from("the pool is closed", closed))?;
            let task = tokio::task::spawn_blocking(move || {
                let result = call();
                drop(permit);
                result
            });
            let failed =
                |error| IdentityError::unavailable_from("the blocking call panicked", error);
            task.await.map_err(failed)?
        };
        let timed_out = |elapsed| IdentityError::unavailable_from("request timed out", elapsed);
        timeout(limit, result).await.map_err(timed_out)?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn hung_calls_keep_their_permits_and_others_time_out() {
        let pool = BlockingPool::new();
        let mut releases = Vec::new();
        for _ in 0..CONCURRENT_REQUESTS_MAX {
            let (release, released) = mpsc::channel::<()>();
            releases.push(release);
            let hang = move || {
                let _ = released.recv();
                Ok(())
            };
            let result = pool.run(Duration::from_millis(20), hang).await;
            assert!(matches!(result, Err(IdentityError::Unavailable { .. })));
        }
        let queued = pool.run(Duration::from_millis(20), || Ok(())).await;
        assert!(matches!(queued, Err(IdentityError::Unavailable { .. })));
        drop(releases);
        let result = pool.run(Duration::from_secs(120), || Ok(7)).await;
        assert_eq!(result.unwrap(), 7);
    }
}
