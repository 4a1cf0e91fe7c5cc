//! Decides which image a tag of a registry stands for in a study. It stays the first one until the
//! user asks for an update.

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;
use model::files::image_pin::ImagePin;
use model::files::stored_image::owner_of;
use model::files::upload::Digest;
use model::jobs::image::{familiar, normalize};
use model::jobs::spec::{JobSpec, PullPolicy};
use study::{Keys, Recipe};

use super::outcomes::Outcomes;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The jobs of [`api_types::studies::StudyRequest::images_of`].
const PULLS_MAX: usize = 1_000;

/// The images of a study, by their normalized references.
#[derive(Default)]
pub(super) struct Images {
    /// What new tasks get.
    pins: BTreeMap<String, ImagePin>,
    /// Those that have replaced another. Others are in no key, because the first node finds them.
    replaced: BTreeMap<String, ImagePin>,
}

impl Images {
    /// Those of the newest version, or else of the jobs `pulls`.
    pub(super) async fn read(
        caller: &Caller,
        snapshot: &Snapshot,
        keys: &Keys,
        outcomes: &Outcomes,
        pulls: &[u64],
    ) -> Result<Images, Error> {
        if pulls.len() > PULLS_MAX {
            let message = format!("more than {PULLS_MAX} jobs");
            return Err(Error::invalid(
                "images_of",
                message,
                "name one for each image",
            ));
        }
        // The study can go back to any of its runs. Those of the newest version take precedence.
        let jobs = keys.jobs().into_iter().chain(keys.current_jobs());
        let specs = jobs.filter_map(|job| outcomes.spec(job));
        let specs = specs.filter(|spec| spec.pull != PullPolicy::Always);
        let used = Vec::from_iter(specs.flat_map(|spec| &spec.images().pins));
        let mut images = Images::default();
        for (name, digests) in &keys.images {
            images.replaced.insert(name.clone(), pin_of(digests));
        }
        images.pins = used
            .iter()
            .map(|(name, pin)| ((*name).clone(), **pin))
            .collect();
        images.replace_mixed(keys, outcomes);
        images.pins.extend(images.replaced.clone());
        for job in pulls {
            let record = caller.find_job(snapshot, JobId(*job).into()).await?;
            for (name, pin) in &record.spec().images().pins {
                let mut earlier = used.iter().filter(|(other, _)| *other == name);
                let has_moved = match images.replaced.get(name) {
                    Some(known) => !known.matches(pin),
                    None => earlier.any(|(_, known)| !known.matches(pin)),
                };
                if has_moved {
                    images.replaced.insert(name.clone(), *pin);
                }
                images.pins.insert(name.clone(), *pin);
            }
        }
        Ok(images)
    }

    /// The steps of a first run find their images one by one. If a tag has moved between them, that
    /// counts as an update to the newest image that a registry has confirmed.
    fn replace_mixed(&mut self, keys: &Keys, outcomes: &Outcomes) {
        let jobs = keys.current_jobs().into_iter().rev();
        let specs = jobs.filter_map(|job| outcomes.spec(job));
        let pinned = specs.filter(|spec| {
            spec.attachments().lineage().step.is_some() && spec.pull != PullPolicy::Always
        });
        let mut pins = Vec::from_iter(pinned.flat_map(|spec| &spec.images().pins));
        pins.sort_by_key(|(_, pin)| pin.is_earlier_copy);
        let mut newest = BTreeMap::new();
        for (name, pin) in pins {
            let newest = *newest.entry(name).or_insert(pin);
            if newest != pin && !newest.matches(pin) {
                self.replaced.entry(name.clone()).or_insert(*newest);
            }
        }
    }

    pub(super) fn add_to_recipe(&self, spec: &JobSpec, recipe: &mut Recipe) {
        for name in references(spec) {
            if let Some(pin) = self.replaced.get(&name) {
                let digests = [pin.digest, pin.id, pin.identity].into_iter().flatten();
                let value = String::from_iter(digests.map(|digest| digest.to_string()));
                recipe.add_program(format!("a newer image of {}", familiar(&name)), &value);
            }
        }
    }

    pub(super) fn add_to_keys(&self, keys: &mut Keys) {
        for (name, pin) in &self.replaced {
            let digests = [pin.digest, pin.id, pin.identity];
            let digests = digests.map(|digest| Some(digest?.0));
            keys.images.insert(name.clone(), digests);
        }
    }

    /// Gives a new job the images of its study.
    pub(super) fn pin(&self, spec: &mut JobSpec) {
        if spec.pull == PullPolicy::Always {
            return;
        }
        for name in references(spec) {
            if let Some(pin) = self.pins.get(&name) {
                let pin = ImagePin {
                    is_earlier_copy: false,
                    ..*pin
                };
                spec.images_mut().pins.insert(name, pin);
            }
        }
    }
}

/// The images that a step has from registries.
pub(super) fn references(spec: &JobSpec) -> BTreeSet<String> {
    let named = spec.references().filter(|name| !name.is_empty());
    let of_registries = named.filter(|name| owner_of(name).is_none());
    of_registries.map(|name| normalize(name)).collect()
}

fn pin_of(digests: &[Option<[u8; 32]>; 3]) -> ImagePin {
    let [digest, id, identity] = digests.map(|bytes| bytes.map(Digest));
    ImagePin {
        digest,
        id,
        identity,
        is_earlier_copy: false,
    }
}
