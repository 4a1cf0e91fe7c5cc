//! Membership changes, one committed step at a time.
//!
//! A new member joins as a learner and becomes a voter once it has caught up, so that adding it
//! never makes a quorum harder to reach. Each step is planned from the current members, which makes
//! an interrupted change safe to repeat. A member that leaves stays a learner until a majority of
//! the remaining voters has the whole history.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use openraft::errors::{ClientWriteError, RaftError as OpenraftError};
use openraft::{BasicNode, ChangeMembers};

use super::{RaftMetrics, RaftNode};
use crate::error::RaftError;
use crate::limits;
use crate::types::TypeConfig;

type Change = ChangeMembers<u64, BasicNode>;

/// The next step of a membership change.
#[derive(PartialEq, Eq, Debug)]
enum Transition {
    /// The members are as requested.
    Done,
    /// Commit a change; `retain` keeps a removed voter as a learner.
    Change { change: Change, retain: bool },
    /// Wait until a learner has caught up, then make it a voter.
    Promote(u64),
    /// Transfer leadership: this head must stop being a voter.
    TransferLeadership,
}

impl RaftNode {
    /// Connects to these heads at these addresses, whatever the membership says.
    pub fn prefer_addresses(&self, addresses: BTreeMap<NodeId, String>) {
        self.0.peers.reported_addresses.send_replace(addresses);
    }

    /// Changes the members to exactly `voters` and `learners`, given with their addresses. Only the
    /// leader can do this. Idempotent; steps that are committed stay so after a failure.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], also after leadership was transferred because this head must stop
    /// being a voter; [`RaftError::NotCaughtUp`]; [`RaftError::Membership`].
    pub async fn reconcile_members(
        &self,
        voters: BTreeMap<NodeId, String>,
        learners: BTreeMap<NodeId, String>,
    ) -> Result<(), RaftError> {
        let voters: BTreeMap<u64, String> = voters.into_iter().map(|(id, at)| (id.0, at)).collect();
        let mut all: BTreeMap<u64, String> =
            learners.into_iter().map(|(id, at)| (id.0, at)).collect();
        all.extend(voters.clone());
        let voters: BTreeSet<u64> = voters.into_keys().collect();
        if voters.is_empty() {
            return Err(RaftError::Membership {
                reason: "at least one voter is required".into(),
            });
        }
        let mut release_checks = 0;
        for _ in 0..limits::MEMBER_STEPS_MAX {
            let metrics = self.wait_stable_membership().await?;
            if metrics.current_leader != Some(self.me().0) {
                let leader = metrics.current_leader.map(NodeId);
                return Err(RaftError::NotLeader { leader });
            }
            match next_transition(self.me().0, &current(&metrics), &voters, &all) {
                Transition::Done => return Ok(()),
                Transition::Change { change, retain } => {
                    let retain = retain || !self.can_apply(&change, &voters).await;
                    if retain && matches!(change, ChangeMembers::RemoveNodes(_)) {
                        release_checks += 1;
                        wait_for_history(release_checks).await?;
                    } else {
                        self.change(change, retain).await?;
                    }
                }
                Transition::Promote(node) => {
                    self.wait_caught_up(node).await?;
                    self.change(ChangeMembers::AddVoterIds(BTreeSet::from([node])), true)
                        .await?;
                }
                // To the most advanced responsive voter; all others stay voters.
                Transition::TransferLeadership => self.transfer_leadership(None).await?,
            }
        }
        Err(RaftError::Membership {
            reason: "too many steps".into(),
        })
    }

    /// False if a change removes a member whose history the `voters` may still need.
    async fn can_apply(&self, change: &Change, voters: &BTreeSet<u64>) -> bool {
        let (ChangeMembers::RemoveVoters(nodes) | ChangeMembers::RemoveNodes(nodes)) = change
        else {
            return true;
        };
        for node in nodes {
            if !self.can_release(*node, voters).await {
                return false;
            }
        }
        true
    }

    /// Waits until no membership change is in progress and returns the metrics.
    async fn wait_stable_membership(&self) -> Result<RaftMetrics, RaftError> {
        let wait = self.raft().wait(Some(limits::OUTCOME_TIMEOUT));
        // Only a leader has to wait.
        let settled = |metrics: &RaftMetrics| {
            metrics.current_leader != Some(metrics.id) || is_settled(metrics)
        };
        let settled = wait
            .metrics(settled, "no membership change in progress")
            .await;
        settled.map_err(|_| RaftError::TimedOut("membership change"))
    }

    async fn change(&self, change: Change, retain: bool) -> Result<(), RaftError> {
        tracing::info!(?change, "changing raft members");
        let changed = self.raft().change_membership(change, retain);
        let changed = tokio::time::timeout(limits::OUTCOME_TIMEOUT, changed).await;
        match changed {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(OpenraftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                Err(RaftError::NotLeader {
                    leader: to.leader_id.map(NodeId),
                })
            }
            Ok(Err(error)) => Err(RaftError::Membership {
                reason: error.to_string(),
            }),
            Err(_) => Err(RaftError::TimedOut("membership change")),
        }
    }

    async fn wait_caught_up(&self, node: u64) -> Result<(), RaftError> {
        let caught_up = move |metrics: &RaftMetrics| {
            let matched = metrics
                .replication
                .as_ref()
                .and_then(|to| to.get(&node)?.as_ref());
            let last = metrics.last_log_index.unwrap_or(0);
            // If leadership was lost, the next step returns `NotLeader`.
            metrics.current_leader != Some(metrics.id)
                || matched.is_some_and(|at| at.index + limits::CATCH_UP_LAG >= last)
        };
        let wait = self
            .raft()
            .wait(Some(limits::CATCH_UP_TIMEOUT))
            .metrics(caught_up, "caught up")
            .await;
        wait.map(drop)
            .map_err(|_| RaftError::NotCaughtUp { node: NodeId(node) })
    }
}

