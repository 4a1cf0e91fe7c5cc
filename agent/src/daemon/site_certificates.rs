//! Keeps the certificates of the site in step with their files.
//!
//! Files that cannot be used stop no head. It serves the last good certificate, and reports them.

use std::sync::Arc;
use std::time::Duration;

use model::{Millis, Timestamp};
use tokio::sync::watch;
use transport::tls::{HttpsCertificate, SiteCertificate};

use crate::config::CertificateFiles;

const READ_INTERVAL: Duration = Duration::from_secs(5);
/// The expiry is reported this long before, or else for the last [`WARNING_DIVISOR`]th of a short
/// lifetime. Certbot renews earlier than both.
const WARNING_TIME_MAX: Millis = Millis::seconds(21 * 86_400);
const WARNING_DIVISOR: u64 = 5;

/// The configured certificates, each as it was last read with success.
pub(super) struct SiteCertificates {
    entries: Vec<(CertificateFiles, Option<SiteCertificate>)>,
    https: Arc<HttpsCertificate>,
    /// What is wrong with the first certificate that has a problem.
    pub(super) problem: watch::Sender<Option<String>>,
}

impl SiteCertificates {
    pub(super) fn load(files: &[CertificateFiles], https: Arc<HttpsCertificate>) -> Self {
        SiteCertificates {
            entries: files.iter().map(|files| (files.clone(), None)).collect(),
            https,
            problem: watch::Sender::new(None),
        }
        .reload()
    }

    /// Reads the files at intervals. Never returns.
    pub(super) async fn watch(mut self) {
        while !self.entries.is_empty() {
            tokio::time::sleep(READ_INTERVAL).await;
            let Ok(reloaded) = tokio::task::spawn_blocking(|| self.reload()).await else {
                break;
            };
            self = reloaded;
        }
        std::future::pending().await
    }

    fn reload(mut self) -> Self {
        let mut problem = None;
        for (files, current) in &mut self.entries {
            let found = match files.load() {
                Ok(new) => expiry_warning(current.insert(new), agent_core::clock::now())
                    .map(|text| format!("{}: {text}", files.chain.display())),
                Err(reason) => Some(reason),
            };
            problem = problem.or(found);
        }
        let usable = self
            .entries
            .iter()
            .filter_map(|(_, current)| current.clone());
        self.https.replace_site(usable.collect());
        if self.problem.send_replace(problem.clone()) != problem
            && let Some(problem) = problem
        {
            tracing::warn!(problem, "a certificate of the site must be replaced");
        }
        self
    }
}

fn expiry_warning(certificate: &SiteCertificate, now: Timestamp) -> Option<String> {
    let lifetime = certificate.expires_at.since(certificate.issued_at);
    let left = certificate.expires_at.since(now);
    if left == Millis(0) {
        return Some("it has expired".into());
    }
    (left < WARNING_TIME_MAX.min(Millis(lifetime.0 / WARNING_DIVISOR)))
        .then(|| format!("it expires within {} d", left.0.div_ceil(86_400_000)))
}
