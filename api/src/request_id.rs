//! The ID by which a request is followed through the logs.

/// The log target of the lines by which a job or a request is followed from node to node.
pub(crate) const ACTIVITY: &str = "activity";

tokio::task_local! {
    pub(crate) static CURRENT: Option<String>;
}

/// The ID of the HTTP request that the current task handles, if there is one.
pub fn request_id() -> Option<String> {
    CURRENT.try_with(Clone::clone).ok().flatten()
}

/// Gives the ID of the current request to work that continues in another task.
pub(crate) fn with_current_id<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(request_id(), work)
}

/// The ID of a request, as in the log.
#[derive(Clone, Debug)]
pub(crate) struct RequestId(pub(crate) String);
