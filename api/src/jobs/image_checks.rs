//! Refuses a short image name that the user may mean as one of their stored images, and the steps
//! without an image of another user's analysis.

use model::State;
use model::files::stored_image::{full_name, is_stored};
use model::jobs::image::{familiar, normalize};
use model::jobs::spec::JobSpec;
use model::users::UserName;
use results::analysis::StepMark;

use crate::cluster::safety::has_policy;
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
        // This covers the corrections and reruns of a run.
        if image.is_empty()
            && StepMark::read(&spec.annotations).is_some_and(|mark| mark.author != owner.0)
        {
            check_shared_step(state, &spec.name, image)?;
        }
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

/// Without an image, the script of an author would see all files of those who run it.
pub(crate) fn check_shared_step(state: &State, name: &str, image: &str) -> Result<(), Error> {
    let is_allowed = !has_policy(state) || state.policy().safety.allows_analyses_without_image;
    if is_allowed || !image.is_empty() {
        return Ok(());
    }
    Err(Error::forbidden(
        format!(
            "step {name:.80} of a shared analysis has no image, so its author could read the files \
             of those who run it"
        ),
        "its author must name an image, or an administrator must run goctl admin policy set \
         --allow-analyses-without-image yes",
    ))
}
