//! Changes the settings of the CA, and records the certificates of nodes.

use alloc::format;
use alloc::sync::Arc;

use crate::apply::{ApplyContext, invalid};
use crate::cluster::certificate::{
    Authority, CaChange, CaRotation, LIFETIME_MAX, LIFETIME_MIN, ReportCertificate,
};
use crate::command::{Rejection, Reply};
use crate::table::RecordKey;

impl ApplyContext<'_> {
    pub(in crate::apply) fn change_ca(&mut self, change: CaChange) -> Result<Reply, Rejection> {
        let mut authority = Authority::clone(&self.state.authority);
        match change {
            CaChange::SetLifetime(lifetime) => {
                if !(LIFETIME_MIN..=LIFETIME_MAX).contains(&lifetime) || lifetime.0 % 1_000 != 0 {
                    let (min, max) = (LIFETIME_MIN.0 / 1_000, LIFETIME_MAX.0 / 1_000);
                    let message = format!("must be {min} to {max} seconds");
                    return Err(invalid("certificate_lifetime_seconds", message));
                }
                authority.lifetime = lifetime;
            }
            CaChange::StartRotation(rotation) => {
                if authority.rotation_in_progress().is_some()
                    || rotation.generation <= authority.profile().signed_by
                {
                    let what = "another rotation of the CA is in progress".into();
                    return Err(Rejection::Conflict { what });
                }
                authority.rotation = Some(CaRotation {
                    started_at: self.now(),
                    finished_at: None,
                    ..rotation
                });
            }
            CaChange::FinishRotation(generation) => {
                let rotation = authority.rotation.as_mut();
                let Some(rotation) = rotation.filter(|last| last.generation == generation) else {
                    let what = "no rotation of the CA is in progress".into();
                    return Err(Rejection::Conflict { what });
                };
                rotation.finished_at.get_or_insert(self.now());
            }
        }
        self.state.authority = Arc::new(authority);
        self.mark_dirty(RecordKey::Authority);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn report_certificate(
        &mut self,
        report: ReportCertificate,
    ) -> Result<Reply, Rejection> {
        let mut node = self.node(report.node)?;
        node.certificate = Some(report.certificate);
        self.put_node(node);
        Ok(Reply::Done)
    }
}
