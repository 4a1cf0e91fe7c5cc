//! The health of the cluster as this head sees it, and the diagnostics of nodes.

pub(crate) mod checks;

use std::cmp::Reverse;

use api_types::cluster::health::{Finding, Health, NodeDiagnostics, Severity};
use model::State;
use model::nodes::{NodeStatus, RuntimeKind};
use model::projects::DEFAULT;
use model::users::{Role, Scope, User};

use self::checks::{CHECKS, Observed};
use super::safety::{UNSAFE_ACCOUNTS, UNSAFE_SETTINGS, has_policy, shortened};
use crate::apps::catalog;
use crate::files::uploads::environments::can_reach_packages;
use crate::front_end::extract::{Json, PathName};
use crate::history::audit_buffer::Outcome;
use crate::nodes::find_node;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Say what is wrong with the cluster, and what to do. For operators.
///
/// The head responds also without a quorum, and the status is 200 whatever it finds. Ask every
/// head: each checks its own disk, clock and history, and the leader checks the other heads.
#[utoipa::path(
    get, path = "/health", tag = "cluster", responses((status = 200, body = Health)),
)]
pub(crate) async fn show_health(caller: Caller) -> Result<Json<Health>, Error> {
    caller.require(Scope::Read, Role::Operator)?;
    let has_quorum = caller.service.check_quorum().await.is_ok();
    let observed = Observed::by(caller.service.backend(), has_quorum);
    let findings = CHECKS.iter().filter_map(|(name, check)| {
        let problem = check(&observed)?;
        Some(Finding {
            check: (*name).into(),
            severity: problem.severity,
            message: problem.message,
            remedy: problem.remedy.into(),
            local: problem.is_local,
        })
    });
    let mut findings: Vec<Finding> = findings.collect();
    findings.sort_by_key(|finding| Reverse(finding.severity));
    Ok(Json(Health {
        status: findings.first().map_or(Severity::Ok, |it| it.severity),
        head: observed.name_of(observed.raft.node),
        leader: observed.is_leader(),
        summary: summary(&observed),
        findings,
        advice: [advice(&observed.state), missing_features(&observed.state)].concat(),
    }))
}

/// The unsafe settings that the cluster can change, and that no administrator has confirmed.
fn advice(state: &State) -> Vec<Finding> {
    let confirmed = &state.policy().safety.confirmed;
    let settings = UNSAFE_SETTINGS
        .iter()
        .filter(|setting| !confirmed.contains(setting.check));
    let settings = settings.map(|setting| (setting, has_policy(state)));
    let all = settings.chain(UNSAFE_ACCOUNTS.iter().map(|accounts| (accounts, false)));
    let findings = all.filter_map(|(setting, can_be_confirmed)| {
        let mut remedy = setting.remedy.to_owned();
        if can_be_confirmed {
            let all = confirmed.iter().map(String::as_str).chain([setting.check]);
            let all = Vec::from_iter(all).join(",");
            remedy += &format!("; to keep it, goctl admin policy set --confirm-unsafe {all}");
        }
        Some(Finding {
            check: setting.check.into(),
            severity: Severity::Ok,
            message: (setting.describe)(state)?,
            remedy,
            local: false,
        })
    });
    findings.collect()
}

/// What users cannot do until an administrator has set it up.
fn missing_features(state: &State) -> Vec<Finding> {
    let software = &state.policy().software;
    let has_processes = state
        .nodes()
        .any(|node| node.info.runtime == RuntimeKind::Process);
    let network = if has_processes { "host" } else { "bridge" };
    let allow_network = format!("goctl admin policy set --build-network {network}");
    let has_tools = software
        .build_volume
        .as_ref()
        .is_some_and(|name| state.volume(name).is_some());
    let has_notebooks = catalog::find(state, "jupyter").is_ok_and(|app| {
        app.request.volumes.iter().any(|mount| {
            !mount.read_only
                && state
                    .volume(&mount.name)
                    .is_some_and(|volume| volume.writable)
        })
    });
    let absent = absent_volume(state);
    let without_id = accounts_without_user_id(state);
    let all = [
        (
            absent.is_some(),
            "absent_volume",
            absent.as_deref().unwrap_or_default(),
            "create or mount it on a node that runs jobs; the option -o wide of goctl volumes \
             says what each node has found",
        ),
        (
            software.default_image.is_none() && !has_processes,
            "default_image",
            "users cannot run a job without --image",
            "goctl admin policy set --default-image python:3.13",
        ),
        (
            !can_reach_packages(software),
            "build_network",
            "users cannot use --environment, or have JupyterLab and VS Code installed",
            &*allow_network,
        ),
        (
            !has_tools,
            "build_tools",
            "users cannot use --environment unless their jobs have uv or micromamba",
            "put both, and the ca-certificates.crt of your site, into /opt/build-tools on each \
             node; goctl admin volume set build-tools --path /opt/build-tools --mount \
             /opt/build-tools; goctl admin policy set --build-volume build-tools",
        ),
        (
            !has_notebooks,
            "notebook_storage",
            "users cannot keep notebooks from one start to the next without --volume",
            "give a user ID to each account that needs JupyterLab, also to yours; on a node, sudo \
             mkdir /srv/notebooks; goctl admin volume set notebooks --path '/srv/notebooks/$USER' \
             --mount /srv/notebooks --rw --create-dirs; goctl admin app set jupyter --volume \
             notebooks",
        ),
        (
            without_id.is_some(),
            "missing_user_ids",
            without_id.as_deref().unwrap_or_default(),
            "goctl admin user set NAME --uid UID --gid GID",
        ),
        (
            state.policy().web.app_domain.is_none(),
            "app_domain",
            "users cannot open apps from the web UI, only with goctl app",
            "let *.DOMAIN lead to the heads; goctl admin policy set --url https://HEAD:8443 \
             --app-domain DOMAIN",
        ),
    ];
    to_advice(all.into_iter())
}

