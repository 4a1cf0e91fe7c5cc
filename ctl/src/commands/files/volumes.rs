//! `volumes`: list the volumes that jobs can mount.

use api_types::files::volume::{Volume, VolumeList};

use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl volumes`.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let list: VolumeList = session
        .client()?
        .request_json(&Request::get("/volumes"))
        .await?;
    let mut columns = [
        Column::left("volume", ColumnPriority::Always, |volume: &Volume, _| {
            format::sanitize(&volume.name)
        }),
        Column::left("writable", ColumnPriority::Normal, |volume: &Volume, _| {
            if volume.writable { "yes" } else { "no" }.into()
        })
        .csv("writable", |volume, _| volume.writable.to_string()),
        Column::left("mount", ColumnPriority::Always, |volume: &Volume, _| {
            format::sanitize(&volume.mount_path)
        })
        .csv_name("mount_path"),
        Column::left("path", ColumnPriority::Normal, |volume: &Volume, _| {
            volume
                .host_path
                .as_deref()
                .map_or_else(String::new, format::sanitize)
        })
        .csv_name("host_path"),
        Column::left("access", ColumnPriority::Low, |volume, _| {
            volume
                .access
                .as_ref()
                .map_or_else(String::new, format::access)
        }),
        Column::left(
            "nodes",
            if list.items.iter().any(|it| it.node_count.is_some()) {
                ColumnPriority::Normal
            } else {
                ColumnPriority::Wide
            },
            |volume, _| format::sanitize(&notation::availability::volume_nodes(volume)),
        ),
        Column::left("missing", ColumnPriority::Wide, |volume: &Volume, _| {
            format::sanitize(&volume.missing.join("; "))
        }),
    ];
    // Only administrators see the path and the access.
    if list.items.iter().all(|volume| volume.host_path.is_none()) {
        for column in columns.iter_mut().skip(3).take(2) {
            column.priority = ColumnPriority::Wide;
        }
    }
    session.output.list(&list.items, &columns)
}
