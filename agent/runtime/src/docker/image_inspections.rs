//! Cache of image inspections, so that the tasks of an array do not each ask the engine.
//!
//! An inspection serves only jobs that were submitted before it. So a job never gets an older image
//! than the one that was on the node when it was submitted. Access to the image is not cached.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::JobId;
use tokio::time::Instant;

use super::responses::Image;

/// How long an inspection is used.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Number of images above which no more are cached.
const IMAGES_MAX: usize = 16;

/// Recent inspections, by reference.
#[derive(Default)]
pub(super) struct ImageInspections(Mutex<HashMap<String, Inspection>>);

struct Inspection {
    image: Image,
    /// The job for which it was made. Jobs with lower ids were submitted earlier.
    job: JobId,
    at: Instant,
}

impl ImageInspections {
    /// The image that has this reference, for a task of this job.
    pub(super) fn get(&self, reference: &str, job: JobId) -> Option<Image> {
        let inspections = self.current();
        let inspection = inspections.get(reference).filter(|it| job <= it.job)?;
        Some(inspection.image.clone())
    }

    /// Adds an inspection that was just made for this job.
    pub(super) fn insert(&self, reference: &str, job: JobId, image: &Image) {
        let mut inspections = self.current();
        inspections.remove(reference);
        if inspections.len() < IMAGES_MAX && image.check_config().is_ok() {
            let (image, at) = (image.clone(), Instant::now());
            inspections.insert(reference.into(), Inspection { image, job, at });
        }
    }

    /// Drops all inspections, because images were pulled or removed.
    pub(super) fn clear(&self) {
        self.current().clear();
    }

    fn current(&self) -> MutexGuard<'_, HashMap<String, Inspection>> {
        let mut inspections = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        inspections.retain(|_, inspection| inspection.at.elapsed() < AGE_MAX);
        inspections
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn inspection_serves_earlier_jobs_for_a_short_time() {
        let cache = ImageInspections::default();
        cache.insert("a", JobId(7), &Image::default());
        let is_cached = |reference, job| cache.get(reference, JobId(job)).is_some();
        assert!(is_cached("a", 6) && is_cached("a", 7));
        assert!(!is_cached("a", 8) && !is_cached("b", 7));
        tokio::time::sleep(AGE_MAX).await;
        assert!(!is_cached("a", 7));
    }
}
