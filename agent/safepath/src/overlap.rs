//! Overlaps the waits of many small writes. A disk or a server commits concurrent syncs together.

use std::panic::resume_unwind;
use std::thread;

use crate::ids::{current_user, set_current_user};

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
    let user = current_user();
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (number, part) in items.chunks(items.len().div_ceil(THREADS_MAX)).enumerate() {
            let user = &user;
            let run = &run;
            let started = thread::Builder::new().spawn_scoped(scope, move || {
                if let Some(user) = user {
                    set_current_user(user);
                }
                run(number, part)
            });
            threads.push((number, part, started));
        }
        let mut results = Vec::new();
        for (number, part, started) in threads {
            results.extend(match started {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                Err(_) => run(number, part),
            });
        }
        results
    })
}
