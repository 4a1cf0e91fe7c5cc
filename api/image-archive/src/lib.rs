//! Reads an image from an archive in Docker's or the OCI format, and packs its layers into the
//! parts that the heads store (ADR 61). Everything here blocks.

mod choice;
mod compression;
mod content;
mod files;
mod parts;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::rc::Rc;

use primitives::limits::IMAGE_LAYERS_MAX;
use serde_json::Value;

use self::choice::Listed;
pub use self::compression::decompressed;
pub use self::content::Content;
use self::files::{Files, damaged};
pub use self::parts::{Layer, Part, inflate, pack_layer};

/// Manifests and indexes that are read in one archive.
const MANIFESTS_MAX: usize = 256;

/// The tags of one image that are read.
const NAMES_MAX: usize = 32;

/// One image in an archive.
pub struct ImageArchive {
    /// Its configuration, without its history.
    pub config: Value,
    /// The name that it was saved with.
    pub name: Option<String>,
    layer_paths: Vec<String>,
    files: Files,
}

impl ImageArchive {
    /// Finds the image for the first of these architectures that an uncompressed archive has.
    /// `selected` names one of several.
    ///
    /// # Errors
    /// Names cause and remedy if it is damaged, or has no such image or several.
    pub fn open(
        file: File,
        architectures: &[String],
        selected: Option<&str>,
    ) -> io::Result<ImageArchive> {
        let mut files = Files::read(file)?;
        let mut all = docker_images(&mut files)?;
        all.extend(oci_images(&mut files)?);
        let Listed {
            names,
            mut config,
            layer_paths,
        } = choice::choose(all, architectures, selected)?;
        if list(&config["rootfs"]["diff_ids"]).len() != layer_paths.len() {
            return Err(damaged(
                "its configuration lists other layers than its manifest",
            ));
        }
        if layer_paths.is_empty() {
            return Err(io::Error::other("it has no files: add a program"));
        }
        if layer_paths.len() > IMAGE_LAYERS_MAX {
            return Err(io::Error::other(format!(
                "it has more than {IMAGE_LAYERS_MAX} layers: join steps of its build"
            )));
        }
        config["history"] = Value::Null;
        Ok(ImageArchive {
            config,
            name: names
                .iter()
                .find(|name| name.contains([':', '/']))
                .map(|name| name.to_string()),
            layer_paths,
            files,
        })
    }

    /// Verifies the layers, and writes their parts one after the other. A layer whose digest is in
    /// `known` is not read, and gets no parts.
    ///
    /// # Errors
    /// If a layer is damaged, or `spool` fails.
    pub fn pack(&self, known: &BTreeSet<String>, spool: &mut dyn Write) -> io::Result<Vec<Layer>> {
        let (mut layers, mut offset) = (Vec::new(), 0);
        for (digest, path) in list(&self.config["rootfs"]["diff_ids"])
            .iter()
            .map(text)
            .zip(&self.layer_paths)
        {
            if known.contains(digest) {
                layers.push(Layer {
                    digest: digest.into(),
                    size: 0,
                    parts: Vec::new(),
                });
                continue;
            }
            let mut content = decompressed(self.files.open(path)?).map_err(|_| {
                io::Error::other(format!(
                    "layer {} cannot be unpacked with gzip or zstd: docker load the archive, and \
                     push that image by its name",
                    layers.len() + 1
                ))
            })?;
            let layer = pack_layer(&mut content, spool, &mut offset)?;
            if layer.digest != digest {
                return Err(damaged(format!(
                    "layer {} does not match its digest",
                    layers.len() + 1
                )));
            }
            layers.extend((layer.size > 0).then_some(layer));
        }
        Ok(layers)
    }
}

fn docker_images(files: &mut Files) -> io::Result<Vec<Listed>> {
    if !files.has("manifest.json") {
        return Ok(Vec::new());
    }
    let manifest = files.json("manifest.json")?;
    let read = |image: &Value| {
        Ok(Listed {
            names: list(&image["RepoTags"])
                .iter()
                .take(NAMES_MAX)
                .map(|name| text(name).into())
                .collect(),
            config: files.json(text(&image["Config"]))?,
            layer_paths: list(&image["Layers"])
                .iter()
                .map(|path| text(path).into())
                .collect(),
        })
    };
    list(&manifest)
        .iter()
        .take(MANIFESTS_MAX)
        .map(read)
        .collect()
}

/// An index also lists the platforms that were not saved.
fn oci_images(files: &mut Files) -> io::Result<Vec<Listed>> {
    let path =
        |descriptor: &Value| format!("blobs/{}", text(&descriptor["digest"]).replace(':', "/"));
    let (mut unread, mut images) = (vec![(String::from("index.json"), None)], Vec::new());
    for _ in 0..MANIFESTS_MAX {
        unread.retain(|(file, _)| files.has(file));
        let Some((file, name)) = unread.pop() else {
            break;
        };
        let manifest = files.json(&file)?;
        for child in list(&manifest["manifests"]).iter().rev() {
            if !files.has(&path(child)) {
                continue;
            }
            // The second may be only a tag.
            let keys = [
                "io.containerd.image.name",
                "org.opencontainers.image.ref.name",
            ];
            let own = keys
                .iter()
                .map(|key| text(&child["annotations"][key]))
                .find(|own| !own.is_empty());
            unread.push((path(child), name.clone().or(own.map(Rc::<str>::from))));
        }
        if files.has(&path(&manifest["config"])) {
            images.push(Listed {
                names: name.into_iter().collect(),
                config: files.json(&path(&manifest["config"]))?,
                layer_paths: list(&manifest["layers"]).iter().map(path).collect(),
            });
        }
    }
    Ok(images)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
