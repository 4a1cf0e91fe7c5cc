//! Serves the REST API to jobs, on connections that their nodes have passed on (ADR 48).

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use futures_util::FutureExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::id::AttemptRef;
use model::{Credential, JobId, NodeId};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::files::consumers::result_archive::ResultRequest;
use crate::limits::{HEADER_BUFFER_BYTES, REQUEST_HEADER_TIMEOUT};
use crate::peer::JobPeer;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::Error;

/// A connection of a job. Its sender limits their number.
pub enum JobConnection {
    /// To the REST API.
    Api(DuplexStream, JobPeer),
    /// For the results that it takes.
    Results(ResultRequest),
    /// From the scheduler, for the node with the sample of each task.
    SampleNodes(JobId, oneshot::Sender<BTreeMap<u32, NodeId>>),
    /// From a full node, for the first of these jobs whose directories it may remove.
    Evictable(Vec<JobId>, oneshot::Sender<Option<JobId>>),
}

/// Serves until it is dropped. With HTTP/1 only, a connection has one request at a time.
pub(crate) async fn serve(
    mut connections: mpsc::Receiver<JobConnection>,
    routes: Router,
    service: &Service,
) {
    let mut open = JoinSet::new();
    while let Some(connection) = connections.recv().await {
        while open.try_join_next().is_some() {}
        let (stream, peer) = match connection {
            JobConnection::Api(stream, peer) => (stream, peer),
            JobConnection::SampleNodes(job, response) => {
                open.spawn(
                    crate::files::consumers::own_sample::send_nodes(service.clone(), job, response)
                        .map(Ok),
                );
                continue;
            }
            JobConnection::Evictable(jobs, response) => {
                let results = service.results.clone();
                open.spawn(async move {
                    let _ = response.send(results.first_evictable(&jobs).await);
                    Ok(())
                });
                continue;
            }
            JobConnection::Results(request) => {
                open.spawn(request.serve(service.clone()).map(Ok));
                continue;
            }
        };
        let routes = routes.clone();
        let service = service_fn(move |mut request: Request<_>| {
            request.extensions_mut().insert(ConnectInfo(peer.address));
            request.extensions_mut().insert(peer);
            routes.clone().oneshot(request)
        });
        open.spawn(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(REQUEST_HEADER_TIMEOUT)
                .max_buf_size(HEADER_BUFFER_BYTES)
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades(),
        );
    }
    std::future::pending().await
}

impl Service {
    /// The owner of an attempt, with the scopes of its job.
    pub(crate) async fn job_caller(
        &self,
        attempt: AttemptRef,
        request: RequestInfo,
    ) -> Result<Caller, Error> {
        let state = self.state();
        let job = state
            .calling_job(attempt)
            .ok_or_else(|| Error::unauthenticated("the job may no longer call the cluster"))?;
        let user = state
            .user(&job.owner.0)
            .filter(|user| !user.disabled)
            .ok_or_else(|| Error::unauthenticated("the account is disabled"))?;
        Ok(Caller {
            credential: Credential::Attempt(attempt),
            scopes: job.spec.scopes(),
            ..Caller::with_password(
                self.clone(),
                self.sync_user(&state, user.clone()).await?,
                request,
            )
        })
    }
}
