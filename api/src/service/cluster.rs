//! Public information about the cluster, and its readiness.

use api_types::cluster::{ClusterInfo, Head, ReadyResponse};

use super::Service;
use super::error::public_text;
use crate::credentials::hex;

impl Service {
    /// Returns the name, the heads and the CA certificate of the cluster. Needs no token.
    pub(crate) fn show_cluster(&self) -> ClusterInfo {
        let (store, ca) = (self.store(), self.backend().cluster_ca());
        let (state, leader) = (store.read(), store.leader());
        let has_api = |node: &&model::node::Node| !node.info.api_addr.is_empty();
        let heads = state.raft_members().filter(has_api).map(|node| Head {
            id: node.id.0,
            name: node.name.clone(),
            url: format!("https://{}", node.info.api_addr),
            leader: leader == Some(node.id),
        });
        ClusterInfo {
            name: state.meta().name.clone(),
            id: state.meta().cluster.to_string(),
            version: env!("CARGO_PKG_VERSION").into(),
            api_version: api_types::VERSION.into(),
            heads: heads.collect(),
            ca_sha256: hex(&ca.sha256),
            ca_pem: ca.pem,
        }
    }

    /// Checks that a quorum responds, so that this head can process changes. Needs no token.
    pub(crate) async fn check_ready(&self) -> ReadyResponse {
        let mut reasons = Vec::new();
        if let Err(error) = self.check_quorum().await {
            reasons.push(public_text(&error));
        }
        if !self.state().is_initialized() {
            reasons.push("this head has not received the cluster's state yet".into());
        }
        let ready = reasons.is_empty();
        ReadyResponse { ready, reasons }
    }
}
