//! The policy for browsers.

use api_types::cluster::web as api;
use model::cluster::web::WebPolicy;
use model::{Command, Millis};

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::users::identity_clients::is_directory;

/// Show the policy for browsers: the address of the cluster, apps, and the ways to log in.
#[utoipa::path(
    get, path = "/policy/web", tag = "policy",
    responses((status = 200, body = api::WebPolicy)),
)]
pub(crate) async fn show_web_policy(caller: Caller) -> Result<Json<api::WebPolicy>, Error> {
    Ok(Json(to_api(caller.read()?.policy().web.clone())))
}

/// Set the policy for browsers. For administrators.
#[utoipa::path(
    put, path = "/policy/web", tag = "policy",
    request_body = api::WebPolicy,
    responses((status = 200, body = api::WebPolicy)),
)]
pub(crate) async fn put_web_policy(
    caller: Caller,
    Json(request): Json<api::WebPolicy>,
) -> Result<Json<api::WebPolicy>, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let has_sign_on = !state.identity_providers().all(is_directory);
    if request.deny_passwords && !has_sign_on {
        return Err(Error::invalid(
            "deny_passwords",
            "users could no longer log in",
            "add an identity provider of the kind oidc first",
        ));
    }
    if request.deny_passwords && !state.users().any(|user| user.is_local_admin()) {
        return Err(Error::invalid(
            "deny_passwords",
            "nobody could log in while the provider fails",
            "create an administrator with a local password first",
        ));
    }
    if request.url.is_none() && has_sign_on {
        return Err(Error::invalid(
            "url",
            "single sign-on needs it",
            "remove the identity providers of the kind oidc first",
        ));
    }
    // The administrator of `goagent dev` has a token, and was never told that password.
    if request.max_token_lifetime_seconds.is_some() && caller.user.must_change_password {
        return Err(Error::invalid(
            "max_token_lifetime_seconds",
            "you have no password of your own, and could not log in again",
            "create an administrator with a password, and set the limit as that user",
        ));
    }
    let policy = WebPolicy {
        // As browsers write an origin.
        url: request.url.map(|url| {
            url.trim_end_matches('/')
                .trim_end_matches(":443")
                .to_ascii_lowercase()
        }),
        app_domain: request.app_domain.map(|domain| {
            domain
                .trim_start_matches("*.")
                .trim_matches('.')
                .to_ascii_lowercase()
        }),
        app_idle_timeout: Millis::seconds(request.app_idle_timeout_seconds),
        deny_passwords: request.deny_passwords,
        max_token_lifetime: request
            .max_token_lifetime_seconds
            .map(Millis::seconds)
            .or(state
                .policy()
                .web
                .max_token_lifetime
                .filter(|_| caller.revision < 3)),
        isolate_app_cookies: (request.isolate_app_cookies)
            .unwrap_or(state.policy().web.isolate_app_cookies),
    };
    let state = caller
        .apply_and_read(Command::SetWebPolicy(Box::new(policy)))
        .await?;
    Ok(Json(to_api(state.policy().web.clone())))
}

pub(crate) fn to_api(policy: WebPolicy) -> api::WebPolicy {
    api::WebPolicy {
        url: policy.url,
        app_domain: policy.app_domain,
        app_idle_timeout_seconds: policy.app_idle_timeout.0 / 1000,
        deny_passwords: policy.deny_passwords,
        max_token_lifetime_seconds: policy.max_token_lifetime.map(|max| max.0 / 1000),
        isolate_app_cookies: Some(policy.isolate_app_cookies),
    }
}
