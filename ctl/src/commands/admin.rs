//! `admin`: commands for administrators, one file per noun.

mod announce;
pub mod audit;
pub mod ca;
mod debug;
mod health;
pub mod identity_provider;
mod import;
pub mod join_token;
pub mod node;
pub mod notifications;
pub mod policy;
pub mod project;
pub mod quota;
pub mod raft;
pub mod reservation;
mod scheduler;
pub mod snapshot;
pub mod upgrade;
pub mod user;
pub mod volume;

use api_types::job::{Job, JobRef};
use reqwest::Method;

use super::outcome;
use crate::args::admin::ca::Upgrade;
use crate::args::admin::{Admin, Job as JobArgs};
use crate::client::Request;
use crate::error::CliError;
use crate::output::Format;
use crate::output::table::{Column, Layout};
use crate::session::Session;

/// `goctl admin …`. Returns the exit code.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Admin) -> Result<u8, CliError> {
    let result = match args {
        Admin::Health => return health::run(session).await,
        Admin::Debug(args) => Box::pin(debug::run(session, args)).await,
        Admin::Import(args) => return Box::pin(import::run(session, args)).await,
        Admin::Raft(args) => raft::run(session, args).await,
        Admin::Head(args) => node::head(session, args).await,
        Admin::Snapshot(args) => snapshot::run(session, args).await,
        Admin::Node(args) => node::node(session, args).await,
        Admin::Reservation(args) => reservation::run(session, args).await,
        Admin::JoinToken(args) => join_token::run(session, args).await,
        Admin::Ca(args) => ca::run(session, args).await,
        Admin::Upgrade(Upgrade::Status) => upgrade::status(session).await,
        Admin::User(args) => user::run(session, args).await,
        Admin::Volume(args) => volume::run(session, args).await,
        Admin::Job(JobArgs::MarkLost { job, yes }) => mark_lost(session, job, yes).await,
        Admin::Project(args) => project::run(session, args).await,
        Admin::Queue(args) => project::run_queue(session, args).await,
        Admin::Quota(args) => quota::run(session, args).await,
        Admin::Policy(args) => policy::run(session, args.action).await,
        Admin::Notifications(args) => notifications::run(session, args).await,
        Admin::Announce(args) => announce::announce(session, args).await,
        Admin::Audit(args) => audit::audit(session, args).await,
        Admin::IdentityProvider(args) => identity_provider::run(session, args).await,
    };
    result.map(|()| 0)
}

/// Prints a status: for people as a summary and a table, as CSV only the rows of the table.
fn print_with_table<T>(
    session: &Session,
    status: &impl serde::Serialize,
    summary: &str,
    rows: &[T],
    columns: &[Column<T>],
) -> Result<(), CliError> {
    let output = &session.output;
    if output.format == Format::Csv || output.format == Format::Name {
        return output.rows(rows, columns, !output.no_headers);
    }
    let layout = Layout {
        names: &output.columns,
        wide: output.format == Format::Wide,
        header: !output.no_headers,
        width: output.width,
        view: output.view,
    };
    let table = layout.table(rows, columns)?;
    output.print_one(status, |_| format!("{summary}\n{table}"))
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
