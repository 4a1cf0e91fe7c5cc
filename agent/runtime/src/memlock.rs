//! The locked memory of jobs that use RDMA. Their memory limit still applies to it.

use std::sync::LazyLock;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};

/// Unlimited, unless not even root may raise the limit, as in a system container.
pub(crate) static LIMIT: LazyLock<u64> = LazyLock::new(|| {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK).unwrap_or_default();
    if let Err(error) = setrlimit(Resource::RLIMIT_MEMLOCK, soft, RLIM_INFINITY) {
        tracing::warn!(%error, bytes = hard, "cannot let jobs with RDMA lock more memory");
        return hard;
    }
    // Other jobs inherit it.
    let _ = setrlimit(Resource::RLIMIT_MEMLOCK, soft, hard);
    RLIM_INFINITY
});
