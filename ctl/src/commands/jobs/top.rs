//! `top`: the tasks on nodes with their current usage, and the load of nodes and queues.

mod screen;
mod tables;

pub(in crate::commands) use self::tables::totals;

use api_types::jobs::top::{Top, TopQuery};

use crate::args::usage::{Top as TopArgs, TopTable};
use crate::client::{Client, Request};
use crate::error::CliError;
use crate::output::table::Layout;
use crate::output::{Format, Output};
use crate::session::Session;

/// `goctl top`.
///
/// # Errors
/// Returns the error of the server. On the full screen, errors after the first response are shown
/// instead.
pub async fn top(session: &Session, args: TopArgs) -> Result<(), CliError> {
    let (client, output) = (session.client()?, &session.output);
    let query = TopQuery {
        all_users: args.all_users.then_some(true),
        queue: args.queue,
        node: args.node,
        sort: args.sort,
        limit: args.limit,
    };
    let top = read(client, &query).await?;
    let is_text = matches!(output.format, Format::Table | Format::Wide);
    if is_text && !args.once && screen::is_available(session) {
        return screen::run(session, query, top, args.table.unwrap_or_default()).await;
    }
    match args.table {
        None if output.is_document() => return output.print_document(&top),
        None if is_text && output.columns.is_empty() => return print_all(output, &top),
        None | Some(TopTable::Jobs) => output.list(&top.tasks, &tables::tasks(&top))?,
        Some(TopTable::Nodes) => output.list(&top.nodes, &tables::nodes(&top))?,
        Some(TopTable::Queues) => output.list(&top.queues, &tables::queues(&top))?,
    }
    if top.partial {
        output.status(tables::PARTIAL);
    }
    Ok(())
}

async fn read(client: &Client, query: &TopQuery) -> Result<Top, CliError> {
    let request = Request::get("/top").query(query)?;
    client.request_json(&request).await
}

fn layout(output: &Output) -> Layout<'_> {
    Layout {
        names: &[],
        wide: output.format == Format::Wide,
        header: !output.no_headers,
        width: output.width,
        view: output.view,
    }
}

fn print_all(output: &Output, top: &Top) -> Result<(), CliError> {
    let mut text = tables::summary(top).join("\n") + "\n";
    for (table, _) in tables::ALL {
        text += &format!("\n{}", tables::text(table, top, &layout(output))?);
    }
    output.stdout(&text)
}
