//! The files of a certificate of the site.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use transport::tls::SiteCertificate;

/// Bytes of a chain or a key.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// An item of `node.site_certificates`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificateFiles {
    /// The certificate, followed by those of its issuers.
    pub chain: PathBuf,
    /// Its private key. It may be in the file of the chain.
    pub key: PathBuf,
}

impl CertificateFiles {
    /// Reads both files. The error names the file.
    pub(crate) fn load(&self) -> Result<SiteCertificate, String> {
        SiteCertificate::parse(&read(&self.chain)?, &read(&self.key)?).map_err(|reason| {
            format!(
                "{} with the key {}: {reason}",
                self.chain.display(),
                self.key.display()
            )
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let failed = |error| format!("{}: {error}", path.display());
    let metadata = path.metadata().map_err(failed)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(format!("{}: not a file in PEM", path.display()));
    }
    std::fs::read(path).map_err(failed)
}
