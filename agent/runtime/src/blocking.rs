//! Runs blocking work outside the async threads.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;

use agent_core::runtime_error::RuntimeError;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

tokio::task_local! {
    static IN_PLACE: ();
}

/// Hands the async work of this thread to another once for all consecutive [`blocking`] calls of
/// `steps`. No timeout interrupts such a call, so it must use only this host's kernel and disk.
pub async fn in_place<T>(steps: impl Future<Output = T>) -> T {
    let mut steps = pin!(steps);
    if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return steps.await;
    }
    poll_fn(|context| block_in_place(|| IN_PLACE.sync_scope((), || steps.as_mut().poll(context))))
        .await
}

/// Runs `work` on tokio's blocking pool.
///
/// # Errors
/// The error of `work`; [`RuntimeError::Unavailable`] for `call` if it panics.
pub async fn blocking<T: Send + 'static>(
    call: &'static str,
    work: impl FnOnce() -> Result<T, RuntimeError> + Send + 'static,
) -> Result<T, RuntimeError> {
    if IN_PLACE.try_with(|()| ()).is_ok() {
        return catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
            Err(RuntimeError::Unavailable {
                call,
                reason: "it has panicked".into(),
            })
        });
    }
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panic| {
        let reason = panic.to_string();
        Err(RuntimeError::Unavailable { call, reason })
    })
}
