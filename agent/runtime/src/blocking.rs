//! Runs blocking work outside the async threads.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::LazyLock;
use std::task::ready;

use agent_core::runtime_error::RuntimeError;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::block_in_place;

/// The threads that may work in place at once. Each keeps a heap of up to 2 MiB.
static THREADS: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(THREADS_PER_CPU * std::thread::available_parallelism().map_or(1, usize::from))
});
const THREADS_PER_CPU: usize = 2;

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
    let mut permit = pin!(THREADS.acquire());
    poll_fn(|context| {
        let _permit = ready!(permit.as_mut().poll(context));
        permit.set(THREADS.acquire());
        block_in_place(|| IN_PLACE.sync_scope((), || steps.as_mut().poll(context)))
    })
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
