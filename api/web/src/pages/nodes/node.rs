//! The page of a node, and what operators do with it.

use api_types::files::storage::{LossList, LossQuery, NodeLossQuery};
use api_types::jobs::JobPage;
use api_types::nodes::{DrainRequest, LabelRequest, Node};
use api_types::query::JobQuery;
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use jiff::Timestamp;
use maud::{Markup, html};
use notation::{format, parse};
use serde::Deserialize;

use super::gpus::{Activity, tiles};
use super::{labels, role, state_badge};
use crate::api::{path, with_query};
use crate::error::{Error, Result};
use crate::form::Query;
use crate::form::{Form, Redirect, parse_field};
use crate::page::Page;
use crate::pages::losses::{self, Confirmed};
use crate::session::Session;
use crate::ui::{self, disk, field, resources};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/nodes/{name}", get(show))
        .route("/nodes/{name}/drain", post(drain))
        .route("/nodes/{name}/undrain", post(undrain))
        .route("/nodes/{name}/labels", post(label))
        .route("/nodes/{name}/remove", get(ask).post(remove))
}

async fn show(session: Session, Path(name): Path<String>) -> Result<Page> {
    let node: Node = session.api.get(&["nodes", &name]).json().await?;
    let content = html! {
        (alerts(&session, &node))
        div .card { (facts(&node)) }
        @if node.capacity.is_some() { (jobs(&session, &node).await?) }
        div .columns { (label_card(&session, &node)) (gpus(&session, &node).await) }
    };
    Ok(
        Page::new(format!("Node {}", node.name), ui::live("node", content))
            .status(state_badge(&node))
            .actions(actions(&session, &node))
            .stream("/live?type=node,attempt")
            .command(["nodes", &node.name]),
    )
}

fn alerts(session: &Session, node: &Node) -> Markup {
    html! {
        @if let Some(reason) = &node.status_reason {
            div .alert.bad { p { "This node cannot start jobs: " (reason) } }
        }
        @if let Some(reason) = &node.drain_reason {
            div .alert.warn {
                p { "This node takes no new jobs: " (reason) }
                @if let Some(deadline) = &node.drain_deadline {
                    @let at = ui::time(deadline, &session.zone);
                    p { "Jobs that still run are stopped at " (at) "." }
                }
            }
        }
        @if let Some(it) = node.offered {
            div .alert.warn { p {
                "This node now offers " (resources::amount(it.cpu, it.memory_bytes, it.gpus.into()))
                ". Jobs can use all of it after an operator has undrained the node."
            } }
        }
    }
}

fn facts(node: &Node) -> Markup {
    let used = node.allocated;
    let load = node.capacity.map(|all| {
        let memory = resources::memory(used.memory_bytes, all.memory_bytes);
        let gpus = resources::count("GPUs", used.gpus.into(), all.gpus.into());
        [
            ("CPUs allocated", resources::cpus(used.cpu, all.cpu)),
            ("Memory allocated", memory),
            ("GPUs allocated", gpus),
            (
                "Withheld",
                html! { (notation::availability::withheld(node)) },
            ),
            ("Jobs", html! { (node.jobs) }),
            ("Runtime", html! { (node.runtime) }),
        ]
    });
    let role = html! { (role(node)) @if node.capacity.is_none() { "; runs no jobs" } };
    ui::facts(load.into_iter().flatten().chain([
        ("Disk", disk::bar(node.disk)),
        ("Role", role),
        ("Last change of status", ui::ago(&node.status_since)),
        ("Joined", ui::ago(&node.joined_at)),
        ("Version", html! { (node.version) }),
        ("Address", html! { (node.peer_addr) }),
        ("API", html! { (node.api_addr) }),
    ]))
}

