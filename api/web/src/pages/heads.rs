//! The heads, and the state of the Raft group that they form.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::cluster::ClusterInfo;
use api_types::cluster::raft::{Member, RaftStatus, TransferRequest};
use api_types::nodes::{DesiredRaftRole, Node, NodeList, NodeRole, NodeStatus, RaftMemberRequest};
use api_types::notifications::event::EventQuery;
use api_types::problem::code;
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::{get, post};
use futures_util::{StreamExt, stream};
use maud::{Markup, html};
use notation::format;

use super::nodes::{alarms, state_badge};
use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect};
use crate::live;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone};

/// Time between two updates. Elections and replication cause no events.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

const URL: &str = "/admin/heads";

pub(super) fn routes() -> Router {
    Router::new()
        .route(URL, get(show))
        .route("/admin/heads/live", get(follow))
        .route("/admin/heads/{name}/transfer", post(transfer))
        .route("/admin/heads/{name}/role", post(set_role))
}

async fn follow(session: Session) -> Result<Response> {
    let query = EventQuery {
        kind: Some("node".into()),
        ..EventQuery::default()
    };
    let session_ends = live::changes(&session, &query).await?.count();
    let ticks = stream::repeat(()).then(|()| async {
        tokio::time::sleep(POLL_INTERVAL).await;
        live::changed()
    });
    Ok(live::respond(ticks.take_until(session_ends)))
}

async fn show(session: Session, headers: HeaderMap) -> Result<Page> {
    let raft: RaftStatus = session.api.get(&["raft"]).json().await?;
    let cluster: ClusterInfo = session.api.get(&["cluster"]).json().await?;
    let is_admin = session.has_role(Role::Admin);
    let heads = members(&session, &raft, &cluster).await?;
    let staying = heads
        .iter()
        .filter(|it| it.raft_role != DesiredRaftRole::None);
    let rows = html! { @for head in staying { (row(head, &raft, is_admin)) } };
    let mut columns = vec!["Head", "State", "Role", "#Log index", "#Lag", "Address"];
    columns.push("Version");
    columns.extend(is_admin.then_some("Actions"));
    let leader = cluster.heads.iter().find(|it| Some(it.id) == raft.leader);
    let content = html! {
        (alarms(&raft.alarms))
        @if let Some(leader) = leader.filter(|leader| leader.id != raft.node) {
            p .alert.neutral { span {
                "Only the leader knows the lag of each head, and can transfer leadership. "
                a href={ (leader.url) (URL) } { "Open this page on " (leader.name) }
            } }
        }
        (ui::table("Heads", &columns, &rows, ""))
        (ui::card(&format!("The log on {}", raft.name), facts(&raft)))
    };
    // Only the list of all nodes has them, so they are not part of an update.
    let others = match headers.contains_key("hx-request") {
        true => html! {},
        false => non_members(&session).await?,
    };
    Ok(
        Page::new("Heads", html! { (ui::live("heads", content)) (others) })
            .status(tolerance(&raft, &heads))
            .stream("/admin/heads/live")
            .command(["admin", "raft", "status"]),
    )
}

/// Reads the current and future members one by one, because the list of all nodes can be large.
async fn members(session: &Session, raft: &RaftStatus, cluster: &ClusterInfo) -> Result<Vec<Node>> {
    let members = raft.members.iter().map(|member| member.node);
    let ids: BTreeSet<u64> = members
        .chain(cluster.heads.iter().map(|it| it.id))
        .collect();
    let mut heads = Vec::new();
    for id in ids {
        match session.api.get(&["nodes", &id.to_string()]).json().await {
            Ok(head) => heads.push(head),
            // It has been removed meanwhile.
            Err(error) if error.is(code::NOT_FOUND) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(heads)
}

/// The heads that have been removed from the Raft group.
async fn non_members(session: &Session) -> Result<Markup> {
    let mut nodes: NodeList = session.api.get(&["nodes"]).json().await?;
    (nodes.items).retain(|it| it.role == NodeRole::Head && it.raft_role == DesiredRaftRole::None);
    let is_admin = session.has_role(Role::Admin);
    let rows = html! {
        @for head in &nodes.items {
            tr {
                td { a href=(path(&["nodes", &head.name])) { (head.name) } }
                td { (role_name(head.raft_role)) }
                @if is_admin { td { div .row.actions { (role_buttons(head)) } } }
            }
        }
    };
    let columns = &["Head", "Role", "Actions"][..2 + usize::from(is_admin)];
    let table = ui::table("Removed heads", columns, &rows, "");
    Ok(html! { @if !nodes.items.is_empty() { (ui::card("Removed heads", table)) } })
}

/// How many more voters may fail.
fn tolerance(raft: &RaftStatus, nodes: &[Node]) -> Markup {
    let is_connected = |member: &&Member| {
        let node = nodes.iter().find(|node| node.id == member.node);
        node.is_some_and(|node| matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady))
    };
    let voters = raft.members.iter().filter(|member| member.voter);
    let quorum = voters.clone().count() / 2 + 1;
    match voters.filter(is_connected).count().checked_sub(quorum) {
        _ if raft.leader.is_none() => ui::badge(Tone::Bad, "no leader"),
        None => ui::badge(Tone::Bad, "no quorum"),
        Some(0) => ui::badge(Tone::Warn, "stops if a head fails"),
        Some(1) => ui::badge(Tone::Good, "survives the loss of 1 head"),
        Some(spare) => ui::badge(Tone::Good, &format!("survives the loss of {spare} heads")),
    }
}

fn facts(raft: &RaftStatus) -> Markup {
    let contact = raft.quorum_ack_age_ms.map(|age| format!("{age} ms ago"));
    let missing = Some(raft.missing_segments).filter(|count| *count > 0);
    let facts = [
        ("Term", raft.term.to_string()),
        ("Last entry", raft.last_log.to_string()),
        ("Committed", raft.committed.to_string()),
        ("Applied", raft.applied.to_string()),
        ("Last snapshot", format::or_empty(raft.snapshot)),
        ("Last contact with a quorum", format::or_empty(contact)),
        ("Size of the history", format::size(raft.history_bytes)),
        ("Segments still to fetch", format::or_empty(missing)),
    ];
    ui::facts(facts.map(|(name, value)| (name, html! { (value) })))
}

fn role_name(role: DesiredRaftRole) -> &'static str {
    match role {
        DesiredRaftRole::Voter => "voter",
        DesiredRaftRole::Learner => "learner",
        DesiredRaftRole::None => "not a member",
    }
}

