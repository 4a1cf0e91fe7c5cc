//! What a job inherits from its submitter, and what a confined job may pass on to the jobs that it
//! submits (`docs/adr/0053-confined-jobs.md`).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use super::Job;
use super::spec::{JobSpec, VolumeMount};
use super::submitter::Submitter;
use crate::cluster::policy::{JobApi, Network};
use crate::id::JobId;
use crate::limits::ANCESTORS_MAX;
use crate::notifications::NotifySpec;
use crate::since;
use crate::state::State;
use crate::users::Scope;

impl Submitter {
    /// The value of [`JobSpec::submitter`] for a submission by a job, or else by a user.
    pub(crate) fn record(parent: Option<&Job>, lacks_read: bool) -> Option<Arc<Submitter>> {
        let ancestors = parent.into_iter().flat_map(|job| job.spec.lineage(job.id));
        let submitter = Submitter {
            ancestors: ancestors.take(ANCESTORS_MAX).collect(),
            lacks_read,
            schedule: None,
        };
        (submitter != Submitter::default()).then(|| Arc::new(submitter))
    }
}

impl JobSpec {
    /// The id of the job with this spec, followed by those of its ancestors.
    pub fn lineage(&self, id: JobId) -> impl Iterator<Item = JobId> + '_ {
        let ancestors = self.submitter.iter().flat_map(|found| &found.ancestors);
        core::iter::once(id).chain(ancestors.copied())
    }

    /// True if the job with this spec and id is `ancestor`, or descends from it.
    pub fn is_or_descends_from(&self, id: JobId, ancestor: JobId) -> bool {
        self.lineage(id).any(|job| job == ancestor)
    }

    /// The scopes with which it calls the API: `read` and `jobs`, as far as its submitter had them.
    pub fn scopes(&self) -> BTreeSet<Scope> {
        let lacks_read = self.submitter.as_ref().is_some_and(|by| by.lacks_read);
        let read = (!lacks_read).then_some(Scope::Read);
        read.into_iter().chain([Scope::Jobs]).collect()
    }

    /// True if it may give a job this network: its own, or one that reaches less.
    pub fn covers_network(&self, network: Network) -> bool {
        let reach = |network| match network {
            Network::None => 0,
            Network::Bridge => 1,
            Network::Host => 2,
        };
        reach(network) <= reach(self.network.unwrap_or(Network::None))
    }

    /// Its mount of a volume, and whether it can write there if the volume is writable.
    fn mount_of(&self, name: &str) -> Option<(&VolumeMount, bool)> {
        let mount = self.volumes.iter().find(|mount| mount.name == name)?;
        Some((mount, !mount.read_only && !self.run_as_root))
    }
}

impl State {
    /// True if a job with this spec reaches only what it was given. Cluster version 1 gave jobs
    /// nothing else.
    pub fn is_confined(&self, spec: &JobSpec) -> bool {
        let confines =
            self.policy().jobs.job_api == JobApi::Confined || !self.has(since::FULL_JOB_API);
        confines && !spec.execution().full_api
    }

    /// Checks that a confined job has a volume, as it is for jobs in `project`.
    ///
    /// `sub_path` is empty for the whole volume. Any other must equal that of the job's own mount,
    /// because the job could have put a link below it.
    ///
    /// # Errors
    /// Names what the job lacks.
    pub fn check_own_volume(
        &self,
        job: &Job,
        wanted: &VolumeMount,
        project: &str,
    ) -> Result<(), String> {
        let name = &wanted.name;
        let (own, can_write) = job.spec.mount_of(name).ok_or(format!("volume {name}"))?;
        if !own.sub_path.is_empty() && own.sub_path != wanted.sub_path {
            return Err(format!("volume {name} beyond {}", own.sub_path));
        }
        if !wanted.read_only && !can_write {
            return Err(format!("write access to volume {name}"));
        }
        let owner = self.user(&job.owner.0);
        let host_path = |project| self.volume(name)?.host_path_for(owner?, project);
        if host_path(project) != host_path(&job.spec.project) {
            let own = &job.spec.project;
            return Err(format!(
                "volume {name} of project {project}, but of project {own}"
            ));
        }
        Ok(())
    }