async fn jobs(session: &Session, node: &Node) -> Result<Markup> {
    let sees_all = session.has_role(Role::Operator);
    let query = JobQuery {
        node: Some(node.name.clone()),
        all_users: sees_all.then_some(true),
        ..JobQuery::default()
    };
    let list: JobPage = session.api.get(&["jobs"]).query(&query).json().await?;
    let rows = html! {
        @for job in &list.items {
            tr {
                td { a href={ "/jobs/" (job.reference()) } { (job.reference()) } }
                td .clip { (job.name) }
                td { (job.owner) }
                td { (ui::job_state(job.state)) }
                td .number { (format::cpus(job.cpu)) }
                td .number { (format::size(job.memory_bytes)) }
                td .number { @if let Some(time) = ui::run_time(job) { (time) } }
            }
        }
    };
    let (heading, empty) = match sees_all {
        true => ("Jobs", "No jobs run on this node."),
        false => ("Your jobs", "None of your jobs run on this node."),
    };
    let columns = ["Job", "Name", "User", "State", "#CPUs", "#Memory", "#Time"];
    let content = html! {
        (ui::table(heading, &columns, &rows, empty))
        @if list.next_cursor.is_some() {
            p { a href=(with_query("/jobs", &query)) { "All jobs on this node" } }
        }
    };
    Ok(ui::card(heading, content))
}

fn label_card(session: &Session, node: &Node) -> Markup {
    let action = path(&["nodes", &node.name, "labels"]);
    let may_change = session.has_role(Role::Operator);
    let rows = html! {
        @for (key, label) in node.labels.keys().zip(labels(node)) {
            tr {
                td .wrap { a href=(with_query("/nodes", &[("label", &label)])) { (label) } }
                @if may_change {
                    td { (ui::post(&action, html! { div .number {
                        button .small name="changes" value={ (key) "-" }
                            aria-label={ "Remove label " (key) } { "Remove" }
                    } })) }
                }
            }
        }
    };
    let columns = &["Label", "#Action"][..1 + usize::from(may_change)];
    let empty = "This node has no labels. Jobs can ask for nodes by their labels.";
    ui::card("Labels", ui::table("Labels", columns, &rows, empty))
}

async fn gpus(session: &Session, node: &Node) -> Markup {
    if node.gpus.is_empty() {
        return html! {};
    }
    let activity = Activity::of(session, &[node]).await;
    ui::card("GPUs", tiles(node, &activity))
}

fn actions(session: &Session, node: &Node) -> Markup {
    let name = node.name.as_str();
    let url = |action| path(&["nodes", name, action]);
    let dialog = |action: &str, button: &str, form: Markup, options: &[&str]| {
        let command = ui::command_line([&["admin", "node", action, name], options].concat());
        let content = html! { (form) (ui::copyable(&command)) };
        ui::dialog(action, button, &format!("{button} {name}"), content)
    };
    let labels = field::text("Labels", "changes").required();
    let labels = labels.hint("For example: rack=r1, ssd. Other labels stay as they are.");
    let labels = ui::form(&url("labels"), "Set labels", labels);
    let drain = ui::form(&url("drain"), "Drain node", drain_fields(session, node));
    let removal = html! { p { "The node must have no jobs. To return, it has to join again." } };
    let removal = ui::destructive_form(&url("remove"), "Remove node", removal);
    html! {
        @if session.has_role(Role::Operator) {
            (dialog("label", "Label", labels, &["KEY=VALUE"]))
            (dialog("drain", "Drain", drain, &["--reason", "TEXT"]))
            @if node.drain_reason.is_some() || node.offered.is_some() {
                (ui::form(&url("undrain"), "Undrain", ""))
            }
        }
        @if session.has_role(Role::Admin) { (dialog("remove", "Remove", removal, &[])) }
    }
}

