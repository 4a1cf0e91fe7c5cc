//! The safety policy, and the settings that are unsafe.

use std::collections::{BTreeSet, HashMap};

use api_types::cluster::safety as api;
use model::cluster::policy::JobApi;
use model::cluster::safety::SafetyPolicy;
use model::files::volume_view::VolumeLack;
use model::since;
use model::users::{Role, User};
use model::{Command, State};

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::users::identity_clients::oidc_settings;

/// Accounts, or pairs of them, that one piece of advice names.
const SHOWN_MAX: usize = 20;

/// A setting with which one user can reach what belongs to another.
pub(super) struct UnsafeSetting {
    pub(super) check: &'static str,
    /// What is wrong; `None` if the setting is safe.
    pub(super) describe: fn(&State) -> Option<String>,
    pub(super) remedy: &'static str,
}

pub(super) const UNSAFE_SETTINGS: [UnsafeSetting; 7] = [
    UnsafeSetting {
        check: "job_api",
        describe: |state| {
            let jobs = &state.policy().jobs;
            (jobs.job_api == JobApi::Full && !jobs.deny_job_api)
                .then(|| "every job reaches all volumes, secrets and files of its user".into())
        },
        remedy: "goctl admin policy set --job-api confined",
    },
    UnsafeSetting {
        check: "app_cookies",
        describe: |state| {
            let web = &state.policy().web;
            (web.app_domain.is_some() && !web.isolate_app_cookies)
                .then(|| "the app of one user can set cookies for the apps of others".into())
        },
        remedy: "goctl admin policy set --isolate-app-cookies yes",
    },
    UnsafeSetting {
        check: "sign_on",
        describe: |state| {
            let mut providers = state.identity_providers().filter_map(oidc_settings);
            providers
                .any(|settings| settings.directory.is_some() && !settings.verify_accounts)
                .then(|| {
                    "a first sign-on gets an account of the directory by its name alone".into()
                })
        },
        remedy: "add `verify_accounts = true` to the settings of each OpenID provider with a \
                 directory",
    },
    UnsafeSetting {
        check: "new_accounts",
        describe: |state| {
            let text = "a new account can get the user ID of others without a question";
            (has_policy(state) && !state.policy().safety.needs_user_ids).then(|| text.into())
        },
        remedy: "goctl admin policy set --allow-shared-uids no",
    },
    UnsafeSetting {
        check: "public_config",
        describe: |state| {
            let text = "/api/1.0/config names volumes and labels without a login";
            (has_policy(state) && !state.policy().safety.hides_config).then(|| text.into())
        },
        remedy: "goctl admin policy set --publish-config no",
    },
    UnsafeSetting {
        check: "analyses",
        describe: |state| {
            let text = "a shared analysis without an image can read the files of those who run it";
            (state.policy().safety.allows_analyses_without_image).then(|| text.into())
        },
        remedy: "goctl admin policy set --allow-analyses-without-image no",
    },
    UnsafeSetting {
        check: "nested_volumes",
        describe: nested_volumes,
        remedy: "give the outer volume a path beside the inner one, or fewer users",
    },
];

/// These cannot be confirmed, because that would also hide the accounts that follow.
pub(super) const UNSAFE_ACCOUNTS: [UnsafeSetting; 2] = [
    UnsafeSetting {
        check: "user_ids",
        describe: shared_user_ids,
        remedy: "unless they are one person, run goctl admin user set NAME --uid UID --gid GID for \
                 a local one, or disable one until its provider has given it another ID",
    },
    UnsafeSetting {
        check: "default_uid",
        describe: accounts_with_default_id,
        remedy: "goctl admin user set NAME --uid UID --gid GID, and give them their files",
    },
];

/// Show the exceptions from the settings that keep users apart.
#[utoipa::path(
    get, path = "/policy/safety", tag = "policy",
    responses((status = 200, body = api::SafetyPolicy)),
)]
pub(crate) async fn show_safety_policy(caller: Caller) -> Result<Json<api::SafetyPolicy>, Error> {
    Ok(Json(to_api(&caller.read()?.policy().safety)))
}

