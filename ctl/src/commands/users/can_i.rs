//! `can-i`: check a permission.

use api_types::history::audit::{CanIQuery, CanIResponse};
use api_types::problem::code;

use crate::args::account::CanI as CanIArgs;
use crate::client::Request;
use crate::error::{CliError, ErrorKind};
use crate::output::format;
use crate::parse::verb;
use crate::session::Session;

/// Exit code if the operation is not allowed.
const EXIT_NOT_ALLOWED: u8 = 1;

/// `goctl can-i`; returns the exit code.
///
/// # Errors
/// Returns an error if the verb or operation does not exist.
pub async fn can_i(session: &Session, args: &CanIArgs) -> Result<u8, CliError> {
    let (method, path) = verb::request(&args.what, args.path.as_deref()).map_err(|invalid| {
        CliError::usage(invalid)
            .field("VERB|METHOD")
            .hint("goctl help can-i")
    })?;
    let request = Request::get("/can-i").query(&CanIQuery { method, path })?;
    let response = session.client()?.request_json(&request).await;
    let result: CanIResponse = response.map_err(|mut error: CliError| {
        // An unknown operation is a usage error, not a "no".
        if error.has_code(code::INVALID) {
            error.kind = ErrorKind::Usage;
        }
        error
    })?;
    session.output.print_one(&result, |_| {
        let word = if result.allowed { "yes" } else { "no" };
        match &result.reason {
            Some(reason) => format!("{word}: {}\n", format::sanitize(reason)),
            None => format!("{word}\n"),
        }
    })?;
    Ok(if result.allowed { 0 } else { EXIT_NOT_ALLOWED })
}
