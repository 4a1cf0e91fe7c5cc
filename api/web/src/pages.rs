//! The pages. Each module has the routes and handlers of one part of the navigation.

mod account;
mod analyses;
mod announcement;
mod apps;
mod audit;
mod disks;
mod download;
mod fair_share;
mod handbook;
mod heads;
mod identity_providers;
mod job;
mod jobs;
mod join_tokens;
mod keys;
mod login;
mod losses;
mod nodes;
mod overview;
mod policy;
mod preview;
mod projects;
mod queues;
mod results;
mod schedules;
mod secrets;
mod sign_on;
mod storage;
mod submit;
mod tokens;
mod usage;
mod users;
mod volumes;

use axum::Router;

/// Routes that need a session.
pub(crate) fn private_routes() -> Router {
    overview::routes()
        .merge(analyses::routes())
        .merge(results::routes())
        .merge(jobs::routes())
        .merge(job::routes())
        .merge(submit::routes())
        .merge(schedules::routes())
        .merge(apps::routes())
        .merge(storage::routes())
        .merge(volumes::routes())
        .merge(sign_on::private_routes())
        .merge(nodes::routes())
        .merge(queues::routes())
        .merge(projects::routes())
        .merge(fair_share::routes())
        .merge(usage::routes())
        .merge(heads::routes())
        .merge(policy::routes())
        .merge(account::routes())
        .merge(tokens::routes())
        .merge(keys::routes())
        .merge(secrets::routes())
        .merge(users::routes())
        .merge(disks::routes())
        .merge(join_tokens::routes())
        .merge(identity_providers::routes())
        .merge(announcement::routes())
        .merge(audit::routes())
        .merge(download::private_routes())
}

/// Routes that need no session.
pub(crate) fn public_routes() -> Router {
    login::routes()
        .merge(sign_on::public_routes())
        .merge(handbook::routes())
        .merge(download::public_routes())
}
