//! Turns an image that a user or a node offers into the one that the heads store.
//!
//! The head writes manifest and configuration itself. So they name no foreign address and no other
//! layers, and the image has an ID that no other on a node has.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::command::{ChangeImage, ImageChange};
use model::files::stored_image::{ImageDraft, LABEL, Layer, StoredImage, architecture, full_name};
use model::files::upload::{Blob, Digest};
use model::limits::{IMAGE_LAYERS_MAX, UPLOAD_PARTS_MAX};
use model::nodes::RuntimeKind;
use model::users::UserName;
use model::{Command, Rejection, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Nodes accept no larger one.
const CONFIG_BYTES_MAX: usize = 250 << 10;

/// An image that is being stored.
pub struct NewImage {
    /// The id of its upload.
    pub id: Digest,
    /// Its first part, which the head must write.
    pub config: (Blob, Bytes),
    /// Lets the heads accept its parts; `None` if they do already.
    pub create: Option<Command>,
    /// Gives it its name, once no part is missing.
    pub complete: Command,
    pub(in crate::files) name: model::jobs::image::Reference,
}

#[derive(Deserialize)]
struct Config {
    architecture: String,
    os: String,
    config: Option<Settings>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    user: Option<String>,
    env: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    working_dir: Option<String>,
    stop_signal: Option<String>,
    volumes: Option<BTreeMap<String, BTreeMap<String, ()>>>,
    labels: Option<BTreeMap<String, String>>,
}

impl Settings {
    /// Some tools write empty values, and others omit them. An image has the same ID with both.
    fn without_empty(self) -> Settings {
        fn filled<T: Default + PartialEq>(value: Option<T>) -> Option<T> {
            value.filter(|value| *value != T::default())
        }
        Settings {
            user: filled(self.user),
            env: filled(self.env),
            entrypoint: filled(self.entrypoint),
            cmd: filled(self.cmd),
            working_dir: filled(self.working_dir),
            stop_signal: filled(self.stop_signal),
            volumes: filled(self.volumes),
            labels: self.labels,
        }
    }
}

impl NewImage {
    /// Checks a draft, and completes it with the layers that its owner has.
    ///
    /// # Errors
    /// If it is invalid, or no node could run it.
    pub fn new(
        state: &State,
        user: &UserName,
        name: &str,
        draft: ImageDraft,
    ) -> Result<NewImage, Rejection> {
        let name = state.new_image_name(user, &full_name(user, name))?;
        if draft.config.len() > CONFIG_BYTES_MAX
            || !(1..=IMAGE_LAYERS_MAX).contains(&draft.layers.len())
        {
            return Err(invalid(format!(
                "must have 1 to {IMAGE_LAYERS_MAX} layers, and at most 250K of configuration"
            )));
        }
        let Config {
            architecture,
            os,
            config,
        } = serde_json::from_str(&draft.config)
            .map_err(|error| invalid(format!("its configuration: {:.200}", error.to_string())))?;
        if os != "linux" || !architectures(state).contains(&architecture) {
            return Err(invalid(format!(
                "no node with Docker runs {os:.40}/{architecture:.40}"
            )));
        }
        let (layers, parts) = with_known_layers(state, user, draft)?;
        let mut settings = config.unwrap_or_default().without_empty();
        settings
            .labels
            .get_or_insert_default()
            .insert(LABEL.into(), name.name());
        let digests = Vec::from_iter(layers.iter().map(|layer| layer.digest.to_string()));
        let config = serde_json::json!({
            "architecture": architecture,
            "os": os,
            "created": "1970-01-01T00:00:00Z",
            "config": settings,
            "rootfs": { "type": "layers", "diff_ids": digests },
        })
        .to_string();
        let blob = Blob {
            digest: Digest(Sha256::digest(&config).into()),
            size: u32::try_from(config.len()).unwrap_or(u32::MAX),
        };
        let image = StoredImage {
            architecture,
            layers,
            ..StoredImage::default()
        };
        let id = Digest(Sha256::digest(image.manifest(blob)).into());
        let parts = [vec![blob], parts].concat();
        let is_created = state
            .uploads()
            .get(user, id)
            .is_some_and(|upload| upload.is_complete || upload.blobs().eq(parts.iter().copied()));
        let command = |change| {
            Command::ChangeImage(Box::new(ChangeImage {
                user: user.clone(),
                name: name.to_string(),
                change,
            }))
        };
        Ok(NewImage {
            id,
            config: (blob, config.into()),
            create: (!is_created).then(|| command(ImageChange::Create(id, image, parts))),
            complete: command(ImageChange::Complete(id)),
            name,
        })
    }

    /// The name that stands for this version.
    pub(crate) fn pinned_name(&self) -> String {
        format!("{}@{}", self.name.name(), self.id)
    }
}

/// Those of the nodes with Docker, the most frequent first. A node that has not told its own since
/// the upgrade counts with that of this head.
pub(in crate::files) fn architectures(state: &State) -> Vec<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for info in state.nodes().map(|node| &node.info) {
        if info.capacity.is_some()
            && matches!(info.runtime, RuntimeKind::Docker | RuntimeKind::Mock)
        {
            let own = Some(info.architecture.as_str()).filter(|own| !own.is_empty());
            *counts
                .entry(own.unwrap_or(architecture(std::env::consts::ARCH)))
                .or_default() += 1;
        }
    }
    let mut names = Vec::from_iter(counts.keys().copied().map(String::from));
    names.sort_by_key(|name| std::cmp::Reverse(counts[name.as_str()]));
    names
}

fn with_known_layers(
    state: &State,
    user: &UserName,
    draft: ImageDraft,
) -> Result<(Vec<Layer>, Vec<Blob>), Rejection> {
    let complete = state
        .uploads()
        .images_of(user)
        .filter(|(_, upload, _)| upload.is_complete);
    let known = complete.flat_map(|(_, upload, _)| upload.layers());
    let known =
        BTreeMap::from_iter(known.map(|(layer, parts)| (layer.digest, (layer.size, parts))));
    let (mut layers, mut all) = (Vec::new(), Vec::new());
    for (digest, mut size, mut blobs) in draft.layers {
        if blobs.is_empty() {
            let found = known
                .get(&digest)
                .ok_or_else(|| invalid(format!("the heads lack layer {digest}: push again")))?;
            (size, blobs) = (found.0, found.1.iter().map(|part| part.blob).collect());
        }
        layers.push(Layer {
            digest,
            size,
            parts: blobs.len(),
        });
        all.extend(blobs);
        if all.len() >= UPLOAD_PARTS_MAX {
            return Err(invalid(
                "it exceeds 126G: put large data into a volume".into(),
            ));
        }
    }
    Ok((layers, all))
}

fn invalid(message: String) -> Rejection {
    Rejection::Invalid {
        field: "image".into(),
        message,
    }
}
