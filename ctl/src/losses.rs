//! Tells the user what a removal takes with it.

use api_types::files::storage::LossList;

use crate::client::Request;
use crate::error::{CliError, ErrorKind};
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Asks the cluster. A failure must not prevent a removal that earlier releases have allowed.
pub async fn read(session: &Session, request: Request) -> Result<LossList, CliError> {
    let error = match session.client()?.request_json(&request.long_poll()).await {
        Ok(list) => return Ok(list),
        Err(error) => error,
    };
    // Earlier releases lack these routes, and the removal itself reports a wrong name or right.
    let is_refusal = error
        .problem
        .as_ref()
        .is_some_and(|problem| matches!(problem.status, 400..=428));
    if !is_refusal && error.kind != ErrorKind::NotFound {
        print_stderr(&format!(
            "warning: cannot tell which jobs this affects: {}",
            error.message
        ));
    }
    Ok(LossList::default())
}

/// Prints a warning for each loss. Returns false if there is none.
pub fn warn(losses: &LossList) -> bool {
    let lines = losses.lines();
    for line in &lines {
        print_stderr(&format!("warning: {}", format::sanitize(line)));
    }
    !lines.is_empty()
}

/// Warns of the needed results that a node has.
pub async fn warn_of_node(session: &Session, node: &str) -> Result<(), CliError> {
    let request = Request::get(format!(
        "/nodes/{}/losses",
        crate::client::percent_encode(node)
    ));
    warn(&read(session, request).await?);
    Ok(())
}

/// Asks a question at a terminal. A script goes on.
pub fn confirm(session: &Session, question: &str, yes: bool) -> Result<(), CliError> {
    session.confirm(question, yes || !session.can_prompt())
}
