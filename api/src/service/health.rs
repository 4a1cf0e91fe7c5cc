//! The health of the cluster as this head sees it, and the diagnostics of nodes.

pub(crate) mod checks;

use std::cmp::Reverse;

use api_types::cluster::health::{Finding, Health, NodeDiagnostics, Severity};
use model::nodes::NodeStatus;
use model::users::{Role, Scope};

use self::checks::{CHECKS, Observed};
use super::audit::Outcome;
use super::caller::Caller;
use super::error::Error;
use super::nodes::find_node;

impl Caller {
    /// Runs all health checks. Needs no quorum. For operators.
    pub(crate) async fn show_health(&self) -> Result<Health, Error> {
        self.require(Scope::Read, Role::Operator)?;
        let has_quorum = self.service.check_quorum().await.is_ok();
        let observed = Observed::by(self.service.backend(), has_quorum);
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
        Ok(Health {
            status: findings.first().map_or(Severity::Ok, |it| it.severity),
            head: observed.name_of(observed.raft.node),
            leader: observed.is_leader(),
            summary: summary(&observed),
            findings,
        })
    }

    /// Returns the configuration and the latest log of a node. For administrators.
    pub(crate) async fn node_diagnostics(&self, name: &str) -> Result<NodeDiagnostics, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let state = self.service.state();
        let node = find_node(&state, name)?;
        let _permit = self.node_permit(node.id)?;
        // The nodes of one bundle are aggregated.
        let event = self.start_event_of("GET /nodes/{node}/diagnostics".into(), &node.name);
        let diagnostics = self.service.backend().diagnostics(node.id).await?;
        event.finish(Outcome::Done);
        Ok(diagnostics)
    }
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