/// Set the exceptions from the settings that keep users apart. For administrators.
#[utoipa::path(
    put, path = "/policy/safety", tag = "policy",
    request_body = api::SafetyPolicy,
    responses((status = 200, body = api::SafetyPolicy)),
)]
pub(crate) async fn put_safety_policy(
    caller: Caller,
    Json(request): Json<api::SafetyPolicy>,
) -> Result<Json<api::SafetyPolicy>, Error> {
    let known = UNSAFE_SETTINGS.map(|setting| setting.check);
    let mut confirmed = request.confirmed.iter();
    if let Some(name) = confirmed.find(|name| !known.contains(&name.as_str())) {
        return Err(Error::invalid(
            "confirmed",
            format!("`{name:.80}` is not the name of an unsafe setting"),
            format!("use {}", known.join(", ")),
        ));
    }
    let policy = SafetyPolicy {
        needs_user_ids: !request.allow_shared_uids,
        hides_config: !request.publish_config,
        allows_analyses_without_image: request.allow_analyses_without_image,
        confirmed: request.confirmed.into_iter().collect(),
    };
    let command = Command::SetSafetyPolicy(Box::new(policy));
    let state = caller.apply_and_read(command).await?;
    Ok(Json(to_api(&state.policy().safety)))
}

pub(crate) fn to_api(policy: &SafetyPolicy) -> api::SafetyPolicy {
    api::SafetyPolicy {
        allow_shared_uids: !policy.needs_user_ids,
        publish_config: !policy.hides_config,
        allow_analyses_without_image: policy.allows_analyses_without_image,
        confirmed: policy.confirmed.iter().cloned().collect(),
    }
}

/// True once an administrator can change the safety policy.
pub(crate) fn has_policy(state: &State) -> bool {
    state.has(since::SAFETY_POLICY)
}

/// Describes the accounts that have one user ID, unless one identity provider has given it to both.
/// A sign-on cannot know the IDs of those in a directory who have not logged in yet.
fn shared_user_ids(state: &State) -> Option<String> {
    let mut first_by_id = HashMap::new();
    let pairs = enabled_users(state).filter_map(|user| {
        let uid = user.ids.as_ref()?.uid;
        let provider = user.external.as_ref().map(|it| &it.provider);
        let (first, its_provider) = *first_by_id.entry(uid).or_insert((&user.name, provider));
        (*first != user.name && (provider.is_none() || its_provider != provider))
            .then(|| format!("{first} and {} both have the user ID {uid}", user.name))
    });
    Some(shortened(pairs).join("; ")).filter(|text| !text.is_empty())
}

/// Names the accounts without a user ID. Administrators alone have nothing to hide from each other.
fn accounts_with_default_id(state: &State) -> Option<String> {
    let users = Vec::from_iter(enabled_users(state).filter(|user| user.ids.is_none()));
    (users.len() > 1 && users.iter().any(|user| user.role != Role::Admin)).then(|| {
        let names = shortened(users.iter().map(|user| user.name.to_string())).join(", ");
        format!("these accounts have no user ID, and can change each other's files: {names}")
    })
}

/// Names the volumes that give more users the files of another.
fn nested_volumes(state: &State) -> Option<String> {
    let mut pairs = BTreeSet::new();
    for outer in state.volumes() {
        let opened = state.volumes().filter(|inner| outer.opens(inner));
        pairs.extend(opened.map(|inner| (&outer.name, &inner.name)));
    }
    let is_closed = |lack: &VolumeLack| *lack == VolumeLack::OpensOther;
    let mut nodes = state.nodes();
    if let Some(node) = nodes.find(|node| node.availability.lacks.values().any(is_closed)) {
        let linked = state.volumes_opened_by_links(node).into_iter();
        pairs.extend(linked.map(|(outer, inner)| (&outer.name, &inner.name)));
    }
    let describe = |(outer, inner)| format!("the volume {outer} opens {inner} to further users");
    let texts = shortened(pairs.into_iter().map(describe));
    (!texts.is_empty()).then(|| texts.join("; "))
}

fn enabled_users(state: &State) -> impl Iterator<Item = &User> {
    state.users().filter(|user| !user.disabled)
}

/// The first items, and how many follow.
pub(super) fn shortened(mut items: impl Iterator<Item = String>) -> Vec<String> {
    let mut shown = Vec::from_iter(items.by_ref().take(SHOWN_MAX));
    if let more @ 1.. = items.count() {
        shown.push(format!("and {more} more"));
    }
    shown
}
