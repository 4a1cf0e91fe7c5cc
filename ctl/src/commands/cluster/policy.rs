//! `admin policy`: show and change the cluster policy.

use std::path::Path;

use api_types::cluster::policy::{
    JobPolicy, Policy, QuotaExceededAction, Retention, RootVolumes, Timeouts,
};
use api_types::jobs::request::Network;
use reqwest::Method;

use crate::args::admin::policy::{
    History, JobPolicySet, PolicyAction, PolicySet, Timeouts as TimeoutArgs,
};
use crate::args::admin::scheduler::SchedulerSet;
use crate::client::{Client, Request};
use crate::commands::projects::quota;
use crate::commands::scheduling::scheduler;
use crate::commands::users::access_list;
use crate::error::CliError;
use crate::limits::IMAGE_RULES_BYTES_MAX;
use crate::output::{fields, format};
use crate::parse::images;
use crate::parse::update::Update;
use crate::session::Session;
use crate::text;

/// `goctl admin policy …`.
///
/// # Errors
/// Returns an error if no option is given or a file has no rules, or the error of the server.
pub async fn run(session: &Session, action: Option<PolicyAction>) -> Result<(), CliError> {
    let client = session.client()?;
    match action {
        None | Some(PolicyAction::Show) => print(session, &get(client).await?),
        Some(PolicyAction::Set(args)) => {
            if *args == PolicySet::default() {
                return Err(CliError::usage("no option given")
                    .field("--user-cpu")
                    .hint("for example --user-running-jobs 10; see goctl help admin policy set"));
            }
            let kind = args.scheduler.scheduler.as_deref();
            if kind == Some("easy") {
                return Err(CliError::usage("only goctl simulate has the policy easy")
                    .field("--scheduler")
                    .hint("use --scheduler fifo --backfill-depth 1"));
            }
            let is_program = kind.is_some_and(|kind| kind.starts_with("exec:"));
            let changes = changes(*args, get(client).await?)?;
            print(session, &put(client, &changes).await?)?;
            if is_program {
                session.output.status(
                    "the leader starts the program now; goctl nodes shows an alarm if that fails",
                );
            }
            Ok(())
        }
        Some(PolicyAction::Images { file: None, clear }) => {
            let mut jobs = job_policy(get(client).await?)?;
            if clear {
                jobs.image_rules.clear();
                jobs = put_jobs(client, jobs).await?;
            }
            print_images(session, &jobs)
        }
        Some(PolicyAction::Images {
            file: Some(path), ..
        }) => {
            let image_rules = read(&path)?;
            let jobs = JobPolicy {
                image_rules,
                ..job_policy(get(client).await?)?
            };
            print_images(session, &put_jobs(client, jobs).await?)
        }
    }
}

async fn get(client: &Client) -> Result<Policy, CliError> {
    client.request_json(&Request::get("/policy")).await
}

/// Writes the parts of the policy that are set; the others stay unchanged.
async fn put(client: &Client, changes: &Policy) -> Result<Policy, CliError> {
    let request = Request::new(Method::PUT, "/policy").body(changes)?;
    client.request_json(&request).await
}

async fn put_jobs(client: &Client, jobs: JobPolicy) -> Result<JobPolicy, CliError> {
    let changes = Policy {
        jobs: Some(jobs),
        ..Policy::default()
    };
    job_policy(put(client, &changes).await?)
}

fn job_policy(policy: Policy) -> Result<JobPolicy, CliError> {
    received(policy.jobs, "job policy")
}

/// A missing part must not be replaced with defaults: writing it back would reset all rules.
fn received<T>(part: Option<T>, name: &str) -> Result<T, CliError> {
    part.ok_or_else(|| {
        CliError::failed(format!("the response contains no {name}"))
            .hint("the cluster may be older than goctl: see `goctl version`")
    })
}

/// Applies options to the parts of the policy that they change.
fn changes(args: PolicySet, current: Policy) -> Result<Policy, CliError> {
    let PolicySet {
        jobs,
        timeouts,
        history,
        scheduler,
    } = args;
    let mut changes = Policy::default();
    if timeouts != TimeoutArgs::default() {
        let current = received(current.timeouts, "timeouts")?;
        changes.timeouts = Some(changed_timeouts(timeouts, current));
    }
    if history != History::default() {
        let current = received(current.history, "retention")?;
        changes.history = Some(Retention {
            max_age_seconds: Update::apply(history.history_max_age, current.max_age_seconds),
            max_bytes: Update::apply(history.history_max_size, current.max_bytes),
            segment_bytes: history
                .history_segment_size
                .unwrap_or(current.segment_bytes),
        });
    }
    if scheduler != SchedulerSet::default() {
        let current = received(current.scheduler, "scheduler policy")?;
        changes.scheduler = Some(scheduler::changed(scheduler, current));
    }
    if jobs != JobPolicySet::default() {
        changes.jobs = Some(changed_jobs(jobs, received(current.jobs, "job policy")?));
    }
    Ok(changes)
}

