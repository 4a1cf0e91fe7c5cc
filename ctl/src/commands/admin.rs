//! `admin`: commands for administrators, one file per noun.

use api_types::jobs::{Job, JobRef};
use reqwest::Method;

use super::jobs::outcome;
use crate::args::admin::{Admin, Job as JobArgs, Upgrade};
use crate::client::Request;
use crate::error::CliError;
use crate::session::Session;

/// `goctl admin …`. Returns the exit code.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Admin) -> Result<u8, CliError> {
    let result = match args {
        Admin::Health => return super::cluster::health::run(session).await,
        Admin::Storage => super::files::storage::run(session).await,
        Admin::Debug(args) => Box::pin(super::cluster::debug::run(session, args)).await,
        Admin::Import(args) => return Box::pin(super::history::import::run(session, args)).await,
        Admin::Raft(args) => super::cluster::raft::run(session, args).await,
        Admin::Head(args) => super::nodes::admin::head(session, args).await,
        Admin::Snapshot(args) => super::cluster::snapshot::run(session, args).await,
        Admin::Node(args) => super::nodes::admin::node(session, args).await,
        Admin::Reservation(args) => super::scheduling::reservation_admin::run(session, args).await,
        Admin::JoinToken(args) => super::nodes::join_token::run(session, args).await,
        Admin::Ca(args) => super::cluster::ca::run(session, args).await,
        Admin::Upgrade(Upgrade::Status) => super::cluster::upgrade::status(session).await,
        Admin::User(args) => super::users::admin::run(session, args).await,
        Admin::Volume(args) => super::files::volume_admin::run(session, args).await,
        Admin::Job(JobArgs::MarkLost { job, yes }) => mark_lost(session, job, yes).await,
        Admin::Project(args) => super::projects::admin::run(session, args).await,
        Admin::Queue(args) => super::projects::admin::run_queue(session, args).await,
        Admin::Quota(args) => super::projects::quota_admin::run(session, args).await,
        Admin::Policy(args) => super::cluster::policy::run(session, args.action).await,
        Admin::Notifications(args) => super::notifications::run(session, args).await,
        Admin::App(args) => Box::pin(super::apps::admin::run(session, args)).await,
        Admin::Announce(args) => super::cluster::announce::announce(session, args).await,
        Admin::Audit(args) => super::history::audit::audit(session, args).await,
        Admin::IdentityProvider(args) => super::users::identity_provider::run(session, args).await,
    };
    result.map(|()| 0)
}

async fn mark_lost(session: &Session, id: JobRef, yes: bool) -> Result<(), CliError> {
    let prompt = format!("Mark job {id} as lost? Only do this if it no longer runs on its node.");
    session.confirm(&prompt, yes)?;
    let request = Request::new(Method::POST, format!("/jobs/{id}/mark-lost"));
    let job: Job = session.client()?.request_json(&request).await?;
    session
        .output
        .print_one(&job, |_| format!("{}\n", outcome::describe(&job)))
}