/// Draining replaces the reason and the deadline, so the fields begin with the current ones.
fn drain_fields(session: &Session, node: &Node) -> Markup {
    let deadline = node.drain_deadline.as_deref();
    let deadline = match deadline.and_then(|text| text.parse::<Timestamp>().ok()) {
        Some(at) if at > Timestamp::now() => {
            let zoned = at.to_zoned_datetime(session.zone.clone());
            zoned.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string()
        }
        Some(_) => "now".into(),
        None => String::new(),
    };
    let reason = node.drain_reason.as_deref().unwrap_or_default();
    ui::replaceable(&html! {
        p { "The node takes no new jobs until it is undrained." }
        (field::text("Reason", "reason").value(reason).hint("All users see it."))
        (field::text("Deadline", "deadline").value(deadline)
            .placeholder("none: jobs run to their end")
            .hint("Jobs that still run then are stopped. For example now, 2h or 2027-03-01T08:00."))
    })
}

fn done(name: &str, notice: String) -> Result<Redirect> {
    Ok(Redirect::to(path(&["nodes", name])).notice(notice))
}

#[derive(Deserialize)]
struct DrainForm {
    reason: String,
    deadline: Option<String>,
}

async fn drain(
    session: Session,
    Path(name): Path<String>,
    Form(form): Form<DrainForm>,
) -> Result<Redirect> {
    let now = Timestamp::now();
    let parser = |text: &str| parse::future_time(text, now, &session.zone);
    let deadline = parse_field("Deadline", form.deadline.as_deref(), parser)?;
    // It is probably mistyped, and would stop the jobs at once.
    if deadline.is_some_and(|at| at < now) {
        let error = Error::invalid("Deadline", "is in the past");
        return Err(error.hint("to stop the jobs at once, enter now"));
    }
    let request = DrainRequest {
        reason: form.reason,
        deadline: deadline.map(|at| at.to_string()),
    };
    let call = session.api.post(&["nodes", &name, "drain"]);
    call.body(&request).send().await?;
    done(&name, format!("Drained {name}."))
}

async fn undrain(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["nodes", &name, "drain"]);
    call.send().await?;
    done(&name, format!("Undrained {name}."))
}

#[derive(Deserialize)]
struct LabelForm {
    changes: String,
}

async fn label(
    session: Session,
    Path(name): Path<String>,
    Form(form): Form<LabelForm>,
) -> Result<Redirect> {
    let mut request = LabelRequest::default();
    for word in form.changes.split([',', ' ']).filter(|it| !it.is_empty()) {
        match parse::label(word).map_err(|message| Error::invalid("Labels", message))? {
            (key, Some(value)) => request.set.extend([(key, value)]),
            (key, None) => request.remove.push(key),
        }
    }
    let call = session.api.post(&["nodes", &name, "labels"]);
    call.body(&request).send().await?;
    done(&name, format!("Changed the labels of {name}."))
}

async fn losses_of(session: &Session, name: &str) -> Result<LossList> {
    let query = NodeLossQuery {
        include_unexpired: Some(true),
    };
    let call = session.api.get(&["nodes", name, "losses"]);
    call.query(&query).json().await
}

async fn ask(session: Session, Path(name): Path<String>) -> Result<Page> {
    let action = path(&["nodes", &name, "remove"]) + "?confirmed=true";
    let page = losses::page(
        &format!("node {name}"),
        &losses_of(&session, &name).await?,
        &action,
    );
    Ok(page.command(["admin", "node", "remove", &name, "--lose-results"]))
}

async fn remove(
    session: Session,
    Path(name): Path<String>,
    Query(query): Query<Confirmed>,
) -> Result<Redirect> {
    if !query.confirmed && losses_of(&session, &name).await? != LossList::default() {
        return Ok(Redirect::to(path(&["nodes", &name, "remove"])));
    }
    let loss = LossQuery {
        lose_results: query.confirmed.then_some(true),
    };
    let call = session.api.delete(&["nodes", &name]);
    call.query(&loss).send().await?;
    Ok(Redirect::to("/nodes").notice(format!("Removed node {name}.")))
}
