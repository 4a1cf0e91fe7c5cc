//! Sends the container of a succeeded job to the heads, as an image of its owner.

use std::collections::BTreeSet;
use std::io::{self, Seek};

use agent_core::attempt_dir::AttemptDir;
use image_archive::{ImageArchive, Part, pack_layer};
use model::files::stored_image::{ImageDraft, architecture};
use model::files::upload::{Blob, Digest};
use runtime::Runtime;
use transport::message::UploadOperation;

use super::AttemptUploads;
use super::spool::Spool;

impl AttemptUploads {
    /// Blocks.
    pub(crate) fn save_image(&self, runtime: &dyn Runtime, dir: &AttemptDir) -> io::Result<()> {
        let spool = || Spool::create(&self.cache.dir, self.cache.store.min_free());
        let (mut exported, mut packed) = (spool()?, spool()?);
        let settings = self
            .block_on(runtime.export_container(dir, &mut exported))?
            .map_err(io::Error::other)?;
        let architecture = architecture(std::env::consts::ARCH);
        let mut known = BTreeSet::new();
        for (owner, id) in self.assignment.spec.images().stored() {
            if owner == self.assignment.owner {
                known.extend(
                    self.describe(id)?
                        .layers()
                        .map(|(layer, _)| layer.digest.to_string()),
                );
            }
        }
        let layers = ImageArchive::open(exported.file, &[architecture.into()], None)
            .and_then(|archive| archive.pack(&known, &mut packed));
        // With the store of containerd, the archive lacks layers that came from another image.
        let layers = layers.or_else(|error| {
            tracing::info!(%error, "the container is saved as a single layer");
            let mut files = spool()?;
            packed = spool()?;
            self.block_on(runtime.export_files(dir, &mut files))?
                .map_err(io::Error::other)?;
            files.file.rewind()?;
            pack_layer(&mut files.file, &mut packed, &mut 0).map(|layer| vec![layer])
        })?;
        let config =
            serde_json::json!({ "os": "linux", "architecture": architecture, "config": settings });
        let blob = |part: &Part| Blob {
            digest: Digest(part.digest),
            size: part.size,
        };
        let mut draft = ImageDraft {
            config: config.to_string(),
            layers: Vec::new(),
        };
        for layer in &layers {
            let digest = Digest::parse(&layer.digest).ok_or(io::ErrorKind::InvalidData)?;
            draft
                .layers
                .push((digest, layer.size, layer.parts.iter().map(blob).collect()));
        }
        let parts = Vec::from_iter(layers.into_iter().flat_map(|layer| layer.parts));
        self.send_missing(
            &UploadOperation::SaveImage(draft),
            &Vec::from_iter(parts.iter().map(blob)),
            |index| parts[index].read(&packed.file),
        )
    }
}
