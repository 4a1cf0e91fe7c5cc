//! `images`: list the container images that jobs can use, and manage the stored ones.

use std::collections::BTreeMap;

use api_types::files::kept::KeptQuery;
use api_types::files::stored_image::{
    ShareImageRequest, StoredImage, StoredImageList, StoredImageQuery,
};
use api_types::nodes::image::{NodeImage, NodeImageList};
use reqwest::Method;

use crate::args::images::ImageAction;
use crate::client::Request;
use crate::error::CliError;
use crate::losses;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl images`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, action: Option<ImageAction>) -> Result<(), CliError> {
    let client = session.client()?;
    match action {
        None => list(session).await?,
        Some(ImageAction::Stored { user }) => list_stored(session, user).await?,
        Some(ImageAction::Push {
            source,
            name,
            select,
            build_folder,
        }) => {
            let source = crate::upload::image::ImageSource {
                text: source,
                selected: select,
                build_folder,
            };
            let pushed = Box::pin(crate::upload::image::push(session, source, |own, _| {
                name.unwrap_or(own)
            }))
            .await?;
            session
                .output
                .print_one(&pushed, |_| format!("{}\n", pushed.name))?;
        }
        Some(ImageAction::Share {
            name,
            project,
            remove,
        }) => {
            let done = format!(
                "{name} is {} with project {project}",
                if remove { "no longer shared" } else { "shared" }
            );
            let request = Request::new(Method::POST, "/stored-images:share");
            client
                .execute(&request.body(&ShareImageRequest {
                    name,
                    project,
                    remove,
                })?)
                .await?;
            session.output.status(&done);
        }
        Some(ImageAction::Save { name, file, force }) => {
            let request =
                Request::get("/stored-images:archive").query(&StoredImageQuery { name })?;
            Box::pin(crate::commands::files::save(
                session,
                &request,
                file,
                "image.tar",
                force,
            ))
            .await?;
        }
        Some(ImageAction::Rm { names, force, yes }) => {
            for name in names {
                let query = StoredImageQuery { name };
                let request = Request::get("/stored-images:losses").query(&query)?;
                if force && losses::print(&losses::read(session, request).await?) {
                    losses::confirm(
                        session,
                        &format!("Remove {}?", format::sanitize(&query.name)),
                        yes,
                    )?;
                }
                let mut options = BTreeMap::from([("name", query.name.as_str())]);
                options.extend(force.then_some(("force", "true")));
                let request = Request::new(Method::DELETE, "/stored-images").query(&options)?;
                client.execute(&request.slow()).await?;
                session.output.status(&format!("{} removed", query.name));
            }
        }
    }
    Ok(())
}

async fn list_stored(session: &Session, user: Option<String>) -> Result<(), CliError> {
    let request = Request::get("/stored-images").query(&KeptQuery { user })?;
    let list: StoredImageList = session.client()?.request_json(&request).await?;
    let columns: [Column<StoredImage>; 5] = [
        Column::left("image", ColumnPriority::Always, |image, _| {
            image.name.clone()
        }),
        Column::left("state", ColumnPriority::Always, |image, _| {
            image.state.clone()
        }),
        Column::right("size", ColumnPriority::Normal, |image: &StoredImage, _| {
            format::size(image.size_bytes)
        })
        .csv("size_bytes", |image, _| image.size_bytes.to_string()),
        Column::left(
            "digest",
            ColumnPriority::Normal,
            |image: &StoredImage, _| format!("{:.19}", image.digest),
        )
        .csv("digest", |image, _| image.digest.clone()),
        Column::left("projects", ColumnPriority::Normal, |image, _| {
            image.projects.join(", ")
        }),
    ];
    session.output.list(&list.items, &columns)?;
    session.output.status(&format!(
        "{} of {} used, with kept results",
        format::size(list.usage_bytes),
        format::size(list.quota_bytes)
    ));
    Ok(())
}

async fn list(session: &Session) -> Result<(), CliError> {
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
        Column::right("nodes", ColumnPriority::Always, |image: &NodeImage, _| {
            if image.stored {
                "stored".into()
            } else {
                image.nodes.to_string()
            }
        })
        .csv("nodes", |image, _| image.nodes.to_string()),
        Column::left("default", ColumnPriority::Always, |image: &NodeImage, _| {
            format::or_empty(image.default.then_some("yes"))
        })
        .csv("default", |image, _| image.default.to_string()),
    ]
}
