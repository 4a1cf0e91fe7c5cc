//! Authorization: the permissions that each operation requires. Operations that are not listed are
//! denied.
//!
//! Scope and role are checked here, before the body is read, and again by the service. Only the
//! service can check the ownership of an object; it reports objects of other users as not found.
//! Tests compare [`PERMISSIONS`] with the routes, and try every combination of scope, role and
//! ownership.

use std::collections::HashMap;
use std::sync::OnceLock;

use Ownership::{Accessible, Any, Managed, Own, OwnJobs, VisibleJobs};
use Role::{Admin, Operator, User};
use Scope::{Account, Jobs, Read};
use axum::extract::{MatchedPath, Request};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use model::users::{Role, Scope};

use crate::service::caller::Caller;
use crate::service::error::Error;

/// Required relation between the caller and the object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Ownership {
    /// None.
    Any,
    /// The caller's own jobs, and those of projects that share them. Operators: all jobs.
    VisibleJobs,
    /// The caller's own jobs, whatever the role.
    OwnJobs,
    /// The caller's own account, tokens, keys and secrets. Administrators: all accounts and tokens.
    Own,
    /// Projects, queues and volumes that the caller has access to. Operators: all of them.
    Accessible,
    /// Projects that the caller manages. Administrators: all projects.
    Managed,
}

/// An operation, and what it requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Permission {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: &'static str,
    /// Path pattern of the route, below the prefix.
    pub path: &'static str,
    /// Required scope of the token.
    pub scope: Scope,
    /// Minimum role of the user.
    pub role: Role,
    /// Required relation between the caller and the object.
    pub ownership: Ownership,
}

const fn row(
    method: &'static str,
    path: &'static str,
    scope: Scope,
    role: Role,
    ownership: Ownership,
) -> Permission {
    Permission {
        method,
        path,
        scope,
        role,
        ownership,
    }
}

