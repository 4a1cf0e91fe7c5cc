//! Finds the secrets and registry credentials that a job may use.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::id::NodeId;
use crate::jobs::Job;
use crate::jobs::assignment::AttemptRef;
use crate::jobs::image::Reference;
use crate::projects::quota::QuotaSubject;
use crate::users::UserName;
use crate::users::secret::{Secret, SecretKind, SecretRef};

impl State {
    /// Returns a secret.
    pub fn secret(&self, owner: &QuotaSubject, name: &str) -> Option<&Secret> {
        self.secrets.get(&(owner.clone(), String::from(name)))
    }

    /// All secrets of one owner by name.
    pub fn secrets_of(&self, owner: &QuotaSubject) -> impl Iterator<Item = &Secret> + use<'_> {
        let owner = owner.clone();
        (self.secrets.range((owner.clone(), String::new())..))
            .map(|(_, secret)| secret)
            .take_while(move |secret| secret.owner == owner)
    }

    /// Resolves a secret name for a job of this user in this project: the user's secret first, then
    /// the project's.
    pub fn resolve_secret(&self, by: &UserName, project: &str, name: &str) -> Option<&Secret> {
        let user_secret = self.secret(&QuotaSubject::User(by.clone()), name);
        user_secret.or_else(|| self.secret(&QuotaSubject::Project(project.into()), name))
    }

    /// Returns the registry credentials for an image, for a job of this user in this project: the
    /// user's first, then the project's.
    pub fn registry_credentials(
        &self,
        by: &UserName,
        project: &str,
        image: &str,
    ) -> Option<&Secret> {
        let reference = Reference::parse(image).ok()?;
        let matches_registry = |secret: &&Secret| match &secret.kind {
            SecretKind::Registry { host, .. } => host == reference.domain(),
            SecretKind::File | SecretKind::Webhook { .. } => false,
        };
        let user_secret = self
            .secrets_of(&QuotaSubject::User(by.clone()))
            .find(matches_registry);
        user_secret.or_else(|| {
            self.secrets_of(&QuotaSubject::Project(project.into()))
                .find(matches_registry)
        })
    }

    /// Returns the job of an attempt if it is placed on this node. A node has no access to the jobs
    /// of other nodes.
    pub fn job_of_attempt(&self, node: NodeId, attempt_ref: AttemptRef) -> Option<&Job> {
        if self.find_prefetched(node, attempt_ref).is_some() {
            return self.job(attempt_ref.attempt.task.job);
        }
        let (job, task) = self.task(attempt_ref.attempt.task)?;
        let attempt = task.attempt()?;
        let matches = attempt.node == node
            && attempt.fencing_token == attempt_ref.fencing_token
            && attempt.number == attempt_ref.attempt.number;
        matches.then_some(job)
    }

    /// Returns the current values of some secrets that a job requests.
    ///
    /// # Errors
    /// Names the first secret that does not exist or that the job's owner may no longer use.
    pub fn secrets_for<'a>(
        &'a self,
        job: &'a Job,
        requested: &'a [SecretRef],
    ) -> Result<Vec<(&'a SecretRef, &'a Secret)>, String> {
        let mut secrets = Vec::new();
        for secret_ref in requested {
            let secret = self.resolve_secret_ref(job, secret_ref);
            let secret = secret.ok_or_else(|| format!("secret {} not found", secret_ref.name))?;
            secrets.push((secret_ref, secret));
        }
        Ok(secrets)
    }

    fn resolve_secret_ref(&self, job: &Job, secret_ref: &SecretRef) -> Option<&Secret> {
        let owner = secret_ref.owner.as_ref()?;
        let is_allowed = match owner {
            QuotaSubject::User(name) => *name == job.owner,
            // A user who left the project loses access to its secrets.
            QuotaSubject::Project(name) => {
                let project = self.project(name);
                *name == job.spec.project
                    && project.is_some_and(|project| project.can_submit(&job.owner))
            }
        };
        let secret = self
            .secret(owner, &secret_ref.name)
            .filter(|_| is_allowed)?;
        (secret.kind == SecretKind::File).then_some(secret)
    }
}
