//! Tells the user what a removal takes with it.

use api_types::files::storage::{LossList, NodeLossQuery};

use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Asks the cluster. The removal itself refuses a loss, and reports a wrong name or permission.
pub async fn read(session: &Session, request: Request) -> Result<LossList, CliError> {
    let list = session.client()?.request_json(&request.long_poll()).await;
    Ok(list.unwrap_or_default())
}

/// Prints a line for each loss. Returns false if there is none.
pub fn print(losses: &LossList) -> bool {
    let lines = losses.lines();
    for line in &lines {
        print_stderr(&format::sanitize(line));
    }
    !lines.is_empty()
}

/// Prints the results that only a node has: the needed ones, or also all that have not expired.
pub async fn print_of_node(
    session: &Session,
    node: &str,
    include_unexpired: bool,
) -> Result<(), CliError> {
    let query = NodeLossQuery {
        include_unexpired: include_unexpired.then_some(true),
    };
    let request = Request::get(format!("/nodes/{}/losses", percent_encode(node)));
    print(&read(session, request.query(&query)?).await?);
    Ok(())
}

/// Asks a question at a terminal. A script goes on.
pub fn confirm(session: &Session, question: &str, yes: bool) -> Result<(), CliError> {
    session.confirm(question, yes || !session.can_prompt())
}
