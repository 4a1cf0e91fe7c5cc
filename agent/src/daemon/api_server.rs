//! REST API, web UI and SSH gateway of a head, on a tokio runtime of their own, so that their load
//! cannot delay Raft heartbeats.

use std::net::{SocketAddr, TcpListener};
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use head::ApiBackend;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use transport::tls::HttpsCertificate;

use crate::config::NodeConfig;
use crate::error::AgentError;

/// Maximum number of API threads that block on disk I/O, password hashing or identity providers.
const BLOCKING_THREADS_MAX: usize = 128;

/// Tokio runtime of the API.
struct ApiRuntime {
    handle: Handle,
    /// `None` once it has been shut down.
    runtime: Option<Runtime>,
}

impl ApiRuntime {
    /// Uses half of the CPUs, so that Raft's threads are scheduled in time on a busy machine.
    fn start() -> std::io::Result<ApiRuntime> {
        let processors = available_parallelism().map_or(1, NonZero::get);
        let runtime = Builder::new_multi_thread()
            .thread_name("api")
            .worker_threads((processors / 2).max(1))
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .enable_all()
            .build()?;
        Ok(ApiRuntime {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }
}

impl Drop for ApiRuntime {
    /// Shuts down without waiting: dropping a runtime in async code must not block.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Listens, and serves until the shutdown signal.
pub(super) fn serve(
    node: &NodeConfig,
    certificate: Arc<HttpsCertificate>,
    backend: ApiBackend,
    jobs: tokio::sync::mpsc::Receiver<api::JobConnection>,
    mut stop: watch::Receiver<bool>,
) -> Result<impl Future<Output = ()> + Send + use<>, AgentError> {
    let listener = listen(node.api_listen, "node.api_listen")?;
    let ssh = node.ssh_address();
    let ssh = ssh
        .map(|addr| listen(addr, "node.ssh_listen"))
        .transpose()?;
    let tls = certificate.server_config()?;
    let runtime =
        ApiRuntime::start().map_err(AgentError::io("start the threads of the REST API"))?;
    let stopped = stop.clone();
    let shutdown = async move {
        // An error means that the sender was dropped, which also stops the server.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    Ok(async move {
        // Dropped when the server has stopped, which the sender's `closed()` waits for.
        let _stopped = stopped;
        let api = api::serve(
            listener,
            ssh,
            jobs,
            tls,
            Arc::new(backend),
            web::router,
            shutdown,
        );
        match runtime.handle.spawn(api).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "REST API server failed"),
            Err(error) => tracing::error!(%error, "REST API server panicked"),
        }
    })
}

/// Listens on the address that the configuration has under `key`.
fn listen(addr: SocketAddr, key: &str) -> Result<TcpListener, AgentError> {
    TcpListener::bind(addr).map_err(AgentError::io(format!("listen on {addr} ({key})")))
}
