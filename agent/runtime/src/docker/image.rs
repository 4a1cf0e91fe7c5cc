//! Provides the images of jobs: pulls them as the pull policy says and checks who may use them.
//!
//! The engine only gets full references, never the user's text, which could be the id of an image
//! that no policy and no registry has allowed.

use std::time::{Duration, Instant};

use agent_core::runtime_error::RuntimeError;
use model::JobId;
use model::jobs::assignment::Assignment;
use model::jobs::image::{Reference, normalize};
use model::jobs::spec::PullPolicy;

use super::DockerRuntime;
use super::private_images::{AccessCheck, repository};
use super::pull::{PullFailure, PullRequest, PullResult, pull_once, with_retries};
use super::pull_cached::is_private_pull_of_other;
use super::responses::Image;

/// How long the tasks of a job use a private image with the same login before its registry is asked
/// again. Registries count these requests against their rate limits.
const GRANT_TTL: Duration = Duration::from_secs(3_600);

/// Registries that serve only content that was pushed to them. Any other registry could claim to
/// have an image that is already on the node, and the engine would not verify it.
const TRUSTED_REGISTRIES: [&str; 8] = [
    "docker.io",
    "gcr.io",
    "ghcr.io",
    "mcr.microsoft.com",
    "nvcr.io",
    "public.ecr.aws",
    "quay.io",
    "registry.k8s.io",
];

/// What a job needs to use an image that is on the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ImageAccess {
    /// Nothing: the image was pulled without credentials.
    Public,
    /// A successful request to its registry with the job's own credentials.
    AskRegistry,
    /// Another reference: the image came from a different private repository.
    WrongRepository,
}

impl DockerRuntime {
    /// Provides the image with this reference for a job, as the pull policy says.
    pub(super) async fn ensure_reference(
        &self,
        assignment: &Assignment,
        image: &str,
        pull: PullPolicy,
    ) -> Result<Image, RuntimeError> {
        let parsed = Reference::parse(image).map_err(|reason| RuntimeError::Image {
            image: image.into(),
            reason: reason.into(),
        })?;
        let reference = self
            .local_name(&parsed)
            .map_err(|reason| RuntimeError::Image {
                image: image.into(),
                reason,
            })?;
        let unavailable = |reason: &str| {
            Err(RuntimeError::Image {
                image: image.into(),
                reason: reason.into(),
            })
        };
        let local_image = self.inspect_image(&reference, assignment, pull).await?;
        let previous_id = local_image.as_ref().map(|image| image.id.clone());
        let access = match &local_image {
            Some(local_image) => self.access(local_image, &parsed)?,
            None => ImageAccess::AskRegistry,
        };
        match (pull, local_image, access) {
            (PullPolicy::Missing | PullPolicy::Never, Some(local_image), ImageAccess::Public) => {
                self.pulled.mark_used(&reference)?;
                return Ok(local_image);
            }
            (PullPolicy::Missing | PullPolicy::Always, _, _) => {}
            (PullPolicy::Never, None, _) => {
                return unavailable("not present on this node, and the pull policy is `never`");
            }
            (PullPolicy::Never, Some(_), _) => {
                return unavailable(
                    "the pull policy `never` is not allowed for a private image: its registry must \
                     check who may use it",
                );
            }
        }
        let previous = previous_id.as_deref();
        let fetched = self.fetch(assignment, &parsed, &reference, pull, previous);
        if let Err(reason) = fetched.await? {
            return unavailable(&reason);
        }
        self.image_inspections.clear();
        let Some(local_image) = self.engine.image(&reference).await? else {
            return unavailable("removed from the engine right after it was pulled");
        };
        // Recorded even if this job may not use it.
        if previous == Some(local_image.id.as_str()) {
            self.pulled.mark_used(&reference)?;
        } else {
            self.pulled.add(&reference)?;
        }
        // The engine trusts a registry that claims to have content which is already on the node.
        if self.access(&local_image, &parsed)? == ImageAccess::WrongRepository {
            return unavailable(
                "the image belongs to a private repository: use the name of that repository",
            );
        }
        self.private
            .set_origin(&local_image.id, repository(&reference))?;
        Ok(local_image)
    }

    /// The image that has this reference on the node.
    pub(super) async fn inspect_image(
        &self,
        reference: &str,
        assignment: &Assignment,
        pull: PullPolicy,
    ) -> Result<Option<Image>, RuntimeError> {
        let job = assignment.attempt.task.job;
        if pull != PullPolicy::Always
            && let Some(image) = self.image_inspections.get(reference, job)
        {
            return Ok(Some(image));
        }
        let image = self.engine.image(reference).await?;
        Ok(image.inspect(|image| self.image_inspections.insert(reference, job, image)))
    }

