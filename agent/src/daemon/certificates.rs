//! Renews the certificate of this node, and follows a rotation of the CA.
//!
//! A head signs its own certificate, so that a cluster also starts after all certificates have
//! expired. Workers, and heads that have missed a rotation, ask a head (`renewals.rs`).

use std::sync::Arc;
use std::time::Duration;

use agent_core::backoff::Backoff;
use agent_core::clock;
use agent_core::error_chain::error_chain;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::cluster::certificate::{CA_KEY_AAD, NodeCertificate};
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::{Millis, NodeId, State};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::message::{RenewRequest, RenewResponse};
use transport::tls::{CLOCK_SKEW, Ca, CaCertificate, HttpsCertificate, NodeKey};
use transport::{Endpoint, Identity, TransportError};

use crate::bootstrap::certificate_names;
use crate::config::NodeConfig;
use crate::error::AgentError;
use crate::identity::{self, DataDir};

/// Delay after each attempt to renew.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(200),
    max: Duration::from_secs(5),
};
/// Longest time between two readings of the wall clock, which may be set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
/// The next head is asked after this time without a new certificate.
const NEXT_HEAD_DELAY: Duration = Duration::from_millis(250);
/// Timeout for the response of one head.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The certificates of a running node.
pub(super) struct Certificates {
    dir: DataDir,
    node: NodeId,
    names: Vec<String>,
    endpoint: Arc<Endpoint>,
    https: Arc<HttpsCertificate>,
    /// `None` on a worker.
    ca: Option<watch::Sender<Arc<Ca>>>,
}

impl Certificates {
    /// Reads the CA of a head, and renews the head's certificate if that is due.
    pub(super) fn open(
        config: &NodeConfig,
        dir: &DataDir,
        endpoint: Arc<Endpoint>,
    ) -> Result<Certificates, AgentError> {
        let own = endpoint.identity();
        let ca = match own.role {
            NodeRole::Head => Some(Ca::from_pem(&own.ca_pem, &identity::read(&dir.ca_key())?)?),
            NodeRole::Worker => None,
        };
        let certificates = Certificates {
            dir: dir.clone(),
            node: own.node,
            names: certificate_names(config),
            https: HttpsCertificate::new(&own)?,
            endpoint,
            ca: ca.map(|ca| watch::Sender::new(Arc::new(ca))),
        };
        if let Err(error) = certificates.sign_own(None) {
            tracing::warn!(error = describe(&error), "cannot renew the certificate");
        }
        Ok(certificates)
    }

    /// The CA and its changes; `None` on a worker.
    pub(super) fn ca(&self) -> Option<watch::Receiver<Arc<Ca>>> {
        self.ca.as_ref().map(watch::Sender::subscribe)
    }

    /// The certificate of the REST API.
    pub(super) fn https(&self) -> Arc<HttpsCertificate> {
        self.https.clone()
    }

