//! Updates the job policy, named volumes and identity providers.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use crate::apply::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::cluster::policy::{Announcement, JobPolicy, Network, Policy, Volume};
use crate::cluster::safety::SafetyPolicy;
use crate::cluster::web::WebPolicy;
use crate::command::{ObjectKind, Rejection, Reply};
use crate::files::mount;
use crate::ip_network::IpNetwork;
use crate::jobs::image::Reference;
use crate::limits;
use crate::name::is_valid_name;
use crate::table::RecordKey;
use crate::users::IdentityProvider;

impl ApplyContext<'_> {
    pub(in crate::apply) fn set_job_policy(
        &mut self,
        policy: JobPolicy,
    ) -> Result<Reply, Rejection> {
        if policy.usage_window_days == 0 || policy.usage_window_days > limits::WINDOW_DAYS_MAX {
            let message = format!("1 to {}", limits::WINDOW_DAYS_MAX);
            return Err(invalid("jobs.usage_window_days", message));
        }
        if policy.image_rules.len() > limits::IMAGE_RULES_MAX {
            return Err(limit_exceeded("image rules", limits::IMAGE_RULES_MAX));
        }
        if policy.licenses.len() > limits::LICENSES_MAX {
            return Err(limit_exceeded("names of licenses", limits::LICENSES_MAX));
        }
        if !policy.licenses.keys().all(|name| is_valid_name(name)) {
            let message = "names consist of letters, digits, `.`, `_` and `-`";
            return Err(invalid("jobs.licenses", message));
        }
        let is_invalid_length =
            |text: &str| text.is_empty() || text.len() > limits::IMAGE_BYTES_MAX;
        if let Some(index) =
            (policy.image_rules.iter()).position(|rule| is_invalid_length(&rule.pattern))
        {
            let message = format!("1 to {} bytes", limits::IMAGE_BYTES_MAX);
            return Err(invalid(
                &format!("jobs.image_rules[{index}].pattern"),
                message,
            ));
        }
        let rules = policy.image_rules.iter().enumerate();
        if let Some((index, reason)) = rules
            .filter_map(|(index, rule)| Some((index, rule.pattern_error()?)))
            .next()
        {
            return Err(invalid(
                &format!("jobs.image_rules[{index}].pattern"),
                reason,
            ));
        }
        check_times(&policy)?;
        if policy.default_network == Network::Host {
            let message = "must be `none` or `bridge`: each job must request `host` itself";
            return Err(invalid("jobs.default_network", message));
        }
        self.check_access_list(&policy.bridge_access)?;
        self.check_access_list(&policy.host_network_access)?;
        self.check_access_list(&policy.root_access)?;
        self.check_access_list(&policy.publish_access)?;
        check_input_networks(&policy.input_networks)?;
        check_slurm_defaults(&policy)?;
        if policy
            .disk_limit
            .is_some_and(|max| max < limits::DISK_LIMIT_MIN)
        {
            let message = format!("at least {}", limits::DISK_LIMIT_MIN);
            return Err(invalid("jobs.disk_limit_bytes", message));
        }
        self.state.policy = Arc::new(Policy {
            jobs: policy,
            ..(*self.state.policy).clone()
        });
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn set_announcement(
        &mut self,
        announcement: Option<Announcement>,
    ) -> Result<Reply, Rejection> {
        if let Some(Announcement { text, expires_at }) = &announcement {
            let max = limits::ANNOUNCEMENT_BYTES_MAX;
            if text.len() > max || text.contains(char::is_control) {
                let message = format!("one line of at most {max} bytes");
                return Err(invalid("announcement.text", message));
            }
            if expires_at.is_some_and(|at| at <= self.now()) {
                return Err(invalid("announcement.expires_at", "in the future"));
            }
        }
        Arc::make_mut(&mut self.state.policy).announcement = announcement;
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn set_web_policy(
        &mut self,
        policy: WebPolicy,
    ) -> Result<Reply, Rejection> {
        if let Some((field, message)) = policy.error() {
            return Err(invalid(field, message));
        }
        let has_new_limit = policy.max_token_lifetime != self.state.policy.web.max_token_lifetime;
        Arc::make_mut(&mut self.state.policy).web = policy;
        if has_new_limit {
            self.shorten_tokens();
        }
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn set_safety_policy(&mut self, policy: SafetyPolicy) -> Reply {
        Arc::make_mut(&mut self.state.policy).safety = policy;
        self.mark_dirty(RecordKey::Policy);
        Reply::Done
    }

    pub(in crate::apply) fn put_identity_provider(
        &mut self,
        provider: IdentityProvider,
    ) -> Result<Reply, Rejection> {
        check_name(&provider.name)?;
        let bytes = provider.settings.len() + provider.ciphertext.len();
        if bytes > limits::IDENTITY_PROVIDER_BYTES_MAX {
            return Err(limit_exceeded(
                "bytes of identity provider settings",
                limits::IDENTITY_PROVIDER_BYTES_MAX,
            ));
        }
        if provider.cache_ttl.0 == 0 || provider.cache_ttl > limits::IDENTITY_CACHE_TTL_MAX {
            let seconds = limits::IDENTITY_CACHE_TTL_MAX.0 / 1000;
            return Err(invalid(
                "settings.cache_ttl_ms",
                format!("more than 0, at most {seconds} seconds"),
            ));
        }
        let exists = self.state.identity_providers.contains_key(&provider.name);
        if !exists && self.state.identity_providers.size() >= limits::IDENTITY_PROVIDERS_MAX {
            return Err(limit_exceeded(
                "identity providers",
                limits::IDENTITY_PROVIDERS_MAX,
            ));
        }
        self.mark_dirty(RecordKey::IdentityProvider(provider.name.clone()));
        self.state
            .identity_providers
            .insert_mut(provider.name.clone(), provider);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn remove_identity_provider(
        &mut self,
        name: &str,
    ) -> Result<Reply, Rejection> {
        if !self.state.identity_providers.remove_mut(name) {
            return Err(not_found(ObjectKind::IdentityProvider, name));
        }
        self.mark_dirty(RecordKey::IdentityProvider(name.into()));
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn put_volume(&mut self, volume: Volume) -> Result<Reply, Rejection> {
        check_name(&volume.name)?;
        if let Some(error) = mount::denied_host_path(&volume.host_path) {
            return Err(invalid("host_path", error));
        }
        if let Some(unknown) = volume.unknown_variable() {
            return Err(invalid(
                "host_path",
                format!("`{unknown}` is not $USER, $UID or $PROJECT"),
            ));
        }
        if let Some(error) = mount::reserved_mount_path(&volume.mount_path) {
            return Err(invalid("mount_path", error));
        }
        self.check_access_list(&volume.access)?;
        let is_new = !self.state.volumes.contains_key(&volume.name);
        if is_new && self.state.volumes.size() >= limits::VOLUMES_MAX {
            return Err(limit_exceeded("volumes", limits::VOLUMES_MAX));
        }
        self.check_volume_nodes(&volume)?;
        let name = volume.name.clone();
        if self
            .state
            .volume(&name)
            .is_some_and(|old| !old.has_directory_of(&volume))
        {
            self.forget_volume_views(&name);
        }
        self.mark_dirty(RecordKey::Volume(name.clone()));
        self.state.volumes.insert_mut(name.clone(), volume);
        self.settle_volume(&name);
        self.settle_all_links();
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn remove_volume(&mut self, name: &str) -> Result<Reply, Rejection> {
        if !self.state.volumes.contains_key(name) {
            return Err(not_found(ObjectKind::Volume, name));
        }
        // Otherwise the job would silently run without the volume.
        let jobs = self.state.volume_jobs.get(name);
        if let Some(id) = jobs.and_then(|jobs| jobs.iter().next()) {
            let what = format!("job {id} uses volume {name}: wait until it finishes, or cancel it");
            return Err(Rejection::Conflict { what });
        }
        self.state.volumes.remove_mut(name);
        self.forget_volume_views(name);
        self.settle_all_links();
        self.mark_dirty(RecordKey::Volume(name.into()));
        Ok(Reply::Done)
    }
}

/// Checks the attributes of an account: not root, an absolute home directory, and bounded lengths.
pub(in crate::apply) fn check_unix_account(
    ids: &crate::users::UnixIds,
    home: &str,
    mail: &str,
) -> Result<(), Rejection> {
    if ids.uid == 0 || ids.gid == 0 || ids.groups.contains(&0) {
        return Err(invalid(
            "uid, gid, groups",
            "must not be 0: jobs never run as root on the node",
        ));
    }
    if ids.groups.len() > limits::GROUPS_MAX {
        return Err(invalid("groups", "at most 1024"));
    }
    let is_printable =
        |text: &str| text.len() <= limits::PATH_BYTES_MAX && !text.chars().any(char::is_control);
    let is_absolute = home.is_empty() || home.starts_with('/');
    if !is_absolute || !is_printable(home) {
        return Err(invalid(
            "home",
            "must be an absolute path of at most 4096 bytes",
        ));
    }
    if !is_printable(mail) {
        return Err(invalid("mail", "must be printable, at most 4096 bytes"));
    }
    Ok(())
}

fn check_times(policy: &JobPolicy) -> Result<(), Rejection> {
    let (warning, timeout) = (policy.idle.warning, policy.idle.timeout);
    for (field, time) in [
        ("jobs.max_suspend_seconds", policy.max_suspend_time),
        ("jobs.max_extension_seconds", policy.max_extension),
        ("jobs.idle_warning_seconds", warning),
        ("jobs.idle_timeout_seconds", timeout),
    ] {
        if time > limits::TIME_LIMIT_MAX {
            let max = limits::TIME_LIMIT_MAX.0 / 1000;
            return Err(invalid(field, format!("at most {max}")));
        }
    }
    if timeout.0 > 0 && timeout <= warning {
        let seconds = warning.0 / 1000;
        let message =
            format!("0, or more than the {seconds} s of the idle warning: lower that too");
        return Err(invalid("jobs.idle_timeout_seconds", message));
    }
    Ok(())
}

fn check_slurm_defaults(policy: &JobPolicy) -> Result<(), Rejection> {
    if let Some(Err(reason)) = policy.slurm_image.as_deref().map(Reference::parse) {
        let message = format!("is not an image reference: {reason}");
        return Err(invalid("jobs.slurm_image", message));
    }
    let (volumes, max) = (&policy.slurm_volumes, limits::JOB_VOLUMES_MAX);
    if volumes.len() > max || !volumes.iter().all(|name| is_valid_name(name)) {
        let message = format!("at most {max} names of volumes");
        return Err(invalid("jobs.slurm_volumes", message));
    }
    let is_valid = |rule: &String| {
        rule.split_once('=').is_some_and(|(qos, queue)| {
            qos.splitn(2, '/').all(is_valid_name) && (queue.is_empty() || is_valid_name(queue))
        })
    };
    if let Some(index) = policy.slurm_qos.iter().position(|rule| !is_valid(rule)) {
        let message = format!("rule {} is not [PARTITION/]QOS=[QUEUE]", index + 1);
        return Err(invalid("jobs.slurm_qos", message));
    }
    if policy.slurm_qos.len() > limits::QOS_RULES_MAX {
        let message = format!("at most {} rules", limits::QOS_RULES_MAX);
        return Err(invalid("jobs.slurm_qos", message));
    }
    Ok(())
}

fn check_input_networks(networks: &[String]) -> Result<(), Rejection> {
    if networks.len() > limits::INPUT_NETWORKS_MAX {
        return Err(limit_exceeded("input networks", limits::INPUT_NETWORKS_MAX));
    }
    for (index, network) in networks.iter().enumerate() {
        if let Err(reason) = network.parse::<IpNetwork>() {
            return Err(invalid(
                &format!("jobs.input_networks[{index}]"),
                String::from(reason),
            ));
        }
    }
    Ok(())
}