fn changed_timeouts(changes: TimeoutArgs, current: Timeouts) -> Timeouts {
    Timeouts {
        heartbeat_ms: changes.heartbeat.unwrap_or(current.heartbeat_ms),
        suspect_after_ms: changes.suspect_after.unwrap_or(current.suspect_after_ms),
        lease_ms: changes.lease.unwrap_or(current.lease_ms),
        lease_margin_ms: changes.lease_margin.unwrap_or(current.lease_margin_ms),
    }
}

fn changed_jobs(changes: JobPolicySet, current: JobPolicy) -> JobPolicy {
    let on_quota_exceeded = changes.on_quota_exceeded;
    let mut licenses = current.licenses;
    licenses.extend(changes.licenses);
    licenses.retain(|_, count| *count > 0);
    JobPolicy {
        licenses,
        user_quota: quota::apply_args(&changes.user.into(), &current.user_quota),
        usage_window_days: changes.usage_window_days.or(current.usage_window_days),
        on_quota_exceeded: on_quota_exceeded.unwrap_or(current.on_quota_exceeded),
        drain_after_failures: (changes.drain_after_failures).or(current.drain_after_failures),
        default_network: changes.default_network.unwrap_or(current.default_network),
        bridge_access: access_list::apply_args(changes.bridge.into(), current.bridge_access),
        host_network_access: access_list::apply_args(
            changes.host_network.into(),
            current.host_network_access,
        ),
        root_access: access_list::apply_args(changes.root.into(), current.root_access),
        root_volumes: changes.root_volumes.unwrap_or(current.root_volumes),
        image_rules: current.image_rules,
        output_limit_bytes: Update::apply(changes.output_limit, current.output_limit_bytes),
        disk_limit_bytes: Update::apply(changes.disk_limit, current.disk_limit_bytes),
        publish_access: access_list::apply_args(changes.publish.into(), current.publish_access),
        suspend_keeps_cpu: changes
            .suspend_keeps_cpu
            .unwrap_or(current.suspend_keeps_cpu),
        max_suspend_seconds: changes.max_suspend_time.or(current.max_suspend_seconds),
        max_extension_seconds: changes
            .max_extension
            .unwrap_or(current.max_extension_seconds),
        idle_warning_seconds: changes.idle_warning.or(current.idle_warning_seconds),
        idle_timeout_seconds: changes.idle_timeout.unwrap_or(current.idle_timeout_seconds),
        input_networks: changes
            .input_networks
            .map_or(current.input_networks, |names| names.0),
        slurm_image: Update::apply(changes.slurm_image, current.slurm_image),
        slurm_network: Update::apply(changes.slurm_network, current.slurm_network),
        slurm_volumes: (changes.slurm_volumes).map_or(current.slurm_volumes, |names| names.0),
    }
}

/// Reads image rules from a file; at least one is required.
fn read(path: &Path) -> Result<Vec<api_types::cluster::policy::ImageRule>, CliError> {
    let hint = "use one line per rule: allow PATTERN or deny PATTERN";
    let mut stdin = std::io::stdin().lock();
    let text = text::read_limited(path, IMAGE_RULES_BYTES_MAX, hint, &mut stdin);
    let text = text.map_err(|error| error.field("--file"))?;
    let origin = text::display_name(path);
    let rules = images::parse(&text).map_err(|(line, invalid)| {
        CliError::usage(format!("{origin}:{line}: {invalid}"))
            .field("--file")
            .hint("goctl help admin policy images")
    })?;
    if rules.is_empty() {
        return Err(CliError::usage(format!("{origin}: contains no rules"))
            .field("--file")
            .hint("to allow all images, use --clear instead of --file"));
    }
    Ok(rules)
}

fn print_images(session: &Session, jobs: &JobPolicy) -> Result<(), CliError> {
    session
        .output
        .print_one(&jobs.image_rules, |_| images::to_text(&jobs.image_rules))?;
    if jobs.image_rules.is_empty() {
        session.output.status("no rules: all images are allowed");
    }
    Ok(())
}