    /// Keeps the certificate up to date. Never returns.
    pub(super) async fn run(self, raft: Option<raft::RaftNode>) {
        let (mut failures, mut last_error) = (0_u32, None);
        loop {
            let is_requested = tokio::select! {
                () = self.endpoint.renewal_requested() => true,
                () = self.wait_due() => false,
                () = self.wait_ca_changed(raft.as_ref()) => false,
            };
            let renewed = self.renew(raft.as_ref(), is_requested).await;
            let is_done = matches!(renewed, Ok(true)) && !self.is_due();
            failures = if is_done {
                0
            } else {
                failures.saturating_add(1)
            };
            let error = renewed.err().map(|error| describe(&error));
            if let Some(new) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(error = new, "cannot renew the certificate");
            }
            last_error = error;
            sleep(BACKOFF.delay(failures)).await;
        }
    }

    fn current(&self) -> NodeCertificate {
        *self.endpoint.certificate().borrow()
    }

    /// Also true if a head has other names now, or if its clock was wrong when it signed.
    fn is_due(&self) -> bool {
        let (own, now) = (self.current(), clock::now());
        let skew = Millis::seconds(CLOCK_SKEW.as_secs());
        let is_wrong =
            || now.plus(skew) < own.issued_at() || !self.endpoint.identity().has_names(&self.names);
        now >= own.renew_at(self.node) || self.ca.is_some() && is_wrong()
    }

    async fn wait_due(&self) {
        while !self.is_due() {
            let left = self.current().renew_at(self.node).since(clock::now());
            sleep(Duration::from_millis(left.0).min(CLOCK_INTERVAL)).await;
        }
    }

    /// Waits until the state has a newer CA than this head uses.
    async fn wait_ca_changed(&self, raft: Option<&raft::RaftNode>) {
        let (Some(raft), Some(ca)) = (raft, &self.ca) else {
            return std::future::pending().await;
        };
        let (signer, own) = (ca.borrow().signer().generation, self.current().profile);
        loop {
            let index = raft.applied();
            let wanted = raft.read().authority().profile();
            if wanted.signed_by > signer.min(own.signed_by) || wanted.trusts > own.trusts {
                return;
            }
            raft.wait_applied(index).await;
        }
    }

    /// Returns true if something has changed.
    async fn renew(
        &self,
        raft: Option<&raft::RaftNode>,
        is_requested: bool,
    ) -> Result<bool, AgentError> {
        let state = raft.map(|raft| raft.read());
        if self.sign_own(state.as_deref())? {
            return Ok(true);
        }
        drop(state);
        Ok((is_requested || self.is_due()) && self.request_certificate().await?)
    }

    /// On a head, takes over the CA of the state, and signs a certificate if the head needs one.
    fn sign_own(&self, state: Option<&State>) -> Result<bool, AgentError> {
        let Some(shared) = &self.ca else {
            return Ok(false);
        };
        let mut ca = shared.borrow().clone();
        let rotation = state.and_then(|state| state.authority().rotation.as_ref());
        if let Some(rotation) = rotation.filter(|new| new.generation > ca.signer().generation) {
            let cipher = ca.secret_cipher();
            let keys = cipher.and_then(|it| it.decrypt_for(CA_KEY_AAD, &rotation.ciphertext));
            let keys = keys.and_then(|keys| String::from_utf8(keys).ok());
            let keys = keys.ok_or_else(|| invalid("cannot decrypt the key of the new CA"))?;
            ca = Arc::new(Ca::from_pem(&ca.cert_pem(), &keys)?);
            identity::write(&self.dir.ca_key(), keys.as_bytes(), 0o600)?;
            shared.send_replace(ca.clone());
        }
        if ca.is_outdated() {
            return Ok(false);
        }
        let (own, profile) = (self.endpoint.identity(), self.current().profile);
        let wanted = state.map_or(0, |state| state.authority().profile().trusts);
        let newer = |it: &&CaCertificate| it.generation == wanted && wanted > profile.trusts;
        let trusted = ca.generations().find(newer).unwrap_or(ca.trusted());
        let request = NodeKey::from_pem(&own.key_pem)?.csr_pem()?;
        let cert_pem = ca.sign(&request, own.node, own.role, &self.names, profile.lifetime)?;
        self.install(cert_pem, trusted.pem.clone())
    }

    /// Asks the heads, one shortly after the other, until one issues a better certificate.
    async fn request_certificate(&self) -> Result<bool, AgentError> {
        let own = self.endpoint.identity();
        let ca = CaCertificate::from_pem(&own.ca_pem)?.fingerprint;
        let request = &RenewRequest {
            node: own.node,
            request_pem: NodeKey::from_pem(&own.key_pem)?.csr_pem()?,
            names: self.names.clone(),
        };
        let mut heads = self.dir.load()?.head_addrs();
        let first = own.node.0.checked_rem(heads.len() as u64).unwrap_or(0);
        heads.rotate_left(usize::try_from(first).unwrap_or(0));
        let mut responses = FuturesUnordered::new();
        for (head, position) in heads.into_iter().zip(0_u32..) {
            responses.push(async move {
                sleep(NEXT_HEAD_DELAY * position).await;
                let response = timeout(REQUEST_TIMEOUT, ask(&head.addr, ca, request)).await;
                response.unwrap_or_else(|_| Err(no_response(&head.addr)))
            });
        }
        let (mut is_answered, mut errors) = (false, Vec::new());
        while let Some(response) = responses.next().await {
            match response {
                Ok(RenewResponse::Issued {
                    certificate_pem,
                    ca_pem,
                }) => match self.install(certificate_pem, ca_pem)? {
                    true => return Ok(true),
                    false => is_answered = true,
                },
                Ok(RenewResponse::Rejected(reason)) => {
                    errors.push(TransportError::Forbidden(reason));
                }
                Err(error) => errors.push(error),
            }
        }
        match errors.into_iter().next().filter(|_| !is_answered) {
            Some(error) => Err(error.into()),
            None => Ok(false),
        }
    }

    /// Stores and uses a certificate, unless the current one is as good. Returns true if it does.
    fn install(&self, cert_pem: String, ca_pem: String) -> Result<bool, AgentError> {
        let new = Identity {
            cert_pem,
            ca_pem,
            ..self.endpoint.identity()
        };
        let (profile, own) = (new.certificate()?.profile, self.current().profile);
        // A head whose clock was ahead may have issued the current one.
        let skew = Millis::seconds(CLOCK_SKEW.as_secs());
        let is_early = new.certificate()?.issued_at().plus(skew) < self.current().issued_at();
        if !(profile.supersedes(&own) || (profile == own && (is_early || self.is_due()))) {
            return Ok(false);
        }
        // First, because it checks that the certificate is for this node's key.
        self.https.replace(&new)?;
        // After a crash in between, the new certificate is also valid with the old CA.
        identity::write(&self.dir.certificate(), new.cert_pem.as_bytes(), 0o644)?;
        identity::write(&self.dir.ca(), new.ca_pem.as_bytes(), 0o644)?;
        if let Some(shared) = &self.ca {
            let keys = shared.borrow().key_pem();
            shared.send_replace(Arc::new(Ca::from_pem(&new.ca_pem, &keys)?));
        }
        self.endpoint.set_identity(new)?;
        let (signed_by, trusts) = (profile.signed_by, profile.trusts);
        let lifetime_seconds = profile.lifetime.0 / 1_000;
        tracing::info!(signed_by, trusts, lifetime_seconds, "certificate renewed");
        Ok(true)
    }
}

async fn ask(
    addr: &str,
    ca: [u8; 32],
    request: &RenewRequest,
) -> Result<RenewResponse, TransportError> {
    let connection = transport::join::dial_for_renewal(addr, ca).await?;
    let mut stream = connection.open().await?;
    stream.sender.send(request).await?;
    stream.sender.finish()?;
    let response = stream.receiver.receive().await?;
    connection.close("done");
    response.ok_or_else(|| no_response(addr))
}

fn no_response(addr: &str) -> TransportError {
    TransportError::Unreachable {
        addr: addr.into(),
        reason: "no response".into(),
    }
}

fn invalid(reason: &str) -> TransportError {
    TransportError::Certificate(reason.into())
}

fn describe(error: &AgentError) -> String {
    match error {
        // Its own message is about loading.
        AgentError::Identity(file) => error_chain(file),
        other => error_chain(other),
    }
}
