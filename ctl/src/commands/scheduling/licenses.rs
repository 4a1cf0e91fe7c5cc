//! `licenses`: list the licenses of the cluster, and how many are in use.

use api_types::scheduling::license::{License, LicenseList};

use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl licenses`.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let request = Request::get("/licenses");
    let list: LicenseList = session.client()?.request_json(&request).await?;
    let columns: [Column<License>; 4] = [
        Column::left("license", ColumnPriority::Always, |it, _| {
            format::sanitize(&it.name)
        }),
        Column::right("total", ColumnPriority::Always, |it, _| {
            it.total.to_string()
        }),
        Column::right("used", ColumnPriority::Always, |it, _| it.used.to_string()),
        Column::right("free", ColumnPriority::Normal, |it, _| {
            u64::from(it.total).saturating_sub(it.used).to_string()
        }),
    ];
    session.output.list(&list.items, &columns)
}
