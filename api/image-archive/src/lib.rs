//! Reads an image from an archive in Docker's or the OCI format, and packs its layers into the
//! parts that the heads store (ADR 61). Everything here blocks.

mod compression;
mod files;
mod parts;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::rc::Rc;

use primitives::limits::IMAGE_LAYERS_MAX;
use serde_json::Value;

pub use self::compression::{decompressed, is_compressed};
use self::files::{Files, damaged};
pub use self::parts::{Layer, Part, inflate, pack_layer};

/// Manifests and indexes that are read in one archive.
const MANIFESTS_MAX: usize = 256;

/// One image in an archive.
pub struct ImageArchive {
    /// Its configuration, without its history.
    pub config: Value,
    /// The name that it was saved with.
    pub name: Option<String>,
    layer_paths: Vec<String>,
    files: Files,
}

/// An image that the archive lists.
struct Listed {
    /// Shared by all images below one entry of an index.
    name: Option<Rc<str>>,
    config: Value,
    layer_paths: Vec<String>,
}

impl ImageArchive {
    /// Finds the image for the first of these architectures that an uncompressed archive has.
    ///
    /// # Errors
    /// Names cause and remedy if it is damaged, or has no such image or several.
    pub fn open(file: File, architectures: &[String]) -> io::Result<ImageArchive> {
        let mut files = Files::read(file)?;
        let mut all = docker_images(&mut files)?;
        all.extend(oci_images(&mut files)?);
        let platform = |image: &Listed| {
            format!(
                "{}/{}",
                text(&image.config["os"]),
                text(&image.config["architecture"])
            )
        };
        let present = BTreeSet::from_iter(all.iter().map(platform));
        let wanted = Vec::from_iter(architectures.iter().map(|name| format!("linux/{name}")));
        let chosen = wanted.iter().find(|name| present.contains(*name));
        all.retain(|image| Some(&platform(image)) == chosen);
        all.dedup_by(|one, other| one.config == other.config);
        let (
            Some(Listed {
                name,
                mut config,
                layer_paths,
            }),
            true,
        ) = (all.pop(), all.is_empty())
        else {
            return Err(io::Error::other(
                match (chosen, present.first(), wanted.first()) {
                    (Some(_), ..) => "it has several images: save only one".into(),
                    (None, Some(found), Some(first)) => {
                        format!("no node runs {found:.40}: build it with --platform {first}")
                    }
                    (None, ..) => {
                        "it has no image: create it with docker save, not with export".into()
                    }
                },
            ));
        };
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
            name: name.as_deref().map(String::from),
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
            let layer = pack_layer(
                &mut decompressed(self.files.open(path)?)?,
                spool,
                &mut offset,
            )?;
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
            name: image["RepoTags"][0].as_str().map(Rc::from),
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
        for child in list(&manifest["manifests"]) {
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
                .find(|own| own.contains([':', '/']));
            unread.push((path(child), own.map(Rc::<str>::from).or(name.clone())));
        }
        if files.has(&path(&manifest["config"])) {
            images.push(Listed {
                name,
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
