//! The versions of the encoding or decoding that runs on this thread. Serde passes no context to
//! the marks, so they read it here.

use std::cell::Cell;

use crate::NEWEST;

/// One pass over a value.
#[derive(Clone, Copy)]
pub(crate) struct Pass {
    /// The version that is written or read.
    pub(crate) version: u8,
    /// The newest version that the reader supports.
    pub(crate) reader: u8,
    /// The lowest version that can represent what the pass has visited.
    needed: u8,
}

thread_local! {
    // Outside of a pass, as for JSON, all fields and variants exist.
    static CURRENT: Cell<Pass> = const {
        Cell::new(Pass { version: NEWEST, reader: NEWEST, needed: NEWEST })
    };
}

/// Restores the enclosing pass, also after a panic.
struct Restore(Pass);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

/// Runs a pass. Also returns the version that the value needs, which is at least `version`.
pub(crate) fn run<R>(version: u8, reader: u8, visit: impl FnOnce() -> R) -> (R, u8) {
    let _restore = Restore(CURRENT.replace(Pass {
        version,
        reader,
        needed: version,
    }));
    let result = visit();
    (result, current().needed)
}

pub(crate) fn current() -> Pass {
    CURRENT.get()
}

/// Records that the value cannot be represented below this version.
pub(crate) fn require(version: u8) {
    let mut pass = current();
    pass.needed = pass.needed.max(version);
    CURRENT.set(pass);
}
