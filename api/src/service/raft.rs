//! The Raft group: status, membership and leadership.

use api_types::cluster::raft::{RaftStatus, StateHash, TransferRequest};
use api_types::nodes::{Node, RaftMemberRequest};
use model::command::{Command, SetRaftRole};
use model::users::{Role, Scope};
use tokio::time::timeout;

use super::caller::Caller;
use super::convert;
use super::error::Error;
use super::nodes::find_node;
use crate::backend::BackendError;
use crate::limits::NODE_TIMEOUT;

impl Caller {
    /// Returns the status of the Raft group, as this head sees it. For operators.
    pub(crate) fn raft_status(&self) -> Result<RaftStatus, Error> {
        self.require(Scope::Admin, Role::Operator)?;
        let status = self.service.backend().raft_status();
        Ok(convert::node::raft(&self.service.state(), &status))
    }

    /// Computes a hash of the replicated state on this head. For operators.
    pub(crate) async fn state_hash(&self) -> Result<StateHash, Error> {
        self.require(Scope::Admin, Role::Operator)?;
        let (index, hash) = self.service.backend().state_hash().await?;
        Ok(convert::node::state_hash(
            self.service.backend().raft_status().node,
            index,
            hash,
        ))
    }

    /// Sets the Raft role that a head should have. For administrators.
    pub(crate) async fn put_raft_member(
        &self,
        name: String,
        request: RaftMemberRequest,
    ) -> Result<Node, Error> {
        let node = find_node(&self.service.state(), &name)?.id;
        let raft_role = convert::node::raft_role_from_api(request.raft_role);
        let state = self
            .apply_and_read(Command::SetRaftRole(SetRaftRole { node, raft_role }))
            .await?;
        self.service.node(&state, node)
    }

    /// Transfers leadership to another head. Send this request to the leader. For administrators.
    pub(crate) async fn transfer_leadership(
        &self,
        request: TransferRequest,
    ) -> Result<RaftStatus, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let state = self.service.state();
        let to = request.to.as_deref().map(|name| find_node(&state, name));
        let to = to
            .transpose()
            .map_err(|error| error.with_field("to"))?
            .map(|node| node.id);
        let result = timeout(NODE_TIMEOUT, self.service.backend().transfer_leadership(to)).await;
        let timed_out = || BackendError::Rejected("leadership transfer timed out".into());
        result.unwrap_or_else(|_| Err(timed_out()))?;
        let status = self.service.backend().raft_status();
        Ok(convert::node::raft(&self.service.state(), &status))
    }
}