/// Permissions of all operations that need a token.
pub const PERMISSIONS: &[Permission] = &[
    row("POST", "/logout", Read, User, Own),
    row("POST", "/login-codes", Account, User, Own),
    row("POST", "/login-codes:confirm", Account, User, Own),
    row("GET", "/whoami", Read, User, Own),
    row("GET", "/can-i", Read, User, Any),
    row("GET", "/jobs", Read, User, VisibleJobs),
    row("POST", "/jobs", Jobs, User, Accessible),
    row("POST", "/jobs:batch", Jobs, User, Accessible),
    row("POST", "/jobs:import", Scope::Admin, Admin, Any),
    row("POST", "/jobs:check", Jobs, User, Accessible),
    row("POST", "/jobs:cancel", Jobs, User, VisibleJobs),
    row("POST", "/jobs:update", Jobs, User, VisibleJobs),
    row("POST", "/jobs:suspend", Jobs, User, VisibleJobs),
    row("POST", "/jobs:resume", Jobs, User, VisibleJobs),
    row("POST", "/jobs:requeue", Jobs, User, VisibleJobs),
    row("GET", "/jobs/{id}", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/wait", Read, User, VisibleJobs),
    row("POST", "/previews", Scope::Admin, Operator, Any),
    row("GET", "/jobs/{id}/diagnosis", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/provenance", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/scripts", Read, User, VisibleJobs),
    row("POST", "/jobs/{id}/reruns", Jobs, User, OwnJobs),
    row("GET", "/jobs/{id}/why", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/priority", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/logs", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/session", Jobs, User, OwnJobs),
    row("GET", "/jobs/{id}/app", Jobs, User, OwnJobs),
    row("POST", "/jobs/{id}/app/tickets", Jobs, User, OwnJobs),
    row("GET", "/jobs/{id}/files", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/files/content", Read, User, VisibleJobs),
    row("PUT", "/jobs/{id}/files/content", Jobs, User, OwnJobs),
    row("DELETE", "/jobs/{id}/files/content", Jobs, User, OwnJobs),
    row("GET", "/jobs/{id}/files/archive", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/tasks", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/tasks/files", Read, User, VisibleJobs),
    row("DELETE", "/jobs/{id}/tasks/files", Jobs, User, OwnJobs),
    row("GET", "/jobs/{id}/tasks/archive", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/view", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/image", Read, User, VisibleJobs),
    row("GET", "/kept", Read, User, Own),
    row("POST", "/jobs/{id}/kept", Jobs, User, Own),
    row("DELETE", "/jobs/{id}/kept/inputs", Jobs, User, Own),
    row("DELETE", "/jobs/{id}/checkpoints", Jobs, User, Own),
    row("GET", "/jobs/{id}/losses", Read, User, VisibleJobs),
    row("GET", "/nodes/{node}/losses", Read, User, VisibleJobs),
    row("GET", "/stored-images:losses", Read, User, Own),
    row("GET", "/stored-images:archive", Read, User, Own),
    row("GET", "/storage", Scope::Admin, Admin, Any),
    row("DELETE", "/jobs/{id}/kept", Jobs, User, Own),
    row("GET", "/shares", Read, User, Own),
    row("POST", "/jobs/{id}/guests", Jobs, User, Own),
    row("POST", "/environments", Jobs, User, Own),
    row("POST", "/environments:check", Jobs, User, Own),
    row("POST", "/sheets:read", Jobs, User, Own),
    row("GET", "/stored-images", Read, User, Own),
    row("POST", "/stored-images", Jobs, User, Own),
    row("DELETE", "/stored-images", Jobs, User, Own),
    row("POST", "/stored-images:share", Jobs, User, Own),
    row("GET", "/uploads", Read, User, Own),
    row("POST", "/uploads", Jobs, User, Own),
    row("GET", "/uploads/{id}", Read, User, Own),
    row("DELETE", "/uploads/{id}", Jobs, User, Own),
    row("PUT", "/upload-parts/{digest}", Jobs, User, Own),
    row("GET", "/jobs/{id}/usage", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/usage/series", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/usage/stream", Read, User, VisibleJobs),
    row("GET", "/job-counts/{by}", Read, User, VisibleJobs),
    row("GET", "/overview", Read, User, VisibleJobs),
    row("GET", "/top", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/progress", Read, User, VisibleJobs),
    row("GET", "/jobs/{id}/summary", Read, User, VisibleJobs),
    row("POST", "/jobs/{id}/cancel", Jobs, User, VisibleJobs),
    row("POST", "/jobs/{id}/mark-lost", Scope::Admin, Operator, Any),
    row("GET", "/events", Read, User, VisibleJobs),
    row("GET", "/metrics", Read, Operator, Any),
    row("GET", "/health", Read, Operator, Any),
    row("GET", "/nodes/{node}/diagnostics", Scope::Admin, Admin, Any),
    row("GET", "/images", Read, User, Any),
    row("GET", "/nodes", Read, User, Any),
    row("GET", "/nodes/{node}", Read, User, Any),
    row("DELETE", "/nodes/{node}", Scope::Admin, Admin, Any),
    row("POST", "/nodes/{node}/drain", Scope::Admin, Operator, Any),
    row("DELETE", "/nodes/{node}/drain", Scope::Admin, Operator, Any),
    row(
        "POST",
        "/nodes/{node}/gpus/{gpu}/drain",
        Scope::Admin,
        Operator,
        Any,
    ),
    row(
        "DELETE",
        "/nodes/{node}/gpus/{gpu}/drain",
        Scope::Admin,
        Operator,
        Any,
    ),
    row("POST", "/nodes/{node}/labels", Scope::Admin, Operator, Any),
    row("GET", "/reservations", Read, User, Any),
    row("GET", "/reservations/{name}", Read, User, Any),
    row("PUT", "/reservations/{name}", Scope::Admin, Operator, Any),
    row(
        "DELETE",
        "/reservations/{name}",
        Scope::Admin,
        Operator,
        Any,
    ),
    row("GET", "/licenses", Read, User, Any),
    row("GET", "/volumes", Read, User, Accessible),
    row("GET", "/volumes/{name}", Read, User, Accessible),
    row("PUT", "/volumes/{name}", Scope::Admin, Admin, Any),
    row("POST", "/volumes/{name}/rescan", Scope::Admin, Admin, Any),
    row("DELETE", "/volumes/{name}", Scope::Admin, Admin, Any),
    row("GET", "/volumes/{name}/files", Jobs, User, Accessible),
    row("GET", "/volumes/{name}/view", Jobs, User, Accessible),
    row(
        "GET",
        "/volumes/{name}/files/content",
        Jobs,
        User,
        Accessible,
    ),
    row(
        "PUT",
        "/volumes/{name}/files/content",
        Jobs,
        User,
        Accessible,
    ),
    row("GET", "/projects", Read, User, Accessible),
    row("GET", "/projects/{name}", Read, User, Accessible),
    row("PUT", "/projects/{name}", Scope::Admin, Admin, Any),
    row("DELETE", "/projects/{name}", Scope::Admin, Admin, Any),
    row(
        "PUT",
        "/projects/{name}/members/{user}",
        Account,
        User,
        Managed,
    ),
    row(
        "DELETE",
        "/projects/{name}/members/{user}",
        Account,
        User,
        Managed,
    ),
    row("GET", "/projects/{name}/quota", Read, User, Accessible),
    row(
        "DELETE",
        "/projects/{name}/quota/usage",
        Scope::Admin,
        Admin,
        Any,
    ),
    row("GET", "/queues", Read, User, Accessible),
    row("GET", "/queues/{name}", Read, User, Accessible),
    row("PUT", "/queues/{name}", Scope::Admin, Admin, Any),
    row("DELETE", "/queues/{name}", Scope::Admin, Admin, Any),
    row("GET", "/users", Scope::Admin, Admin, Any),
    row("GET", "/users/{name}", Read, User, Own),
    row("PUT", "/users/{name}", Scope::Admin, Admin, Any),
    row("GET", "/users/{name}/belongings", Scope::Admin, Admin, Any),
    row("POST", "/users/{name}/leave", Scope::Admin, Admin, Any),
    row("POST", "/users/{name}/rebind", Scope::Admin, Admin, Any),
    row("PUT", "/users/{name}/password", Account, User, Own),
    row("PUT", "/users/{name}/default-project", Account, User, Own),
    row("GET", "/users/{name}/quota", Read, User, Own),
    row("PUT", "/users/{name}/quota", Scope::Admin, Admin, Any),
    row("DELETE", "/users/{name}/quota", Scope::Admin, Admin, Any),
    row(
        "DELETE",
        "/users/{name}/quota/usage",
        Scope::Admin,
        Admin,
        Any,
    ),
    row("GET", "/users/{name}/tokens", Read, User, Own),
    row("DELETE", "/users/{name}/tokens", Account, User, Own),
    row("GET", "/tokens", Read, User, Own),
    row("POST", "/tokens", Account, User, Own),
    row("DELETE", "/tokens/{id}", Account, User, Own),
    row("POST", "/tokens/{id}/rotate", Account, User, Own),
    row("GET", "/users/{name}/keys", Read, User, Own),
    row("DELETE", "/users/{name}/keys", Account, User, Own),
    row("GET", "/keys", Read, User, Own),
    row("POST", "/keys", Account, User, Own),
    row("DELETE", "/keys/{fingerprint}", Account, User, Own),
    row("GET", "/studies", Read, User, Own),
    row("GET", "/studies/{name}", Read, User, Own),
    row("DELETE", "/studies/{name}", Jobs, User, Own),
    row("POST", "/studies/{name}/runs", Jobs, User, Own),
    row("POST", "/studies/{name}/adoption", Jobs, User, Own),
    row("GET", "/jobs/{id}/steps", Read, User, Own),
    row("GET", "/templates", Read, User, Own),
    row("GET", "/templates/{name}", Read, User, Own),
    row("PUT", "/templates/{name}", Jobs, User, Own),
    row("DELETE", "/templates/{name}", Jobs, User, Own),
    row("GET", "/analyses", Read, User, Accessible),
    row("GET", "/analyses/{author}/{name}", Read, User, Accessible),
    row("PUT", "/analyses/{author}/{name}", Jobs, User, Own),
    row("DELETE", "/analyses/{author}/{name}", Jobs, User, Own),
    row(
        "POST",
        "/analyses/{author}/{name}/runs",
        Jobs,
        User,
        Accessible,
    ),
    row("POST", "/samples:arrange", Jobs, User, Own),
    row("GET", "/runs/{id}", Read, User, VisibleJobs),
    row("DELETE", "/runs/{id}", Jobs, User, Own),
    row("DELETE", "/runs/{id}/inputs", Jobs, User, Own),
    row("POST", "/runs/{id}/cancel", Jobs, User, Own),
    row("GET", "/runs/{id}/form", Read, User, OwnJobs),
    row("POST", "/runs/{id}/corrections", Jobs, User, OwnJobs),
    row("GET", "/results", Read, User, Own),
    row("PUT", "/jobs/{id}/title", Jobs, User, Own),
    row("GET", "/schedules", Read, User, Own),
    row("GET", "/schedules/{name}", Read, User, Own),
    row("PUT", "/schedules/{name}", Jobs, User, Own),
    row("DELETE", "/schedules/{name}", Jobs, User, Own),
    row("PUT", "/schedules/{name}/pause", Jobs, User, Own),
    row("DELETE", "/schedules/{name}/pause", Jobs, User, Own),
    row("GET", "/secrets", Read, User, Accessible),
    row("PUT", "/secrets/{name}", Account, User, Own),
    row("DELETE", "/secrets/{name}", Account, User, Own),
    row(
        "PUT",
        "/projects/{name}/secrets/{secret}",
        Account,
        User,
        Managed,
    ),
    row(
        "DELETE",
        "/projects/{name}/secrets/{secret}",
        Account,
        User,
        Managed,
    ),
    row("GET", "/join-tokens", Scope::Admin, Admin, Any),
    row("POST", "/join-tokens", Scope::Admin, Admin, Any),
    row("DELETE", "/join-tokens/{id}", Scope::Admin, Admin, Any),
    row("GET", "/raft", Scope::Admin, Operator, Any),
    row("GET", "/raft/hash", Scope::Admin, Operator, Any),
    row("PUT", "/raft/members/{node}", Scope::Admin, Admin, Any),
    row("POST", "/raft/transfer", Scope::Admin, Admin, Any),
    row("GET", "/ca", Scope::Admin, Operator, Any),
    row("PUT", "/ca", Scope::Admin, Admin, Any),
    row("POST", "/ca/rotate", Scope::Admin, Admin, Any),
    row("POST", "/ca/finish", Scope::Admin, Admin, Any),
    row("GET", "/upgrade", Scope::Admin, Operator, Any),
    row("POST", "/snapshots", Scope::Admin, Admin, Any),
    row("GET", "/policy", Read, User, Any),
    row("PUT", "/policy", Scope::Admin, Admin, Any),
    row("GET", "/policy/software", Read, User, Any),
    row("PUT", "/policy/software", Scope::Admin, Admin, Any),
    row("GET", "/policy/web", Read, User, Any),
    row("PUT", "/policy/web", Scope::Admin, Admin, Any),
    row("GET", "/policy/safety", Read, User, Any),
    row("PUT", "/policy/safety", Scope::Admin, Admin, Any),
    row("GET", "/apps", Read, User, Any),
    row("GET", "/apps/{name}", Read, User, Any),
    row("PUT", "/apps/{name}", Scope::Admin, Admin, Any),
    row("DELETE", "/apps/{name}", Scope::Admin, Admin, Any),
    row("GET", "/usage", Read, User, VisibleJobs),
    row("GET", "/fairshare", Read, User, Accessible),
    row("GET", "/audit", Scope::Admin, Admin, Any),
    row("GET", "/identity-providers", Scope::Admin, Admin, Any),
    row(
        "PUT",
        "/identity-providers/{name}",
        Scope::Admin,
        Admin,
        Any,
    ),
    row(
        "DELETE",
        "/identity-providers/{name}",
        Scope::Admin,
        Admin,
        Any,
    ),
    row(
        "POST",
        "/identity-providers/{name}/test",
        Scope::Admin,
        Admin,
        Any,
    ),
];

/// Finds the permission of an operation. `path` is the pattern of its route, with or without the
/// prefix.
pub(crate) fn find_permission(method: &str, path: &str) -> Option<&'static Permission> {
    static BY_ROUTE: OnceLock<HashMap<(&str, &str), &Permission>> = OnceLock::new();
    let rows = BY_ROUTE.get_or_init(|| {
        let rows = PERMISSIONS
            .iter()
            .map(|permission| ((permission.method, permission.path), permission));
        rows.collect()
    });
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    // HEAD requires the same permission as GET.
    let method = if method == "HEAD" { "GET" } else { method };
    rows.get(&(method, path)).copied()
}

/// The methods that a path supports, for the `Allow` header.
fn methods(path: &str) -> String {
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    let rows = PERMISSIONS
        .iter()
        .filter(|permission| permission.path == path);
    let methods = rows.map(|permission| match permission.method {
        "GET" => "GET,HEAD",
        method => method,
    });
    methods.collect::<Vec<_>>().join(",")
}

/// Finds the permission of a request by its actual path.
pub(crate) fn match_path(method: &str, path: &str) -> Option<&'static Permission> {
    let path = path.strip_prefix(api_types::PREFIX).unwrap_or(path);
    let path = path.split('?').next().unwrap_or_default();
    let exact = find_permission(method, path);
    let matches = |permission: &&Permission| {
        permission.method == method && is_instance(permission.path, path)
    };
    exact.or_else(|| PERMISSIONS.iter().find(matches))
}

fn is_instance(pattern: &str, path: &str) -> bool {
    let matches = |(pattern, segment): (&str, &str)| {
        pattern == segment || (pattern.starts_with('{') && !segment.is_empty())
    };
    pattern.split('/').count() == path.split('/').count()
        && pattern.split('/').zip(path.split('/')).all(matches)
}

impl Permission {
    /// Checks the scope and the role of the caller.
    pub(crate) fn check(&self, caller: &Caller) -> Result<(), Error> {
        caller.require(self.scope, self.role)
    }
}

/// Middleware that runs after authentication and checks the permission for the route.
pub(crate) async fn authorize(request: Request, next: Next) -> Result<Response, Error> {
    let path = request.extensions().get::<MatchedPath>();
    let permission =
        path.and_then(|path| find_permission(request.method().as_str(), path.as_str()));
    let caller = request.extensions().get::<Caller>();
    match (permission, caller) {
        (Some(permission), Some(caller)) => permission.check(caller)?,
        // A test ensures that every route has a permission, so the method is not supported.
        (None, _) => {
            let allow = [(header::ALLOW, methods(path.map_or("", MatchedPath::as_str)))];
            return Ok((StatusCode::METHOD_NOT_ALLOWED, allow).into_response());
        }
        (_, None) => return Err(Error::unauthenticated("the bearer token is missing")),
    }
    Ok(next.run(request).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_matches_its_pattern() {
        let found = |method, path| match_path(method, path).map(|permission| permission.path);
        assert_eq!(found("GET", "/jobs"), Some("/jobs"));
        assert_eq!(found("GET", "/jobs/12"), Some("/jobs/{id}"));
        assert_eq!(found("GET", "/api/v1/jobs/12?x=1"), Some("/jobs/{id}"));
        assert_eq!(found("POST", "/jobs/12"), None);
        assert_eq!(found("GET", "/jobs/"), None);
        let members = "/projects/{name}/members/{user}";
        assert_eq!(found("PUT", "/projects/lab/members/ada"), Some(members));
    }

    #[test]
    fn operations_are_unique() {
        for (at, permission) in PERMISSIONS.iter().enumerate() {
            let same = |other: &&Permission| {
                (other.method, other.path) == (permission.method, permission.path)
            };
            assert_eq!(PERMISSIONS[..at].iter().find(same), None);
        }
    }
}
