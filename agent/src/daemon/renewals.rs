//! Server side of renewing a certificate.
//!
//! Callers present no certificate, because theirs may have expired or be of a former CA. A node
//! gets one only for the key with which it has joined, so the response is of no use to others.
//! Nothing is written to the log, and no quorum is needed: the caller may be a head that it lacks.

use std::sync::Arc;

use model::State;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use tokio::sync::watch;
use tokio::time::timeout;
use transport::Connection;
use transport::message::{RenewRequest, RenewResponse};
use transport::tls::{Ca, request_key_hash};

use super::join::{REQUEST_TIMEOUT, receive, respond};

/// Handles one request on a connection of the renew protocol.
pub(super) async fn serve(
    connection: Connection,
    raft: &raft::RaftNode,
    ca: &watch::Receiver<Arc<Ca>>,
) {
    if let Ok(Ok((request, stream))) = timeout(REQUEST_TIMEOUT, receive(&connection)).await {
        let ca = ca.borrow().clone();
        let response = issue(&raft.read(), &ca, &request).unwrap_or_else(RenewResponse::Rejected);
        let sent = timeout(REQUEST_TIMEOUT, respond(&connection, stream, &response)).await;
        if let Ok(Err(error)) = sent {
            tracing::debug!(%error, "renewal aborted");
        }
    }
    connection.close("renewal finished");
}

fn issue(state: &State, ca: &Ca, request: &RenewRequest) -> Result<RenewResponse, String> {
    let key_hash = request_key_hash(&request.request_pem).map_err(|error| error.to_string())?;
    let Some(node) = (state.node(request.node)).filter(|node| node.key_hash == key_hash) else {
        let remedy = "if it was removed, join again with an empty data directory";
        return Err(format!("the cluster has no node with this key; {remedy}"));
    };
    // Its disk may be lost, and a head certificate would outlast the rotation of the CA.
    if node.role == NodeRole::Head && state.fence().is_some_and(|it| it.excludes(node.id)) {
        return Err("a recovery has excluded this head: remove the node and join it again".into());
    }
    if ca.is_outdated() {
        return Err("this head has not yet received the new CA".into());
    }
    let (pem, lifetime) = (&request.request_pem, state.authority().lifetime);
    let signed = ca.sign(pem, node.id, node.role, &request.names, lifetime);
    Ok(RenewResponse::Issued {
        certificate_pem: signed.map_err(|error| error.to_string())?,
        ca_pem: ca.cert_pem(),
    })
}

#[cfg(test)]
mod tests {
    use model::cluster::policy::Timeouts;
    use model::cluster::recovery::Recover;
    use model::command::InitCluster;
    use model::nodes::NodeInfo;
    use model::{ClusterId, Command, EntryMeta, JobId, LogIndex, NodeId, Reply, Timestamp};
    use transport::tls::NodeKey;

    use super::*;

    fn apply(state: &mut State, index: u64, command: Command) {
        let (index, time) = (LogIndex(index), Timestamp(index));
        let (reply, _) = state.apply(EntryMeta { index, time }, command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    #[test]
    fn head_that_a_recovery_has_excluded_gets_no_certificate() {
        let (cluster, mut state) = (ClusterId([7; 16]), State::default());
        let ca = Ca::create(cluster).unwrap();
        let (old, new) = (NodeKey::generate().unwrap(), NodeKey::generate().unwrap());
        let renew = |state: &State, node: u64, key: &NodeKey| {
            let request = RenewRequest {
                node: NodeId(node),
                request_pem: key.csr_pem().unwrap(),
                names: Vec::new(),
            };
            issue(state, &ca, &request)
        };
        let init = InitCluster {
            cluster,
            name: "test".into(),
            head_name: "h1".into(),
            head_key: old.public_hash(),
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        };
        apply(&mut state, 2, Command::InitCluster(init));
        renew(&state, 1, &old).unwrap();

        let recover = Recover {
            head: NodeId(500),
            name: "h2".into(),
            info: NodeInfo::default(),
            key_hash: new.public_hash(),
            next_job: JobId(100),
            request: "restore".into(),
        };
        apply(&mut state, 500, Command::Recover(Box::new(recover)));
        let error = renew(&state, 1, &old).unwrap_err();
        assert!(error.contains("a recovery has excluded"), "{error}");
        renew(&state, 500, &new).unwrap();
    }
}
