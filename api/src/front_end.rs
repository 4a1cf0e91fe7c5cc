//! What the HTTP front ends `v1`, `tes` and `legacy` share: authentication, extractors and error
//! responses.

pub(crate) mod auth;
pub(crate) mod error;
pub(crate) mod extract;

use axum::extract::Request;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::routing::MethodRouter;
use model::users::{Role, Scope};

use crate::app::AppState;
use crate::request_limits;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Adds authentication, a permission and the request limits to operations of `tes` and `legacy`.
/// They also accept the token as the password of HTTP Basic authentication.
///
/// The scope and the role are checked before the body is read. The service checks them again, and
/// the ownership of objects.
#[derive(Clone, Copy)]
pub(crate) struct Guard<'a> {
    pub(crate) app: &'a AppState,
    /// Required scope of the token.
    pub(crate) scope: Scope,
    /// Minimum role of the user.
    pub(crate) role: Role,
}

impl Guard<'_> {
    /// Guards an operation that responds immediately.
    pub(crate) fn short(self, operation: MethodRouter<AppState>) -> MethodRouter<AppState> {
        let limit = from_fn(request_limits::short);
        self.authorize(operation.route_layer(limit))
    }

    /// Guards an operation that waits for a node. It must not read a request body.
    pub(crate) fn long_running(self, operation: MethodRouter<AppState>) -> MethodRouter<AppState> {
        let limit = from_fn(request_limits::long_running);
        self.authorize(operation.route_layer(limit))
    }

    fn authorize(self, operation: MethodRouter<AppState>) -> MethodRouter<AppState> {
        let Guard { app, scope, role } = self;
        let authorize = move |caller: Caller, request: Request, next: Next| async move {
            caller.require(scope, role)?;
            Ok::<_, Error>(next.run(request).await)
        };
        let authenticate = from_fn_with_state(app.service.clone(), auth::bearer_or_basic);
        // The layer added last runs first: unauthenticated requests take no permit.
        operation
            .route_layer(from_fn(request_limits::count_user))
            .route_layer(from_fn(authorize))
            .route_layer(authenticate)
    }
}