fn print(session: &Session, policy: &Policy) -> Result<(), CliError> {
    session.output.print_one(policy, |_| {
        let mut lines = policy.jobs.as_ref().map_or_else(Vec::new, job_fields);
        lines.extend(policy.jobs.iter().flat_map(slurm_fields));
        lines.extend(
            policy
                .timeouts
                .as_ref()
                .map_or_else(Vec::new, timeout_fields),
        );
        lines.extend(policy.history.iter().flat_map(history_fields));
        lines.extend(policy.scheduler.iter().flat_map(scheduler::fields));
        fields::format_fields(&lines)
    })
}

/// Names and values of the policy for jobs, named after the options that change them.
fn job_fields(jobs: &JobPolicy) -> Vec<(&'static str, Option<String>)> {
    let images = match jobs.image_rules.len() {
        0 => "all images are allowed".to_owned(),
        count => format!("{count} rules: goctl admin policy images"),
    };
    let days = jobs.usage_window_days;
    let on_quota_exceeded = match jobs.on_quota_exceeded {
        QuotaExceededAction::Wait => "wait: the job stays pending",
        QuotaExceededAction::Fail => "fail: the job fails",
    };
    let root_volumes = match jobs.root_volumes {
        RootVolumes::ReadOnly => "read-only",
        RootVolumes::Denied => "denied",
    };
    let networks = format::sanitize(&jobs.input_networks.join(", "));
    let access = |list| Some(access_list::format_access(list));
    let size = |limit: Option<u64>| Some(limit.map_or_else(|| "-".into(), format::size));
    vec![
        (
            "user limits",
            Some(quota::format_short(&jobs.user_quota, None)),
        ),
        (
            "window",
            days.map(|days| format!("{days} days, including today")),
        ),
        ("on-quota-exceeded", Some(on_quota_exceeded.into())),
        ("drain-after", jobs.drain_after_failures.map(drain_after)),
        ("network", Some(network_name(jobs.default_network))),
        ("bridge", access(&jobs.bridge_access)),
        ("host-network", access(&jobs.host_network_access)),
        ("root", access(&jobs.root_access)),
        ("root-volumes", Some(root_volumes.into())),
        ("images", Some(images)),
        ("licenses", format::licenses(&jobs.licenses)),
        ("output-limit", size(jobs.output_limit_bytes)),
        ("disk-limit", size(jobs.disk_limit_bytes)),
        ("publish", access(&jobs.publish_access)),
        (
            "suspend-keeps-cpu",
            Some(if jobs.suspend_keeps_cpu { "yes" } else { "no" }.into()),
        ),
        (
            "max-suspend-time",
            jobs.max_suspend_seconds.map(format::duration),
        ),
        (
            "max-extension",
            Some(format::duration(jobs.max_extension_seconds)),
        ),
        ("idle-warning", jobs.idle_warning_seconds.map(or_never)),
        ("idle-timeout", Some(or_never(jobs.idle_timeout_seconds))),
        ("input-networks", (!networks.is_empty()).then_some(networks)),
    ]
}

fn slurm_fields(jobs: &JobPolicy) -> [(&'static str, Option<String>); 3] {
    let image = jobs.slurm_image.as_deref().map(format::sanitize);
    let volumes = format::sanitize(&jobs.slurm_volumes.join(", "));
    [
        ("slurm-image", image),
        ("slurm-network", jobs.slurm_network.map(network_name)),
        ("slurm-volumes", (!volumes.is_empty()).then_some(volumes)),
    ]
}

fn network_name(network: Network) -> String {
    let name = match network {
        Network::None => "none",
        Network::Bridge => "bridge",
        Network::Host => "host",
    };
    name.into()
}

fn or_never(seconds: u64) -> String {
    match seconds {
        0 => "never".into(),
        1.. => format::duration(seconds),
    }
}

fn drain_after(failures: u32) -> String {
    match failures {
        0 => "never".into(),
        1.. => format!("{failures} failures in a row"),
    }
}

fn timeout_fields(timeouts: &Timeouts) -> Vec<(&'static str, Option<String>)> {
    vec![
        ("heartbeat", Some(format::millis(timeouts.heartbeat_ms))),
        (
            "suspect-after",
            Some(format::millis(timeouts.suspect_after_ms)),
        ),
        ("lease", Some(format::millis(timeouts.lease_ms))),
        (
            "lease-margin",
            Some(format::millis(timeouts.lease_margin_ms)),
        ),
    ]
}

fn history_fields(history: &Retention) -> [(&'static str, Option<String>); 3] {
    let limit = |text: Option<String>| text.or_else(|| Some("-".into()));
    let (age, size) = (history.max_age_seconds, history.max_bytes);
    [
        ("history-max-age", limit(age.map(format::days))),
        ("history-max-size", limit(size.map(format::size))),
        ("history-segment", Some(format::size(history.segment_bytes))),
    ]
}
