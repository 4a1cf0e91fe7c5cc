//! Warns of a short image name that the user probably means as one of their stored images.

use std::collections::BTreeSet;

use model::State;
use model::files::stored_image::{full_name, is_stored};
use model::jobs::image::{familiar, normalize};
use model::jobs::spec::JobSpec;
use model::users::UserName;

/// The different images of one submission that are looked up.
const IMAGES_MAX: usize = 10;

pub(super) fn warnings(state: &State, owner: &UserName, specs: &[JobSpec]) -> Vec<String> {
    let images = BTreeSet::from_iter(specs.iter().map(|spec| spec.image.as_str()));
    let mut warnings = Vec::new();
    for image in images.into_iter().take(IMAGES_MAX) {
        if image.is_empty() || is_stored(image) {
            continue;
        }
        let short = familiar(image);
        let own = full_name(owner, &short);
        if state.stored_image(&normalize(&own)).is_some() {
            warnings.push(format!(
                "{short} means {}; the image that you have pushed is {own}",
                normalize(image)
            ));
        }
    }
    warnings
}
