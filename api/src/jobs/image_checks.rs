//! Refuses a short image name that the user may mean as one of their stored images.

use model::State;
use model::files::stored_image::{full_name, is_stored};
use model::jobs::image::{familiar, normalize};
use model::jobs::spec::JobSpec;
use model::users::UserName;

use crate::service::error::Error;

pub(super) fn check(
    state: &State,
    owner: &UserName,
    specs: &[JobSpec],
    prefix: fn(usize) -> String,
) -> Result<(), Error> {
    let default = state.policy().software.default_image.clone();
    let mut previous = "";
    for (position, spec) in specs.iter().enumerate() {
        let image = spec.image.as_str();
        let is_checked = std::mem::replace(&mut previous, image) == image;
        if is_checked || image.is_empty() || is_stored(image) || default.as_deref() == Some(image) {
            continue;
        }
        let public = normalize(image);
        let own = full_name(owner, &familiar(image));
        let names_registry = image.split('/').next() == public.split('/').next();
        if !names_registry && state.stored_image(&normalize(&own)).is_some() {
            return Err(Error::invalid(
                format!("{}image", prefix(position)),
                format!("{image} means {public}, but the image that you have pushed is {own}"),
                "write one of these names in full",
            ));
        }
    }
    Ok(())
}
