//! The uploads of a job, and the packages of its environment.

use api_types::files::upload::Upload;
use api_types::jobs::Job;
use maud::{Markup, html};

use crate::pages::job::job_link;
use crate::session::Session;
use crate::ui::{self, upload};

pub(super) async fn card(session: &Session, job: &Job) -> Markup {
    let request = job.full_request();
    let Some(request) = request.filter(|request| request.upload_ids().next().is_some()) else {
        return html! {};
    };
    let files = request.uploads.iter().map(|id| ("Files", id));
    let sheet = request.entries_upload.iter().map(|id| ("Samples", id));
    let read = |id: &str| session.api.get(&["uploads", id]).json::<Upload>();
    let stored = Vec::from_iter(files.chain(sheet));
    let content = html! {
        dl .amounts {
            @for (label, id) in stored {
                dt { (label) } dd { (upload::summary(id, &read(id).await)) }
            }
            @if let Some(id) = &request.environment {
                @let environment = read(id).await;
                dt { "Environment" }
                dd {
                    (upload::summary(id, &environment))
                    @if let Ok(environment) = &environment { (packages(environment)) }
                }
            }
        }
    };
    ui::card("Attachments", content)
}

fn packages(environment: &Upload) -> Markup {
    html! {
        @if let Some(build) = environment.build { ", build job " (job_link(build)) }
        @if !environment.packages.is_empty() {
            details {
                summary { "Packages (" (environment.packages.len()) ")" }
                pre .packages { (environment.packages.join("\n")) }
            }
        }
    }
}
