//! The message to all users, for administrators.

use api_types::cluster::policy::{Announcement, Policy};
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use jiff::Timestamp;
use maud::html;
use notation::parse;
use serde::Deserialize;

use crate::error::Result;
use crate::form::{Form, Redirect, parse_field};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

const URL: &str = "/admin/announcement";

pub(super) fn routes() -> Router {
    Router::new().route(URL, get(show).post(save))
}

async fn show(session: Session) -> Result<Page> {
    session.require(Role::Admin)?;
    let policy: Policy = session.api.get(&["policy"]).json().await?;
    let Announcement { text, expires_at } = policy.announcement.unwrap_or_default();
    let fields = html! {
        (field::text("Message", "text").value(&text)
            .hint("All users see it at the top of every page. Save it empty to remove it."))
        div .narrow {
            (field::text("Show until", "until").value(expires_at.as_deref().unwrap_or_default())
                .hint("For example +2d or 2026-11-01T18:00. If empty, until you remove it."))
        }
    };
    let body = html! { div .card { (ui::form(URL, "Save", fields)) } };
    let text = if text.is_empty() { "MESSAGE" } else { &text };
    let mut command = vec!["admin", "announce", text];
    command.extend(expires_at.iter().flat_map(|at| ["--until", at]));
    Ok(Page::new("Announcement", body).command(command))
}

#[derive(Deserialize)]
struct AnnouncementForm {
    text: String,
    until: Option<String>,
}

async fn save(session: Session, Form(form): Form<AnnouncementForm>) -> Result<Redirect> {
    let future = |text: &str| parse::future_time(text, Timestamp::now(), &session.zone);
    let until = parse_field("show until", form.until.as_deref(), future)?;
    let changes = Policy {
        announcement: Some(Announcement {
            text: form.text,
            expires_at: until.map(|at| at.to_string()),
        }),
        ..Policy::default()
    };
    session.api.put(&["policy"]).body(&changes).send().await?;
    Ok(Redirect::to(URL).notice("The announcement has been saved."))
}
