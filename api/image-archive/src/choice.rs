//! Chooses one of the images that an archive lists.

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use serde_json::Value;

use crate::text;

/// The images or platforms that a message names.
const NAMED_MAX: usize = 10;

/// An image that the archive lists.
pub(crate) struct Listed {
    /// Shared by all images below one entry of an index.
    pub(crate) names: Vec<Rc<str>>,
    pub(crate) config: Value,
    pub(crate) layer_paths: Vec<String>,
}

/// Takes the image for the first of these architectures that the archive has. `selected` is one of
/// its names, which then comes first, or its label in the error about several images.
pub(crate) fn choose(
    all: Vec<Listed>,
    architectures: &[String],
    selected: Option<&str>,
) -> io::Result<Listed> {
    let mut images = for_nodes(distinct(all), architectures)?;
    let is_needed = Vec::from_iter(images.iter().map(|image| !image.has_baseline_in(&images)));
    let mut is_needed = is_needed.into_iter();
    images.retain(|_| is_needed.next() == Some(true));

    let labels = Vec::from_iter((1..).zip(&images).map(|(number, image)| {
        let name = image.names.first();
        name.map_or_else(|| format!("image-{number}"), |name| format!("{name:.100}"))
    }));
    let list = labels[..labels.len().min(NAMED_MAX)].join(", ");
    let Some(selected) = selected else {
        if images.len() > 1 {
            return Err(io::Error::other(format!(
                "it has several images ({list}): choose one with goctl images push --select"
            )));
        }
        return Ok(images.swap_remove(0));
    };
    let is_exact = labels.iter().any(|label| label == selected);
    let is_selected = |name: &Rc<str>| {
        let rest = name.strip_suffix(selected);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('/') && !is_exact)
    };
    let mut matching = Vec::new();
    for (mut image, label) in images.into_iter().zip(&labels) {
        if label == selected || image.names.iter().any(is_selected) {
            image.names.sort_by_key(|name| !is_selected(name));
            matching.push(image);
        }
    }
    if matching.len() != 1 {
        return Err(io::Error::other(format!(
            "--select {selected:.100} does not name one of its images: use one of {list}"
        )));
    }
    Ok(matching.swap_remove(0))
}

/// An archive can list an image in both formats. Attestations are listed like images.
fn distinct(all: Vec<Listed>) -> Vec<Listed> {
    let mut images = Vec::<Listed>::new();
    for image in all {
        if !image.config["rootfs"].is_object() || image.config["os"] == "unknown" {
            continue;
        }
        match images.iter_mut().find(|known| known.config == image.config) {
            Some(known) => known.names.extend(image.names),
            None => images.push(image),
        }
    }
    images
}

/// At least one image, all for one platform.
fn for_nodes(mut images: Vec<Listed>, architectures: &[String]) -> io::Result<Vec<Listed>> {
    let (Some(first), false) = (architectures.first(), images.is_empty()) else {
        return Err(io::Error::other(
            "it has no image: create it with docker save, not with export",
        ));
    };
    // Engines run an image that names no platform.
    for image in &mut images {
        for (key, default) in [("os", "linux"), ("architecture", first.as_str())] {
            if text(&image.config[key]).is_empty() {
                image.config[key] = default.into();
            }
        }
    }
    let present = BTreeSet::from_iter(images.iter().map(Listed::platform));
    let mut wanted = architectures.iter().map(|name| format!("linux/{name}"));
    let Some(chosen) = wanted.find(|platform| present.contains(platform)) else {
        let found = present.iter().take(NAMED_MAX);
        let found = Vec::from_iter(found.map(|platform| format!("{platform:.40}")));
        return Err(io::Error::other(format!(
            "no node runs {}: build it with --platform linux/{first}",
            found.join(" or ")
        )));
    };
    images.retain(|image| image.platform() == chosen);
    Ok(images)
}

impl Listed {
    fn platform(&self) -> String {
        let os = text(&self.config["os"]);
        format!("{os}/{}", text(&self.config["architecture"]))
    }

    /// True if the archive has it under the same name for older processors, such as `amd64` beside
    /// `amd64/v2`.
    fn has_baseline_in(&self, images: &[Listed]) -> bool {
        images.iter().any(|other| {
            let shares_name = self.names.iter().any(|name| other.names.contains(name));
            let is_older = text(&other.config["variant"]) < text(&self.config["variant"]);
            is_older && shares_name
        })
    }
}
