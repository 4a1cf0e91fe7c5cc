//! Tries the destinations of outputs before the program runs.
//!
//! An attempt fails here only if its outputs are certain to fail. A job may still open a folder of
//! its user, or create a bucket if it has a network.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use model::cluster::policy::Network;
use model::files::staging::{Location, Output, S3Object};
use safepath::{Kind, Root, Unwritable};
use transport::message::SecretFile;

use super::matches::join;
use super::s3::Bucket;
use super::{Transfer, TransferError, without_query};
use crate::uploads::UploadCache;

/// The outputs of one attempt that are tried.
const PROBES_MAX: usize = 16;

/// Why an output cannot be written now.
struct Obstacle {
    cause: String,
    is_certain: bool,
}

impl Transfer {
    /// Returns notes about the obstacles that the job itself may remove. Blocks.
    pub(crate) fn probe_outputs(
        &self,
        secrets: &[SecretFile],
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<Vec<String>, TransferError> {
        let entry = self.entry(cache)?;
        let staging = self.assignment.spec.staging.iter();
        let outputs = staging.flat_map(|staging| &staging.outputs);
        let mut buckets = BTreeSet::new();
        let mut notes = Vec::new();
        for output in outputs.filter(|output| !output.optional).take(PROBES_MAX) {
            let output = self.row(&entry).output(output)?;
            let obstacle = match output.location()? {
                Location::Volume(place) => self.probe_volume(place.volume, place.path, &output),
                Location::S3(object) if buckets.insert(object.bucket.to_owned()) => {
                    self.probe_bucket(object, secrets)
                }
                // HTTP has no request that tells whether a PUT would be accepted.
                Location::S3(_) | Location::Http(_) => None,
            };
            let Some(Obstacle { cause, is_certain }) = obstacle else {
                continue;
            };
            let subject = format!(
                "output {}:{}",
                output.path,
                without_query(&output.destination)
            );
            if is_certain {
                return Err(format!("{subject}: {cause}, so the task was not started").into());
            }
            notes.push(format!("{subject} will fail unless this changes: {cause}"));
        }
        Ok(notes)
    }

    fn probe_volume(&self, name: &str, path: &str, output: &Output) -> Option<Obstacle> {
        let volume = self.volume(name, true).ok()?;
        let mut name = output.appended_name();
        if output.path.contains(['*', '?', '[']) {
            name = "";
        }
        let target = join(path.trim_end_matches('/').as_ref(), name.as_ref());
        // A folder is merged into an existing one, whose subfolders may be writable.
        if volume
            .metadata(&target)
            .is_ok_and(|entry| entry.kind == Kind::Directory)
        {
            return None;
        }
        let folder = volume.unwritable_above(&target).ok()??;
        Some(Obstacle {
            cause: denial(&volume, &folder),
            is_certain: folder.owner != self.ids.uid(),
        })
    }

    fn probe_bucket(&self, object: S3Object<'_>, secrets: &[SecretFile]) -> Option<Obstacle> {
        let bucket = Bucket::of(object, secrets).ok()?;
        let failure = self
            .http()
            .ok()?
            .get_once(&|| bucket.probe_url(), None)
            .err()?;
        // An account that may only write is denied this request.
        let code = failure.s3_code?;
        if !["NoSuchBucket", "InvalidAccessKeyId"].contains(&&*code) {
            return None;
        }
        Some(Obstacle {
            cause: failure.message,
            is_certain: self.assignment.spec.network == Some(Network::None),
        })
    }
}

/// Says why the user of a volume cannot write in one of its folders.
pub(crate) fn denial(volume: &Root, folder: &Unwritable<'_>) -> String {
    let mut place = format!("its folder {:.200}", folder.path.to_string_lossy());
    if folder.path == Path::new("") {
        place = "its top folder".into();
    }
    if folder.is_read_only {
        return format!("read-only file system: on this volume, the node cannot write in {place}");
    }
    format!(
        "permission denied: on this volume, user ID {} may not write in {place}",
        volume.ids().uid()
    )
}
