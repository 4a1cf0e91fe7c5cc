//! CPU-bound work, which must not block the async threads.

use super::error::Error;

/// Runs a function, on a blocking thread if it is expensive.
pub(crate) async fn run_if<T: Send + 'static>(
    is_expensive: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    if !is_expensive {
        return Ok(work());
    }
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Error::internal(error.to_string()))
}

/// Frees a value with many parts on a blocking thread, so that no response waits for that.
pub(crate) fn discard<T: Send + 'static>(value: T) {
    drop(tokio::task::spawn_blocking(move || drop(value)));
}
