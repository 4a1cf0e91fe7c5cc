//! Sends a stored image as an archive in the OCI layout, which `docker load` reads too.

use std::collections::BTreeSet;
use std::path::Path;

use api_types::files::stored_image::StoredImageQuery;
use axum::response::Response;
use bytes::Bytes;
use checksum::Sha256;
use model::files::record::Section;
use model::files::stored_image::{Layer, MANIFEST_TYPE, full_name, owner_of};
use model::files::upload::{Digest, Part, Upload};
use model::jobs::image::Reference;
use model::users::{Role, UserName};
use results::read::Packing;
use results::{Item, Kind};
use serde_json::json;

use crate::backend::files::ArchiveKind;
use crate::files::tasks::records::Output;
use crate::front_end::extract::Query;
use crate::history::audit_buffer::Outcome;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Service, blocking};

struct Export {
    service: Service,
    owner: UserName,
    packing: Packing,
    output: Output,
}

/// Download a stored image as a tar archive.
///
/// All who may run it can, and administrators. An interrupted archive has no end marker.
#[utoipa::path(
    get, path = "/stored-images:archive", tag = "files", params(StoredImageQuery),
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream")),
)]
pub(crate) async fn export_image(
    caller: Caller,
    Query(query): Query<StoredImageQuery>,
) -> Result<Response, Error> {
    caller.require_reading()?;
    let name = full_name(caller.name(), &format!("{:.1000}", query.name));
    let unknown = || Error::unknown("image", &name).with_hint("`goctl images stored` lists yours");
    let state = caller.service.linearizable_snapshot().await?.data;
    let reference = Reference::parse(&name).map_err(|_| unknown())?;
    let (id, upload) = state
        .stored_image(&reference.to_string())
        .ok_or_else(unknown)?;
    let owner = owner_of(&name).ok_or_else(unknown)?;
    if state.check_image_access(caller.name(), &name).is_err() {
        if !caller.has_role(Role::Admin) {
            return Err(unknown());
        }
        caller.start_event(&name).finish(Outcome::Done);
    }
    if !upload.is_complete {
        return Err(Error::conflict(
            format!("the heads lack a part of {name}"),
            "push it again",
        ));
    }
    let permits = (
        caller.stream_permit()?,
        caller.permit(&caller.service.admission.task_reads)?,
    );
    let upload = upload.clone();
    let service = caller.service.clone();
    Ok(Output::respond(&caller, None, permits, |output| {
        let packing = Packing::new(ArchiveKind::Tar);
        Box::pin(
            Export {
                service,
                owner,
                packing,
                output,
            }
            .send(reference, id, upload),
        )
    }))
}

impl Export {
    async fn send(mut self, name: Reference, id: Digest, upload: Upload) -> Result<(), Error> {
        let (image, config) = upload
            .image()
            .zip(upload.blobs().next())
            .ok_or_else(damaged)?;
        let manifest = image.manifest(config);
        let index = json!({
            "schemaVersion": 2,
            "manifests": [{
                "mediaType": MANIFEST_TYPE,
                "digest": id.to_string(),
                "size": manifest.len(),
                "annotations": { "io.containerd.image.name": name.to_string() },
            }],
        });
        let for_docker = json!([{
            "Config": path_of(config.digest),
            "RepoTags": Vec::from_iter(name.tag().map(|_| name.to_string())),
            "Layers": Vec::from_iter(image.layers.iter().map(|layer| path_of(layer.digest))),
        }]);
        let uploads = self.service.backend().uploads();
        let files = [
            (
                "oci-layout".into(),
                Bytes::from(r#"{"imageLayoutVersion":"1.0.0"}"#),
            ),
            ("index.json".into(), index.to_string().into()),
            ("manifest.json".into(), for_docker.to_string().into()),
            (path_of(id), manifest.into()),
            (
                path_of(config.digest),
                uploads.read(self.owner.clone(), config).await?,
            ),
        ];
        for (path, content) in files {
            self.add(&path, 0, content.len() as u64, content).await?;
        }
        let mut sent = BTreeSet::new();
        for (layer, parts) in Vec::from_iter(upload.layers()) {
            if sent.insert(layer.digest) {
                self.add_layer(layer, parts).await?;
            }
        }
        self.output
            .send(self.packing.finish("").map_err(|_| damaged())?)
            .await;
        Ok(())
    }

    async fn add_layer(&mut self, layer: Layer, parts: &[Part]) -> Result<(), Error> {
        let mut hash = Sha256::default();
        let mut offset = 0;
        for part in parts {
            let packed = self
                .service
                .backend()
                .uploads()
                .read(self.owner.clone(), part.blob)
                .await?;
            let inflate = move || {
                image_archive::inflate(&packed).map(|bytes| {
                    hash.update(&bytes);
                    (hash, bytes)
                })
            };
            let (continued, content) = blocking::run_if(true, inflate)
                .await?
                .map_err(|_| damaged())?;
            let length = content.len() as u64;
            self.add(&path_of(layer.digest), offset, layer.size, content.into())
                .await?;
            hash = continued;
            offset += length;
        }
        if Digest(hash.finalize()) != layer.digest {
            return Err(damaged());
        }
        Ok(())
    }

    /// Adds a section of a file of this size.
    async fn add(
        &mut self,
        path: &str,
        offset: u64,
        size: u64,
        content: Bytes,
    ) -> Result<(), Error> {
        let section = Section {
            offset,
            length: content.len(),
            size,
            ..Section::default()
        };
        let item = Item {
            content,
            ..Item::new(path, Kind::File(section))
        };
        let added = if offset == 0 {
            self.packing.begin(Path::new(path), &item).map(drop)
        } else {
            self.packing.append(&item)
        };
        added.map_err(|_| damaged())?;
        if let Some(chunk) = self.packing.chunk() {
            self.output.send(chunk).await;
        }
        Ok(())
    }
}

fn path_of(digest: Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn damaged() -> Error {
    Error::conflict(
        "a layer of the image does not match its digest",
        "push it again",
    )
}