/// Says what users cannot do because no node has a volume of the build jobs or of an app.
fn absent_volume(state: &State) -> Option<String> {
    let tools = state.policy().software.build_volume.iter();
    let tools = tools.map(|name| ("use --environment".to_owned(), name.clone()));
    let apps = catalog::names(state)
        .into_iter()
        .filter_map(|name| catalog::find(state, name).ok());
    let of_apps = apps.flat_map(|app| {
        let mounts = app.request.volumes.into_iter();
        mounts.map(move |mount| (format!("start the app {}", app.name), mount.name))
    });
    let (errand, name) = tools.chain(of_apps).find(|(_, name)| {
        let mut views = state.volume_views(name).peekable();
        views.peek().is_some()
            && views.all(|(_, view)| view.missing.is_some())
            && state
                .nodes_without_view(name)
                .all(|node| node.status != NodeStatus::Ready)
    })?;
    Some(format!(
        "users cannot {errand}, because no node has the directory of volume {name}"
    ))
}

/// Names the accounts that are refused a volume because they have no user ID. Administrators
/// and operators are left out, since many of them exist only to manage or monitor the cluster.
fn accounts_without_user_id(state: &State) -> Option<String> {
    let lacks_id = |user: &&User| user.ids.is_none() && !user.disabled && user.role == Role::User;
    let users = Vec::from_iter(state.users().filter(lacks_id));
    state.volumes().find_map(|volume| {
        let refused = users.iter().filter(|user| {
            let project = user.default_project.as_deref().unwrap_or(DEFAULT);
            volume.access.allows(&user.name, project)
                && volume.host_path_for(user, project).is_none()
        });
        let names = shortened(refused.map(|user| user.name.to_string()));
        (!names.is_empty()).then(|| {
            let (name, names) = (&volume.name, names.join(", "));
            format!("users cannot use volume {name} without a user ID, which these lack: {names}")
        })
    })
}

/// Each item says whether it applies, and has a name, a message and a remedy.
fn to_advice<'a>(all: impl Iterator<Item = (bool, &'a str, &'a str, &'a str)>) -> Vec<Finding> {
    let applying = all.filter(|(applies, ..)| *applies);
    let findings = applying.map(|(_, check, message, remedy)| Finding {
        check: check.into(),
        severity: Severity::Ok,
        message: message.into(),
        remedy: remedy.into(),
        local: false,
    });
    findings.collect()
}

/// Show the effective configuration and the latest log of a node. For administrators.
///
/// The node must be connected to the responding head, which needs no quorum. The request is
/// recorded in the audit log.
#[utoipa::path(
    get, path = "/nodes/{node}/diagnostics", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = NodeDiagnostics)),
)]
pub(crate) async fn node_diagnostics(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<NodeDiagnostics>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let state = caller.service.state();
    let node = find_node(&state, &name)?;
    let _permit = caller.node_permit(node.id)?;
    // The nodes of one bundle are aggregated.
    let event = caller.start_event_of("GET /nodes/{node}/diagnostics".into(), &node.name);
    let diagnostics = caller.service.backend().diagnostics(node.id).await?;
    event.finish(Outcome::Done);
    Ok(Json(diagnostics))
}

fn summary(observed: &Observed) -> String {
    let state = &observed.state;
    let ready = state.nodes().filter(|it| it.status == NodeStatus::Ready);
    let drained = state.nodes().filter(|it| it.drain_reason.is_some());
    let drained = match drained.count() {
        0 => String::new(),
        count => format!(" ({count} drained)"),
    };
    let leader = observed.raft.leader;
    let backup = state.meta().last_backup.map_or_else(
        || "no backup yet".to_owned(),
        |at| format!("last backup {} h ago", observed.now.since(at).0 / 3_600_000),
    );
    format!(
        "leader {}, {} of {} nodes ready{drained}, {} jobs, {backup}",
        leader.map_or_else(|| "none".into(), |id| observed.name_of(id)),
        ready.count(),
        state.nodes().count(),
        state.active_jobs(),
    )
}
