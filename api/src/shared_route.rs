//! Keeps the cost of a request linear in the number of its layers.
//!
//! A middleware of axum clones the route below it for each request. That route contains all further
//! layers, each of which clones the rest again.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use axum::routing::future::RouteFuture;
use tower::{Layer, Service};

/// A route whose clones share the layers below it.
#[derive(Clone)]
pub(crate) struct SharedRoute(Arc<Route>);

/// Makes a [`SharedRoute`].
#[derive(Clone)]
pub(crate) struct ShareRoute;

/// Puts layers on top of a [`SharedRoute`]. Of a tuple, the first runs first.
pub(crate) fn shared<L>(layers: L) -> (L, ShareRoute) {
    (layers, ShareRoute)
}

impl Layer<Route> for ShareRoute {
    type Service = SharedRoute;

    fn layer(&self, route: Route) -> SharedRoute {
        SharedRoute(Arc::new(route))
    }
}

impl Service<Request> for SharedRoute {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // A route is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        Route::clone(&self.0).call(request)
    }
}
