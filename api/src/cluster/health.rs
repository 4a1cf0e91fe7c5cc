//! The health of the cluster as this head sees it, and the diagnostics of nodes.

pub(crate) mod checks;

use std::cmp::Reverse;
use std::collections::HashMap;

use api_types::cluster::health::{Finding, Health, NodeDiagnostics, Severity};
use model::State;
use model::cluster::policy::JobApi;
use model::nodes::NodeStatus;
use model::users::{Role, Scope};

use self::checks::{CHECKS, Observed};
use crate::front_end::extract::{Json, PathName};
use crate::history::audit_buffer::Outcome;
use crate::nodes::find_node;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::users::identity_clients::oidc_settings;

/// Pairs of accounts with one user ID that are named.
const SHOWN_PAIRS_MAX: usize = 20;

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
        advice: advice(&observed.state),
    }))
}

/// What release 0.2.0 has allowed and is unsafe, once the cluster can change it.
fn advice(state: &State) -> Vec<Finding> {
    let (jobs, web) = (&state.policy().jobs, &state.policy().web);
    let shared = user_ids_of_two_providers(state);
    let all = [
        (
            jobs.job_api == JobApi::Full && !jobs.deny_job_api,
            "job_api",
            "every job reaches all volumes, secrets and files of its user",
            "goctl admin policy set --job-api confined",
        ),
        (
            web.app_domain.is_some() && !web.isolate_app_cookies,
            "app_cookies",
            "the app of one user can set cookies for the apps of others",
            "goctl admin policy set --isolate-app-cookies yes",
        ),
        (
            state
                .identity_providers()
                .filter_map(oidc_settings)
                .any(|settings| settings.directory.is_some() && !settings.verify_accounts),
            "sign_on",
            "a first sign-on gets an account of the directory by its name alone",
            "add `verify_accounts = true` to the settings of each OpenID provider with a directory",
        ),
        (
            !shared.is_empty(),
            "user_ids",
            shared.as_str(),
            "unless they are one person, disable one until its provider has given it another ID",
        ),
    ];
    let applying = all
        .into_iter()
        .filter(|(applies, ..)| *applies && state.meta().version >= 3);
    let findings = applying.map(|(_, check, message, remedy)| Finding {
        check: check.into(),
        severity: Severity::Ok,
        message: message.into(),
        remedy: remedy.into(),
        local: false,
    });
    findings.collect()
}

/// Describes the accounts to which different identity providers have given one user ID. A sign-on
/// cannot know the IDs of those in a directory who have not logged in yet.
fn user_ids_of_two_providers(state: &State) -> String {
    let mut first_by_id = HashMap::new();
    let mut pairs = state
        .users()
        .filter(|user| !user.disabled)
        .filter_map(|user| {
            let uid = user.ids.as_ref()?.uid;
            let provider = &user.external.as_ref()?.provider;
            let (first, its_provider) = *first_by_id.entry(uid).or_insert((&user.name, provider));
            (its_provider != provider)
                .then(|| format!("{first} and {} both have the user ID {uid}", user.name))
        });
    let mut shown = Vec::from_iter(pairs.by_ref().take(SHOWN_PAIRS_MAX));
    if let more @ 1.. = pairs.count() {
        shown.push(format!("and {more} more"));
    }
    shown.join("; ")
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
