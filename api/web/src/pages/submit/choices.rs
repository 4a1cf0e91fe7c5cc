//! What the user may choose in the form.

use std::collections::BTreeSet;

use api_types::cluster::policy::{ImageRule, Policy};
use api_types::files::volume::{Volume, VolumeList};
use api_types::jobs::JobState::{Running, Succeeded};
use api_types::jobs::{Job, JobPage};
use api_types::projects::{AccessList, Project, ProjectList, Queue, QueueList};
use api_types::users::secret::{Secret, SecretList};
use serde::de::DeserializeOwned;

use crate::api::Call;
use crate::session::Session;

/// Volumes, secrets or images that are offered. Others can be typed.
const OFFERED_MAX: usize = 40;
/// Projects or queues that are offered. Others can be named in a script.
const LISTED_MAX: usize = 500;
/// Recent jobs whose images are offered.
const RECENT_JOBS: &str = "50";

pub(super) struct Choices {
    /// Those of recent jobs, and those that the policy names.
    pub(super) images: Vec<String>,
    /// The patterns that the policy allows; empty if it has no rules.
    pub(super) allowed_images: Vec<String>,
    pub(super) projects: Vec<Project>,
    pub(super) default_project: String,
    pub(super) queues: Vec<Queue>,
    pub(super) volumes: Vec<Volume>,
    /// Secrets that can be mounted.
    pub(super) secrets: BTreeSet<String>,
    pub(super) webhooks: Vec<String>,
}

/// A list that cannot be fetched is empty: the form must be shown with what the user has typed.
pub(super) async fn or_empty<T: DeserializeOwned + Default>(call: Call) -> T {
    call.json().await.unwrap_or_default()
}

impl Choices {
    pub(super) async fn fetch(session: &Session) -> Choices {
        let (api, me) = (&session.api, session.name().to_owned());
        let mut projects = or_empty::<ProjectList>(api.get(&["projects"])).await.items;
        let mut queues = or_empty::<QueueList>(api.get(&["queues"])).await.items;
        let mut volumes = or_empty::<VolumeList>(api.get(&["volumes"])).await.items;
        let secrets = or_empty::<SecretList>(api.get(&["secrets"])).await.items;
        let policy = or_empty::<Policy>(api.get(&["policy"])).await;
        let recent = [("include_finished", "true"), ("limit", RECENT_JOBS)];
        let recent = or_empty::<JobPage>(api.get(&["jobs"]).query(&recent)).await;

        // Operators are shown everything, also what they may not use.
        let is_member = |it: &Project| it.members.contains(&me) || it.managers.contains(&me);
        projects.retain(|it| !it.closed && (it.open_to_all || is_member(it)));
        let allows = |list: &AccessList| {
            let mut own = projects.iter();
            list.everyone
                || list.users.contains(&me)
                || own.any(|it| list.projects.contains(&it.name))
        };
        queues.retain(|it| !it.spec.closed && it.spec.access.as_ref().is_none_or(allows));
        volumes.retain(|it| it.access.as_ref().is_none_or(allows));
        projects.truncate(LISTED_MAX);
        queues.truncate(LISTED_MAX);
        volumes.truncate(OFFERED_MAX);

        let rules = policy.jobs.unwrap_or_default().image_rules.into_iter();
        let allowed = rules.filter_map(|ImageRule { allow, pattern }| allow.then_some(pattern));
        let allowed_images: Vec<String> = allowed.take(OFFERED_MAX).collect();
        let named = allowed_images
            .iter()
            .filter(|it| !it.contains('*'))
            .cloned();
        // The image of a job that has not started may be misspelt.
        let has_run =
            |job: &Job| job.exit_code.is_some() || matches!(job.state, Running | Succeeded);
        let used = recent
            .items
            .into_iter()
            .filter(has_run)
            .map(|job| job.image);
        let stored = or_empty::<api_types::files::stored_image::StoredImageList>(
            api.get(&["stored-images"]),
        )
        .await
        .items;
        let stored = stored
            .into_iter()
            .filter(|image| image.state == "ready")
            .map(|image| image.name)
            .take(LISTED_MAX);
        let images =
            BTreeSet::from_iter(used.chain(named).chain(stored).filter(|it| !it.is_empty()));

        let secrets = secrets.into_iter().filter(|it| it.registry.is_none());
        let (webhooks, files): (Vec<_>, Vec<_>) = secrets.partition(|it| it.webhook.is_some());
        let names = |list: Vec<Secret>| list.into_iter().map(|it| it.name).take(OFFERED_MAX);
        Choices {
            images: images.into_iter().collect(),
            allowed_images,
            projects,
            default_project: session.me.user.project().into(),
            queues,
            volumes,
            secrets: names(files).collect(),
            webhooks: names(webhooks).collect(),
        }
    }
}
