//! `share`: let other users see the results of a job, and take that back.

use api_types::files::kept::KeptQuery;
use api_types::files::share::{GuestsRequest, Share, ShareList};
use reqwest::Method;

use crate::args::files;
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::resolve;
use crate::session::Session;

/// `goctl share`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: files::Share) -> Result<(), CliError> {
    let client = session.client()?;
    let Some(job) = &args.job else {
        let request = Request::get("/shares").query(&KeptQuery { user: args.user })?;
        let list: ShareList = client.request_json(&request).await?;
        return session.output.list(&list.items, &columns());
    };
    let id = resolve::one(client, job).await?;
    let change = async |add, remove| {
        let request = Request::new(Method::POST, format!("/jobs/{id}/guests"));
        client
            .request_json::<Share>(&request.body(&GuestsRequest { add, remove })?)
            .await
    };
    let share = match (args.remove, args.users.is_empty()) {
        (false, _) => change(args.users, Vec::new()).await?,
        (true, false) => change(Vec::new(), args.users).await?,
        (true, true) => change(Vec::new(), change(Vec::new(), Vec::new()).await?.guests).await?,
    };
    session
        .output
        .print_one(&share, |_| match &share.guests[..] {
            [] => format!("job {} is not shared\n", share.job),
            guests => format!(
                "the logs and results of job {} are shared with {}\n",
                share.job,
                guests.join(", ")
            ),
        })
}

fn columns() -> [Column<Share>; 4] {
    [
        Column::right("job", ColumnPriority::Always, |share, _| {
            share.job.to_string()
        }),
        Column::left("name", ColumnPriority::Always, |share, _| {
            format::sanitize(&share.name)
        }),
        Column::left("owner", ColumnPriority::Always, |share, _| {
            share.owner.clone()
        }),
        Column::left("guests", ColumnPriority::Always, |share, _| {
            share.guests.join(", ")
        }),
    ]
}
