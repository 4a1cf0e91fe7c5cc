//! `admin`: commands for administrators, one file per noun.

pub mod audit;
pub mod identity_provider;
pub mod join_token;
pub mod node;
pub mod notifications;
pub mod policy;
pub mod project;
pub mod quota;
pub mod raft;
pub mod reservation;
mod scheduler;
pub mod user;
pub mod volume;

use api_types::job::{Job, JobRef};
use reqwest::Method;

use super::outcome;
use crate::args::admin::{Admin, Job as JobArgs};
use crate::client::Request;
use crate::error::CliError;
use crate::session::Session;

/// `goctl admin …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Admin) -> Result<(), CliError> {
    match args {
        Admin::Raft(args) => raft::run(session, args).await,
        Admin::Head(args) => node::head(session, args).await,
        Admin::Node(args) => node::node(session, args).await,
        Admin::Reservation(args) => reservation::run(session, args).await,
        Admin::JoinToken(args) => join_token::run(session, args).await,
        Admin::User(args) => user::run(session, args).await,
        Admin::Volume(args) => volume::run(session, args).await,
        Admin::Job(JobArgs::MarkLost { job, yes }) => mark_lost(session, job, yes).await,
        Admin::Project(args) => project::run(session, args).await,
        Admin::Queue(args) => project::run_queue(session, args).await,
        Admin::Quota(args) => quota::run(session, args).await,
        Admin::Policy(args) => policy::run(session, args.action).await,
        Admin::Notifications(args) => notifications::run(session, args).await,
        Admin::Audit(args) => audit::audit(session, args).await,
        Admin::IdentityProvider(args) => identity_provider::run(session, args).await,
    }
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
