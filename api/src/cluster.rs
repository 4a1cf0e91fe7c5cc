//! Public information about the cluster, and its readiness.

pub(crate) mod ca;
pub(crate) mod health;
pub(crate) mod policy;
pub(crate) mod raft;
pub(crate) mod safety;
pub(crate) mod snapshots;
pub(crate) mod software;
pub(crate) mod upgrade;
pub(crate) mod web;

use api_types::cluster::{ClusterInfo, Head, ReadyResponse};
use axum::extract::State;
use axum::http::StatusCode;
use ssh_key::private::Ed25519Keypair;
use ssh_key::{HashAlg, PrivateKey};

use crate::front_end::extract::Json;
use crate::service::Service;
use crate::service::error::public_text;

/// Show the name, the heads and the CA certificate of the cluster. Needs no token.
#[utoipa::path(
    get, path = "/cluster", tag = "cluster", responses((status = 200, body = ClusterInfo)),
)]
pub(crate) async fn show_cluster(State(service): State<Service>) -> Json<ClusterInfo> {
    Json(service.show_cluster())
}

/// Liveness probe: responds if the process runs. Needs no token.
#[utoipa::path(
    get, path = "/livez", tag = "cluster",
    responses((status = 200, body = String, content_type = "text/plain")),
)]
pub(crate) async fn is_alive() -> &'static str {
    "ok\n"
}

/// Readiness probe: checks that a quorum responds, so that this head can process changes. Needs no
/// token.
#[utoipa::path(
    get, path = "/readyz", tag = "cluster",
    responses((status = 200, body = ReadyResponse), (status = 503, body = ReadyResponse)),
)]
pub(crate) async fn is_ready(State(service): State<Service>) -> (StatusCode, Json<ReadyResponse>) {
    let response = service.check_ready().await;
    let status = if response.ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(response))
}

impl Service {
    /// Returns the name, the heads and the CA certificate of the cluster. Needs no token.
    pub(crate) fn show_cluster(&self) -> ClusterInfo {
        let store = self.store();
        let ca = self.backend().cluster_ca();
        let state = store.read();
        let leader = store.leader();
        let has_api = |node: &&model::nodes::Node| !node.info.api_addr.is_empty();
        let heads = state.raft_members().filter(has_api).map(|node| Head {
            id: node.id.0,
            name: node.name.clone(),
            url: format!("https://{}", node.info.api_addr),
            ssh_addr: Some(node.info.ssh_addr.clone()).filter(|addr| !addr.is_empty()),
            leader: leader == Some(node.id),
        });
        let host_key = self.ssh_host_key().map(PrivateKey::public_key);
        let fingerprint = host_key.map(|key| key.fingerprint(HashAlg::Sha256).to_string());
        let host_key = host_key.and_then(|key| key.to_openssh().ok());
        ClusterInfo {
            name: state.meta().name.clone(),
            id: state.meta().cluster.to_string(),
            version: env!("CARGO_PKG_VERSION").into(),
            api_version: api_types::VERSION.into(),
            heads: heads.collect(),
            ca_sha256: hex::encode(ca.sha256),
            ca_pem: ca.pem,
            ssh_host_key: host_key.unwrap_or_default(),
            ssh_host_key_fingerprint: fingerprint.unwrap_or_default(),
        }
    }

    /// The host key of the SSH gateway.
    pub(crate) fn ssh_host_key(&self) -> Option<&PrivateKey> {
        let derive = || Some(Ed25519Keypair::from_seed(&self.backend().ssh_host_key()?).into());
        self.ssh_host_key.get_or_init(derive).as_ref()
    }

    /// Checks that a quorum responds, so that this head can process changes. Needs no token.
    async fn check_ready(&self) -> ReadyResponse {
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
