//! `images`: list the container images that nodes have.

use api_types::nodes::image::{NodeImage, NodeImageList};

use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl images`.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let request = Request::get("/images").long_poll();
    let list: NodeImageList = session.client()?.request_json(&request).await?;
    session.output.list(&list.items, &columns())?;
    if list.nodes == 0 {
        session.output.status("no node has a Docker engine");
    } else if list.responding_nodes < list.nodes {
        session.output.status(&format!(
            "this list covers {} of {} nodes",
            list.responding_nodes, list.nodes
        ));
    }
    Ok(())
}

fn columns() -> [Column<NodeImage>; 4] {
    [
        Column::left("image", ColumnPriority::Always, |image, _| {
            format::sanitize(&image.name)
        }),
        Column::right("size", ColumnPriority::Normal, |image: &NodeImage, _| {
            format::or_empty(image.size_bytes.map(format::size))
        })
        .csv("size_bytes", |image, _| format::or_empty(image.size_bytes)),
        Column::right("nodes", ColumnPriority::Always, |image, _| {
            image.nodes.to_string()
        }),
        Column::left("default", ColumnPriority::Always, |image: &NodeImage, _| {
            format::or_empty(image.default.then_some("yes"))
        })
        .csv("default", |image, _| image.default.to_string()),
    ]
}