fn row(head: &Node, raft: &RaftStatus, is_admin: bool) -> Markup {
    let member = raft.members.iter().find(|member| member.node == head.id);
    let role = member.map_or(DesiredRaftRole::None, |member| match member.voter {
        true => DesiredRaftRole::Voter,
        false => DesiredRaftRole::Learner,
    });
    let is_leader = raft.leader == Some(head.id);
    let can_lead = role == DesiredRaftRole::Voter && !is_leader && raft.leader == Some(raft.node);
    html! {
        tr {
            td { a href=(path(&["nodes", &head.name])) { (head.name) } }
            td { (state_badge(head)) }
            td {
                @if is_leader { strong { "leader" } } @else { (role_name(role)) }
                @if role != head.raft_role {
                    span .muted { ", soon " (role_name(head.raft_role)) }
                }
                @if let Some(blobs @ 1..) = member.and_then(|member| member.missing_blobs) {
                    span .muted { ", lacks " (blobs) " of the blobs of uploads" }
                }
            }
            td .number { (format::or_empty(member.and_then(|member| member.matched))) }
            td .number { (format::or_empty(member.and_then(|member| member.lag))) }
            td { (head.peer_addr) }
            td { (head.version) }
            @if is_admin {
                td { div .row.actions {
                    (role_buttons(head))
                    @if can_lead { (lead_button(head)) }
                } }
            }
        }
    }
}

fn lead_button(head: &Node) -> Markup {
    let name = head.name.as_str();
    let text = html! { p { "Jobs continue. Changes wait for a moment." } };
    let action = path(&["admin", "heads", name, "transfer"]);
    let content = html! {
        (ui::form(&action, "Transfer leadership", text))
        (ui::copyable(&ui::command_line(["admin", "raft", "transfer", name])))
    };
    let (id, heading) = (
        format!("lead-{}", head.id),
        format!("Make {name} the leader"),
    );
    ui::dialog(&id, "Make leader", &heading, content)
}

fn role_buttons(head: &Node) -> Markup {
    let name = head.name.as_str();
    let button = |verb: &str, role: &str, effect: &str| {
        let (action, title) = (
            path(&["admin", "heads", name, "role"]),
            format!("{verb} {name}"),
        );
        let fields = html! {
            p { (effect) }
            div { button .primary name="raft_role" value=(role) { (title) } }
        };
        let command = ui::command_line(["admin", "head", &verb.to_lowercase(), name]);
        let content = html! { (ui::post(&action, fields)) (ui::copyable(&command)) };
        ui::dialog(&format!("{role}-{}", head.id), verb, &title, content)
    };
    html! {
        @if head.raft_role == DesiredRaftRole::Voter {
            (button("Demote", "learner", "It keeps receiving the log, but no longer votes."))
        } @else {
            (button("Promote", "voter", "It votes and can lead, as soon as it is up to date."))
        }
        @if head.raft_role != DesiredRaftRole::None {
            (button("Remove", "none", "It leaves the Raft group, and remains a node."))
        }
    }
}

async fn transfer(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let notice = format!("Transferred leadership to {name}.");
    let call = session.api.post(&["raft", "transfer"]);
    call.body(&TransferRequest { to: Some(name) })
        .send()
        .await?;
    Ok(Redirect::to(URL).notice(notice))
}

async fn set_role(
    session: Session,
    Path(name): Path<String>,
    Form(request): Form<RaftMemberRequest>,
) -> Result<Redirect> {
    let call = session.api.put(&["raft", "members", &name]);
    call.body(&request).send().await?;
    let role = role_name(request.raft_role);
    Ok(Redirect::to(URL).notice(format!("The role of {name} changes to: {role}.")))
}