/// Waits before the next check of [`RaftNode::can_release`]; fails after the last one.
async fn wait_for_history(checks: usize) -> Result<(), RaftError> {
    if checks >= limits::RELEASE_CHECKS_MAX {
        let reason = "a removed head stays a learner until most voters have the history".into();
        return Err(RaftError::Membership { reason });
    }
    tokio::time::sleep(limits::HISTORY_INTERVAL).await;
    Ok(())
}

/// True if the effective membership is committed, which the next change requires.
pub(crate) fn is_settled(metrics: &RaftMetrics) -> bool {
    let (effective, committed) = (
        &metrics.membership_config,
        &metrics.committed_membership_config,
    );
    effective.log_id() == committed.log_id()
}

/// The current members.
struct Members {
    /// Joint consensus: a quorum needs a majority of the old voters and one of the new voters.
    joint: bool,
    voters: BTreeSet<u64>,
    all: BTreeMap<u64, String>,
}

fn current(metrics: &openraft::RaftMetrics<TypeConfig>) -> Members {
    let members = &metrics.membership_config;
    Members {
        joint: members.get_joint_config().len() > 1,
        voters: members.voter_ids().collect(),
        all: members
            .nodes()
            .map(|(node, at)| (*node, at.addr.clone()))
            .collect(),
    }
}

/// Plans addresses and new learners first, then new voters one by one, then removals one by one.
fn next_transition(
    me: u64,
    now: &Members,
    voters: &BTreeSet<u64>,
    all: &BTreeMap<u64, String>,
) -> Transition {
    // An interrupted change by a release up to 0.3.0 leaves the joint configuration, which
    // tolerates fewer failures. An empty change completes it.
    if now.joint {
        return Transition::Change {
            change: ChangeMembers::AddVoterIds(BTreeSet::new()),
            retain: true,
        };
    }
    let node = |addr: &String| BasicNode { addr: addr.clone() };
    let changed = all
        .iter()
        .find(|(id, addr)| now.all.get(id).is_some_and(|at| at != *addr));
    if let Some((id, addr)) = changed {
        let change = ChangeMembers::SetNodes(BTreeMap::from([(*id, node(addr))]));
        return Transition::Change {
            change,
            retain: true,
        };
    }
    if let Some((id, addr)) = all.iter().find(|(id, _)| !now.all.contains_key(id)) {
        let change = ChangeMembers::AddNodes(BTreeMap::from([(*id, node(addr))]));
        return Transition::Change {
            change,
            retain: true,
        };
    }
    if let Some(id) = voters.difference(&now.voters).next() {
        return Transition::Promote(*id);
    }
    // Other voters first: a leader that must leave is removed by its successor.
    let mut leaving = now.voters.difference(voters);
    if let Some(id) = leaving.clone().find(|id| **id != me) {
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([*id]));
        return Transition::Change {
            change,
            retain: all.contains_key(id),
        };
    }
    if leaving.next().is_some() {
        return Transition::TransferLeadership;
    }
    if let Some(id) = now.all.keys().find(|id| !all.contains_key(id)) {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([*id]));
        return Transition::Change {
            change,
            retain: false,
        };
    }
    Transition::Done
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(ids: &[u64]) -> BTreeMap<u64, String> {
        ids.iter().map(|id| (*id, format!("head-{id}:1"))).collect()
    }

    fn members(voters: &[u64], all: &[u64]) -> Members {
        Members {
            joint: false,
            voters: voters.iter().copied().collect(),
            all: named(all),
        }
    }

    fn transition(now: &Members, voters: &[u64], all: &[u64]) -> Transition {
        next_transition(1, now, &voters.iter().copied().collect(), &named(all))
    }

    #[test]
    fn new_head_is_a_learner_before_it_votes() {
        let change = ChangeMembers::AddNodes(named_nodes(&[2]));
        let expected = Transition::Change {
            change,
            retain: true,
        };
        assert_eq!(transition(&members(&[1], &[1]), &[1, 2], &[1, 2]), expected);
        assert_eq!(
            transition(&members(&[1], &[1, 2]), &[1, 2], &[1, 2]),
            Transition::Promote(2)
        );
        assert_eq!(
            transition(&members(&[1, 2], &[1, 2]), &[1, 2], &[1, 2]),
            Transition::Done
        );
    }

    #[test]
    fn voters_are_removed_one_by_one_and_the_leader_last() {
        let now = members(&[1, 2, 3], &[1, 2, 3]);
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([2]));
        assert_eq!(
            transition(&now, &[3], &[3]),
            Transition::Change {
                change,
                retain: false
            }
        );
        assert_eq!(
            transition(&members(&[1, 3], &[1, 3]), &[3], &[3]),
            Transition::TransferLeadership
        );
    }

    #[test]
    fn demoted_voter_stays_a_learner() {
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([2]));
        let expected = Transition::Change {
            change,
            retain: true,
        };
        assert_eq!(
            transition(&members(&[1, 2], &[1, 2]), &[1], &[1, 2]),
            expected
        );
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([2]));
        let expected = Transition::Change {
            change,
            retain: false,
        };
        assert_eq!(transition(&members(&[1], &[1, 2]), &[1], &[1]), expected);
    }

    fn named_nodes(ids: &[u64]) -> BTreeMap<u64, BasicNode> {
        named(ids)
            .into_iter()
            .map(|(id, addr)| (id, BasicNode { addr }))
            .collect()
    }
}
