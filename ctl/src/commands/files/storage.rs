//! `admin storage`: list what the cluster stores for each user.

use api_types::files::storage::{StorageList, UserStorage};

use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl admin storage`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session) -> Result<(), CliError> {
    let list: StorageList = session
        .client()?
        .request_json(&Request::get("/storage"))
        .await?;
    session.output.list(&list.items, &columns())?;
    session.output.status(&format!(
        "each user may have {} of kept results, images and checkpoints, and {} of uploads",
        format::size(list.keep_quota_bytes),
        format::size(list.upload_quota_bytes)
    ));
    Ok(())
}

fn columns() -> [Column<UserStorage>; 9] {
    use ColumnPriority::{Always, Normal};
    type Cell = Column<UserStorage>;
    [
        Cell::left("user", Always, |own, _| own.user.clone()),
        Cell::right("jobs", Always, |own, _| own.kept_jobs.to_string()),
        Cell::right("kept", Always, |own, _| format::size(own.kept_bytes))
            .csv("kept_bytes", |own, _| own.kept_bytes.to_string()),
        Cell::right("failing", Always, |own, _| own.failing_jobs.to_string()),
        Cell::right("images", Normal, |own, _| format::size(own.image_bytes))
            .csv("image_bytes", |own, _| own.image_bytes.to_string()),
        Cell::right("checkpoints", Normal, |own, _| {
            format::size(own.checkpoint_bytes)
        })
        .csv("checkpoint_bytes", |own, _| {
            own.checkpoint_bytes.to_string()
        }),
        Cell::right("uploads", Normal, |own, _| format::size(own.upload_bytes))
            .csv("upload_bytes", |own, _| own.upload_bytes.to_string()),
        Cell::right("shared", Normal, |own, _| own.shared_jobs.to_string()),
        Cell::left("disabled", Normal, |own, _| {
            format::or_empty(own.disabled.then_some("yes"))
        })
        .csv("disabled", |own, _| own.disabled.to_string()),
    ]
}
