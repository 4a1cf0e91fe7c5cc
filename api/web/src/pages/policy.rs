//! The policy of the cluster, and its volumes.

mod sections;

use api_types::files::volume::VolumeList;
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use maud::{Markup, html};
use serde_json::{Value, json};

use self::sections::{SECTIONS, Section};
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::settings::Kind::{Flag, Text};
use crate::settings::editor::{Editor, open_to_everyone, without};
use crate::settings::{self, Fields, access, group, setting};
use crate::ui::pager::{PageNumber, paginate};
use crate::ui::{self, resources};

static VOLUMES: Editor = Editor {
    noun: "volume",
    collection: "volumes",
    base: "/admin/policy/volumes",
    list: "/admin/policy/volumes",
    has_page: false,
    create_args: &["set", "NAME", "--path", "DIR", "--mount", "DIR"],
    groups: &[
        group(
            "Paths",
            &[
                setting("host_path", "Directory on the nodes", Text)
                    .required()
                    .hint("$USER, $UID and $PROJECT are replaced by those of the job."),
                setting("mount_path", "Path in the container", Text).required(),
                setting("writable", "Jobs may write to it", Flag),
            ],
        ),
        access("Who may mount it", "access."),
    ],
    initial: open_to_everyone,
    request: |volume| without(volume, &["name"]),
    removal: "New jobs can no longer mount it. Its files stay on the nodes.",
};

pub(super) fn routes() -> Router {
    let first = |session| show(session, Path(SECTIONS[0].name.to_lowercase()));
    VOLUMES
        .routes()
        .route(VOLUMES.list, get(volumes))
        .route("/admin/policy", get(first))
        .route("/admin/policy/{section}", get(show).post(save))
}

fn find(name: &str) -> Result<&'static Section> {
    let mut sections = SECTIONS.iter();
    let found = sections.find(|section| section.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| Error::not_found("the policy has no such section"))
}

fn url(section: &Section) -> String {
    format!("/admin/policy/{}", section.name.to_lowercase())
}

fn tabs(current: &str) -> Markup {
    let tabs = SECTIONS.iter().map(|section| (section.name, url(section)));
    let tabs: Vec<_> = tabs.chain([("Volumes", VOLUMES.list.into())]).collect();
    ui::tabs("Sections", &tabs, current)
}

async fn show(session: Session, Path(name): Path<String>) -> Result<Page> {
    session.require(Role::Admin)?;
    let section = find(&name)?;
    let (policy, version) = settings::load::<Value>(&session, &["policy"]).await?;
    let inputs = settings::inputs(section.groups, &policy[section.part], &session.zone);
    let body = html! {
        (tabs(section.name))
        div .card.editor { (ui::form(&url(section), "Save", html! { (version) (inputs) })) }
    };
    Ok(Page::new("Policy", body).command(section.command))
}

async fn save(
    session: Session,
    Path(name): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Redirect> {
    let section = find(&name)?;
    let policy: Value = session.api.get(&["policy"]).json().await?;
    let mut part = policy[section.part].clone();
    settings::apply(section.groups, &fields, &mut part, &session.zone)?;
    if part["smtp"]["host"].is_null() {
        let (new, old) = (&part["smtp"], &policy[section.part]["smtp"]);
        let is_entered = |key: &str| !new[key].is_null() && new[key] != old[key];
        if ["from", "port", "login", "password"]
            .into_iter()
            .any(is_entered)
        {
            return Err(Error::invalid(
                "Host",
                "is required for the other settings of the mail server",
            ));
        }
        settings::set(&mut part, "smtp", None);
    }
    let changes = json!({ section.part: part });
    settings::save(&session, &["policy"], &fields, &changes).await?;
    Ok(Redirect::to(url(section)).notice("Saved the policy."))
}

async fn volumes(session: Session, Query(query): Query<PageNumber>) -> Result<Page> {
    session.require(Role::Admin)?;
    let list: VolumeList = session.api.get(&["volumes"]).json().await?;
    let (shown, pager) = paginate(&list.items, query.page, VOLUMES.list);
    let rows = html! {
        @for volume in shown {
            tr {
                td { (volume.name) }
                td .wrap { code { (volume.host_path.as_deref().unwrap_or_default()) } }
                td .wrap { code { (volume.mount_path) } }
                td { @if volume.writable { "read and write" } @else { "read" } }
                td .clip { (volume.access.as_ref().map(resources::access).unwrap_or_default()) }
                td { (VOLUMES.edit_link(&volume.name)) }
            }
        }
    };
    let mut columns = vec!["Volume", "On the nodes", "In the container", "Jobs may"];
    columns.extend(["Open to", "Action"]);
    let empty = "There are no volumes. A volume lets jobs use a directory of the nodes.";
    let body = html! { (tabs("Volumes")) (ui::table("Volumes", &columns, &rows, empty)) (pager) };
    Ok(Page::new("Policy", body)
        .actions(VOLUMES.create_button(&session))
        .command(["admin", "volume", "list"]))
}