    /// True if a job gets this image without a request to its registry.
    pub(super) fn is_public(&self, image: &Image, reference: &str) -> bool {
        Reference::parse(reference)
            .is_ok_and(|parsed| matches!(self.access(image, &parsed), Ok(ImageAccess::Public)))
    }

    fn access(&self, image: &Image, parsed: &Reference) -> Result<ImageAccess, RuntimeError> {
        if image.is_stored {
            return Ok(ImageAccess::WrongRepository);
        }
        let names: Vec<String> = image.names.iter().map(|name| normalize(name)).collect();
        let reference = parsed.to_string();
        let requested = repository(&reference);
        let is_of_other = |name: &String| is_private_pull_of_other(name, requested);
        let check = match self.private.access_check(&image.id, &names, requested)? {
            AccessCheck::None if names.iter().any(is_of_other) => AccessCheck::OtherRepository,
            check => check,
        };
        match check {
            AccessCheck::None => Ok(ImageAccess::Public),
            AccessCheck::SameRepository => Ok(ImageAccess::AskRegistry),
            AccessCheck::OtherRepository if TRUSTED_REGISTRIES.contains(&parsed.domain()) => {
                Ok(ImageAccess::AskRegistry)
            }
            AccessCheck::OtherRepository => Ok(ImageAccess::WrongRepository),
        }
    }

    /// Pulls the image with the credentials of the job's owner or project, if there are any.
    /// Returns the reason if it is not available. Pulls only the manifest of an image that is here.
    /// `reference`: its name in the engine. `previous`: the id of the image that has it until now.
    async fn fetch(
        &self,
        assignment: &Assignment,
        parsed: &Reference,
        reference: &str,
        pull: PullPolicy,
        previous: Option<&str>,
    ) -> Result<Result<(), String>, RuntimeError> {
        let (attempt_ref, step) = (assignment.attempt_ref(), assignment.spec.main_step());
        let credentials = match &self.credentials {
            Some(provider) => provider.credentials(attempt_ref, step).await?,
            None => None,
        };
        if credentials.is_some() {
            // Recorded before the pull, so that the image is never on the node unrecorded.
            self.private.mark_private(repository(reference))?;
        }
        // Only jobs with the same credentials may share this pull.
        let credential_id = credentials
            .as_ref()
            .map_or("", |credentials| &credentials.credential_id);
        let key = format!("{reference} {credential_id}");
        let grant = (assignment.attempt.task.job, key.clone());
        let is_wanted = previous.is_none() || pull == PullPolicy::Always;
        if !is_wanted && self.is_granted(&grant) {
            return Ok(Ok(()));
        }
        let request = PullRequest {
            key: &key,
            user: &assignment.owner.0,
            registry: parsed.domain(),
        };
        let (engine, timeouts) = (&self.engine, self.config.timeouts);
        let once = || async {
            let credentials = credentials.as_ref();
            // For a digest that is on the node the engine does not contact the registry.
            if reference.contains('@') {
                let checked = engine.check_registry(reference, credentials).await;
                checked.map_err(|error| PullFailure::of_engine(reference, error))?;
            }
            match self.image_source(parsed) {
                Some(source) => {
                    let of = (attempt_ref, step);
                    Box::pin(self.pull_cached(source, parsed, reference, of, credentials)).await
                }
                None => pull_once(engine, timeouts, reference, credentials).await,
            }
        };
        let pull = || async {
            let result = with_retries(timeouts.pull, reference, &once).await;
            if !matches!(result, PullResult::Done) {
                return result;
            }
            // Before the next await, where the job may be cancelled: without a record the image
            // would stay forever.
            match self.pulled.record_pull(reference, previous) {
                Ok(()) => result,
                Err(error) => PullResult::EngineError(error.to_string()),
            }
        };
        let result = self.pulls.join(request, pull).await;
        self.record_access(result, reference, credentials.is_some().then_some(grant))
    }

    /// Records who may use an image after a pull. A pull without credentials has no `grant`.
    fn record_access(
        &self,
        result: PullResult,
        reference: &str,
        grant: Option<(JobId, String)>,
    ) -> Result<Result<(), String>, RuntimeError> {
        match result {
            PullResult::Done => {
                if let Some(grant) = grant {
                    let granted = &mut self.local_state().granted_images;
                    granted.retain(|_, at| at.elapsed() < GRANT_TTL);
                    granted.insert(grant, Instant::now());
                } else {
                    self.private.mark_public(repository(reference))?;
                }
                Ok(Ok(()))
            }
            PullResult::Unavailable(reason) => Ok(Err(reason)),
            PullResult::EngineError(reason) => Err(RuntimeError::Unavailable {
                call: "pull",
                reason,
            }),
        }
    }

    fn is_granted(&self, grant: &(JobId, String)) -> bool {
        let granted = &self.local_state().granted_images;
        granted
            .get(grant)
            .is_some_and(|at| at.elapsed() < GRANT_TTL)
    }
}
