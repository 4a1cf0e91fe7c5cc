//! Runs blocking work outside the async threads.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::LazyLock;

use agent_core::runtime_error::RuntimeError;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::task::JoinSet;

const THREADS_PER_CPU: usize = 2;

/// The threads that may block. Their number is fixed, because each keeps a heap of up to 2 MiB.
static THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(THREADS_PER_CPU * cpus)
        .thread_name("short-tasks")
        .build()
        .ok()
});

tokio::task_local! {
    static MAY_BLOCK: ();
    static IN_PLACE: ();
}

/// Runs a task on threads where [`in_place`] has an effect. Its timers, sockets and further tasks
/// belong to the runtime of the caller.
pub async fn on_blocking_threads(mut task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    let main = Handle::current();
    let Some(threads) = THREADS
        .as_ref()
        .filter(|_| main.runtime_flavor() == RuntimeFlavor::MultiThread)
    else {
        return task.await;
    };
    let polled = poll_fn(move |context| {
        let _main = main.enter();
        task.as_mut().poll(context)
    });
    let mut running = JoinSet::new();
    running.spawn_on(MAY_BLOCK.scope((), polled), threads.handle());
    running.join_next().await;
}

/// Makes the [`blocking`] calls of `steps` without a hand-over between threads. No timeout
/// interrupts such a call, so it must use only this host's kernel and disk.
pub async fn in_place<T>(steps: impl Future<Output = T>) -> T {
    match MAY_BLOCK.try_with(|()| ()) {
        Ok(()) => IN_PLACE.scope((), steps).await,
        Err(_) => steps.await,
    }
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