    /// Narrows the defaults of a job that a confined job submits, before they are filled in.
    pub(crate) fn narrow_defaults(&self, parent: &Job, child: &mut JobSpec) {
        let default = self.policy().jobs.default_network(child);
        if child.network.is_none() && child.ports.is_empty() && !parent.spec.covers_network(default)
        {
            child.network = Some(Network::None);
        }
        for mount in &mut child.volumes {
            // The volume may become writable before the child starts.
            let is_writable = self.volume(&mount.name).is_some_and(|found| found.writable);
            let own = parent.spec.mount_of(&mount.name);
            let parent_only_reads = own.is_some_and(|(_, can_write)| !can_write);
            mount.read_only |= parent_only_reads && (!is_writable || child.run_as_root);
        }
    }

    /// Checks that an admitted job reaches nothing that the confined job `parent` lacks.
    ///
    /// # Errors
    /// Names the first thing that the parent lacks.
    pub(crate) fn check_within(&self, parent: &Job, child: &JobSpec) -> Result<(), String> {
        let own = &parent.spec;
        let network = child.network.unwrap_or(Network::None);
        let has_urls = child.staging.as_ref().is_some_and(|files| files.has_urls());
        let lacks = [
            (child.execution().full_api, "--full-api"),
            (child.images().save_as.is_some(), "--save-image"),
            (child.run_as_root && !own.run_as_root, "--root"),
            (
                child.image.is_empty() && !own.image.is_empty(),
                "access to its node, as a job without an image has",
            ),
            (
                !child.ports.is_empty() && own.ports.is_empty(),
                "published ports",
            ),
            (
                network == Network::Bridge && !own.covers_network(network),
                "the network bridge",
            ),
            (
                network == Network::Host && !own.covers_network(network),
                "the network host",
            ),
            (
                has_urls && !own.covers_network(Network::Bridge),
                "a network for the URLs of inputs and outputs",
            ),
        ];
        if let Some((_, what)) = lacks.iter().find(|(is_lacking, _)| *is_lacking) {
            return Err((*what).into());
        }
        self.check_volumes_within(parent, child)?;
        check_secrets_within(own, child)?;
        child.notify.as_deref().map_or(Ok(()), |notify| {
            self.check_recipients_within(parent, &child.project, notify)
        })
    }

    fn check_volumes_within(&self, parent: &Job, child: &JobSpec) -> Result<(), String> {
        let tools = self.policy().software.build_volume.as_ref();
        let tools = tools.filter(|_| child.attachments().is_build);
        let mounted = child.volumes.iter().cloned();
        let staged = child.staging.iter().flat_map(|files| files.volumes());
        let staged = staged.map(|(name, is_written)| VolumeMount {
            name: name.into(),
            read_only: !is_written,
            sub_path: String::new(),
        });
        mounted
            .filter(|mount| Some(&mount.name) != tools)
            .chain(staged)
            .try_for_each(|mount| self.check_own_volume(parent, &mount, &child.project))
    }

    fn check_recipients_within(
        &self,
        parent: &Job,
        project: &str,
        notify: &NotifySpec,
    ) -> Result<(), String> {
        let own = parent.spec.notify.as_deref();
        if let Some(address) = &notify.mail_user
            && own.is_none_or(|own| own.mail_user != notify.mail_user)
            && self.user(&parent.owner.0).map(|user| &user.mail) != Some(address)
        {
            return Err(format!("the mail address {address}"));
        }
        if let Some(name) = &notify.webhook
            && (own.is_none_or(|own| own.webhook != notify.webhook)
                || project != parent.spec.project)
        {
            return Err(format!("the webhook {name}"));
        }
        Ok(())
    }
}

/// The program of a job can read only its mounted secrets, so it can pass on only these.
fn check_secrets_within(own: &JobSpec, child: &JobSpec) -> Result<(), String> {
    let staged = child.staging.iter().flat_map(|files| &files.secrets);
    let foreign = child.secrets.iter().chain(staged).find(|wanted| {
        let mut mounted = own.secrets.iter();
        !mounted.any(|secret| secret.name == wanted.name && secret.owner == wanted.owner)
    });
    foreign.map_or(Ok(()), |secret| Err(format!("secret {}", secret.name)))
}

/// The sentence that refuses `what` to a confined job.
pub fn refusal(job: JobId, what: &str) -> String {
    format!("job {job} is confined, and was not given {what}")
}
