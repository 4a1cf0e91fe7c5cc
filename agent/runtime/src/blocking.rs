//! Runs blocking work outside the async threads.

use agent_core::runtime_error::RuntimeError;

/// Runs `work` on tokio's blocking pool.
///
/// # Errors
/// The error of `work`; [`RuntimeError::Unavailable`] for `call` if it panics.
pub async fn blocking<T: Send + 'static>(
    call: &'static str,
    work: impl FnOnce() -> Result<T, RuntimeError> + Send + 'static,
) -> Result<T, RuntimeError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panic| {
        let reason = panic.to_string();
        Err(RuntimeError::Unavailable { call, reason })
    })
}
