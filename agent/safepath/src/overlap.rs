//! Overlaps the waits of many small writes. A disk or a server commits concurrent syncs together.

use crate::ids::current_user;
use crate::threads::run_together;

/// The files that a caller collects for one call of [`overlap`]. Each may hold a descriptor.
pub const BATCH_FILES_MAX: usize = 128;
const THREADS_MAX: usize = 16;

/// Calls `work` for each item, on several threads with the credentials of the calling one. It also
/// gets the number of its thread, which is the same for equal lists. Returns the results in order.
///
/// # Panics
/// If `work` panics.
pub fn overlap<T: Sync, R: Send>(items: &[T], work: impl Fn(usize, &T) -> R + Sync) -> Vec<R> {
    let run = |number, part: &[T]| Vec::from_iter(part.iter().map(|item| work(number, item)));
    if items.len() <= 1 {
        return run(0, items);
    }
    let parts = items.chunks(items.len().div_ceil(THREADS_MAX)).enumerate();
    let run = &run;
    let works = parts
        .clone()
        .map(|(number, part)| move || run(number, part));
    let ended = run_together(current_user().as_ref(), works);
    let mut results = Vec::new();
    for ((number, part), ended) in parts.zip(ended) {
        let own = ended.and_then(Result::ok);
        results.extend(own.unwrap_or_else(|| run(number, part)));
    }
    results
}
