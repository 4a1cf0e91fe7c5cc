//! The policy of the cluster, and its volumes.

use api_types::files::volume::VolumeList;
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use maud::{Markup, html};
use notation::declaration::json::set;
use notation::declaration::{Declaration, Table};
use notation::settings::{
    JobPolicyTable, NotificationTable, RetentionTable, SafetyTable, SchedulerTable, SoftwareTable,
    TimeoutTable, VolumeTable, WebTable,
};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::settings::editor::{Editor, open_to_everyone};
use crate::settings::{self, Fields};
use crate::ui::pager::{PageNumber, paginate};
use crate::ui::{self, resources};

/// The parts of the policy that have routes of their own.
const SEPARATE_PARTS: [&str; 3] = ["software", "web", "safety"];

/// A tab of the page, with one form.
struct Tab {
    name: &'static str,
    /// The key in the policy below which its settings are.
    part: &'static str,
    declarations: fn() -> &'static [Declaration],
    /// The arguments of `goctl` that show its settings.
    command: &'static [&'static str],
}

const fn tab<T: Table>(name: &'static str, part: &'static str) -> Tab {
    Tab {
        name,
        part,
        declarations: T::declarations,
        command: &["admin", "policy", "show"],
    }
}

impl Tab {
    /// Reads its part of the policy, and the field with the version.
    async fn load(&self, session: &Session) -> Result<(Value, Markup)> {
        if SEPARATE_PARTS.contains(&self.part) {
            return settings::load(session, &["policy", self.part]).await;
        }
        let (policy, version) = settings::load::<Value>(session, &["policy"]).await?;
        Ok((policy[self.part].clone(), version))
    }

    async fn save(&self, session: &Session, fields: &Fields, part: &Value) -> Result<()> {
        if SEPARATE_PARTS.contains(&self.part) {
            return settings::save(session, &["policy", self.part], fields, part).await;
        }
        settings::save(session, &["policy"], fields, &json!({ self.part: part })).await
    }

    fn settings(&self) -> Vec<Declaration> {
        let mut settings = (self.declarations)().to_vec();
        settings.retain(|setting| ["", self.name].contains(&setting.field.section.tab));
        settings
    }
}

static TABS: [Tab; 11] = [
    tab::<JobPolicyTable>("Quotas", "jobs"),
    tab::<JobPolicyTable>("Jobs", "jobs"),
    tab::<JobPolicyTable>("Permissions", "jobs"),
    Tab {
        command: &["admin", "policy", "images"],
        ..tab::<JobPolicyTable>("Images", "jobs")
    },
    tab::<SoftwareTable>("Software", "software"),
    tab::<WebTable>("Web", "web"),
    tab::<SafetyTable>("Safety", "safety"),
    tab::<SchedulerTable>("Scheduler", "scheduler"),
    Tab {
        command: &["admin", "notifications", "show"],
        ..tab::<NotificationTable>("Notifications", "notifications")
    },
    tab::<TimeoutTable>("Timeouts", "timeouts"),
    tab::<RetentionTable>("History", "history"),
];

static VOLUMES: Editor = Editor {
    noun: "volume",
    role: Role::Admin,
    collection: "volumes",
    base: "/admin/policy/volumes",
    list: "/admin/policy/volumes",
    has_page: false,
    create_args: &["set", "NAME", "--path", "DIR", "--mount", "DIR"],
    settings: VolumeTable::declarations,
    initial: open_to_everyone,
    request: |volume| VolumeTable::request(&volume),
    removal: "New jobs can no longer mount it. Its files stay on the nodes.",
};

pub(super) fn routes() -> Router {
    let first = |session| show(session, Path(TABS[0].name.to_lowercase()));
    VOLUMES
        .routes()
        .route(VOLUMES.list, get(volumes))
        .route("/admin/policy", get(first))
        .route("/admin/policy/{section}", get(show).post(save))
}

fn find(name: &str) -> Result<&'static Tab> {
    let found = TABS.iter().find(|tab| tab.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| Error::not_found("the policy has no such section"))
}

fn url(tab: &Tab) -> String {
    format!("/admin/policy/{}", tab.name.to_lowercase())
}

fn tabs(current: &str) -> Markup {
    let tabs = TABS.iter().map(|tab| (tab.name, url(tab)));
    let tabs: Vec<_> = tabs.chain([("Volumes", VOLUMES.list.into())]).collect();
    ui::tabs("Sections", &tabs, current)
}

async fn show(session: Session, Path(name): Path<String>) -> Result<Page> {
    session.require(Role::Admin)?;
    let tab = find(&name)?;
    let (part, version) = tab.load(&session).await?;
    let inputs = settings::inputs(&tab.settings(), &part, &session.zone);
    let body = html! {
        (tabs(tab.name))
        div .card.editor { (ui::form(&url(tab), "Save", html! { (version) (inputs) })) }
    };
    Ok(Page::new("Policy", body).command(tab.command))
}

async fn save(
    session: Session,
    Path(name): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Redirect> {
    let tab = find(&name)?;
    let (stored, _) = tab.load(&session).await?;
    let mut part = stored.clone();
    settings::apply(&tab.settings(), &fields, &mut part, &session.zone)?;
    if part["smtp"]["host"].is_null() {
        let (new, old) = (&part["smtp"], &stored["smtp"]);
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
        set(&mut part, "smtp", Value::Null);
    }
    tab.save(&session, &fields, &part).await?;
    Ok(Redirect::to(url(tab)).notice("Saved the policy."))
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
                td .wrap { (notation::availability::volume_nodes(volume)) }
                td { (VOLUMES.edit_link(&volume.name)) }
            }
        }
    };
    let mut columns = vec!["Volume", "On the nodes", "In the container", "Jobs may"];
    columns.extend(["Open to", "Nodes", "Action"]);
    let empty = "There are no volumes. A volume lets jobs use a directory of the nodes.";
    let body = html! { (tabs("Volumes")) (ui::table("Volumes", &columns, &rows, empty)) (pager) };
    Ok(Page::new("Policy", body)
        .actions(VOLUMES.create_button(&session))
        .command(["admin", "volume", "list"]))
}
