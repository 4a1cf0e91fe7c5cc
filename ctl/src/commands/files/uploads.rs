//! `uploads`: list, show and remove the uploads and environments that the cluster keeps.

use api_types::files::upload::{DIGEST_PREFIX, Upload, UploadKind, UploadList};
use reqwest::Method;

use crate::args::files::UploadAction;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, fields, format};
use crate::session::Session;

const LOST: &str = "a lost upload is on no head: submit the same files again to repair it";

/// `goctl uploads …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, action: Option<UploadAction>) -> Result<(), CliError> {
    let client = session.client()?;
    let path = |id: &str| format!("/uploads/{}", percent_encode(id));
    match action.unwrap_or(UploadAction::List) {
        UploadAction::List => {
            let list: UploadList = client.request_json(&Request::get("/uploads")).await?;
            session.output.list(&list.items, &columns())?;
            if list.items.iter().any(|upload| upload.lost_at.is_some()) {
                session.output.status(LOST);
            }
            session.output.status(&format!(
                "{} of {} used",
                format::size(list.usage_bytes),
                format::size(list.quota_bytes)
            ));
            Ok(())
        }
        UploadAction::Show { upload } => {
            let upload: Upload = client.request_json(&Request::get(path(&upload))).await?;
            session
                .output
                .print_one(&upload, |view| describe(&upload, view))
        }
        UploadAction::Remove { uploads } => {
            for id in uploads {
                client
                    .execute(&Request::new(Method::DELETE, path(&id)))
                    .await?;
                session
                    .output
                    .stdout(&format!("upload {} removed\n", short_id(&id)))?;
            }
            Ok(())
        }
    }
}

/// The digits by which commands name an upload.
pub fn short_id(id: &str) -> String {
    format::sanitize(&format!("{:.12}", id.trim_start_matches(DIGEST_PREFIX)))
}

fn describe(upload: &Upload, view: &View) -> String {
    let packages = Vec::from_iter(upload.packages.iter().map(|line| format::sanitize(line)));
    fields::format_fields(&[
        ("upload", Some(upload.id.clone())),
        ("name", Some(format::sanitize(&upload.name))),
        ("kind", Some(kind(upload, view))),
        ("remedy", upload.lost_at.as_ref().map(|_| LOST.into())),
        ("size", Some(format::size(upload.size_bytes))),
        ("kept", Some(kept(upload, view))),
        (
            "image",
            upload
                .image
                .as_deref()
                .filter(|image| !image.is_empty())
                .map(format::sanitize),
        ),
        ("build job", upload.build.map(|job| job.to_string())),
        (
            "packages",
            (!packages.is_empty()).then(|| packages.join("\n")),
        ),
    ])
}

fn columns() -> [Column<Upload>; 5] {
    [
        Column::left("upload", ColumnPriority::Always, |upload, _| {
            short_id(&upload.id)
        }),
        Column::left("name", ColumnPriority::Always, |upload, _| {
            format::sanitize(&upload.name)
        }),
        Column::left("kind", ColumnPriority::Always, kind),
        Column::right("size", ColumnPriority::Always, |upload: &Upload, _| {
            format::size(upload.size_bytes)
        })
        .csv("size_bytes", |upload, _| upload.size_bytes.to_string()),
        Column::left("kept", ColumnPriority::Normal, kept),
    ]
}

fn kind(upload: &Upload, _: &View) -> String {
    let kind = match upload.kind {
        UploadKind::Files => "files",
        UploadKind::Entries => "entries",
        UploadKind::Environment => "environment",
    };
    if upload.complete {
        kind.into()
    } else if upload.lost_at.is_some() {
        format!("{kind} (lost)")
    } else {
        format!("{kind} (incomplete)")
    }
}

fn kept(upload: &Upload, _: &View) -> String {
    match &upload.needed_by {
        Some(holder) => format!("for {}", format::sanitize(holder)),
        None => format!(
            "until {:.10}",
            upload.expires_at.as_deref().unwrap_or_default()
        ),
    }
}
