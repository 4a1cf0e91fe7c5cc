//! Describes paths of a volume by the sizes and times of their files, for the plan of a study.

use checksum::Sha256;
use model::files::fingerprint::Fingerprint;
use safepath::{Kind, Metadata};
use transport::message::{FileError, FilesResponse};

use super::error::FileErrorResponse;
use super::target::FileTarget;

/// Keeps a response with long paths in its messages within one frame.
const TEXT_CHARS_MAX: usize = 200;

#[derive(Default)]
struct Sum {
    /// Does not depend on the order in which a directory lists its entries.
    digests: u128,
    changed_at: i64,
    outward_link: Option<String>,
}

pub(super) fn of(
    target: &FileTarget,
    paths: &[String],
) -> Result<FilesResponse, FileErrorResponse> {
    let sums = target.root.fold_metadata(paths, Sum::add)?.into_iter();
    let found = sums.map(|sum| match sum.map_err(FileErrorResponse::from) {
        Ok(sum) => Fingerprint::Found {
            digest: sum.digests.to_be_bytes(),
            changed_at: sum.changed_at,
            outward_link: sum.outward_link,
        },
        Err(error) if error.code == FileError::NotFound => Fingerprint::Missing,
        Err(error) => Fingerprint::Unreadable(format!("{:.TEXT_CHARS_MAX$}", error.message)),
    });
    Ok(FilesResponse::Fingerprints(found.collect()))
}

impl Sum {
    fn add(&mut self, found: &Metadata<'_>) {
        let mut hash = Sha256::default();
        hash.update(found.path);
        match found.kind {
            Kind::File => {
                hash.update(b"\0file");
                hash.update(&found.size.to_be_bytes());
                hash.update(&found.modified.0.to_be_bytes());
                hash.update(&found.modified.1.to_be_bytes());
            }
            Kind::Link => {
                hash.update(b"\0link");
                hash.update(&found.target);
            }
            _ => hash.update(b"\0"),
        }
        let digest = hash.finalize().first_chunk().copied().unwrap_or_default();
        self.digests = self.digests.wrapping_add(u128::from_be_bytes(digest));
        self.changed_at = self.changed_at.max(found.changed_at);
        let mut parts = found.target.split(|byte| *byte == b'/');
        if found.target.starts_with(b"/") || parts.any(|part| part == b"..") {
            let path = safepath::escape(found.path);
            self.outward_link = Some(format!("{path:.TEXT_CHARS_MAX$}"));
        }
    }
}
