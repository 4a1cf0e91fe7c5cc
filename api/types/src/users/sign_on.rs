//! Single sign-on, and logins that are confirmed in a browser.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::login::LoginResponse;

/// Response of `GET /login-methods`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LoginMethods {
    /// Where browsers reach the cluster, if the policy says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The providers for single sign-on.
    pub providers: Vec<SignOnProvider>,
    /// True if only administrators with a local account may use a password.
    pub deny_passwords: bool,
}

/// An OpenID provider.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SignOnProvider {
    /// Name of the identity provider.
    pub name: String,
    /// Its name for people.
    pub label: String,
}

/// Request body of `POST /login:begin`, and of `POST /users/{name}/rebind`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderChoice {
    /// Name of the identity provider.
    pub provider: String,
}

/// Response of `POST /login:begin`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SignOnStart {
    /// The page of the provider to send the browser to.
    pub url: String,
    /// The encrypted state of this sign-on. Only the same browser may know it.
    pub flow: String,
}

/// Request body of `POST /login:finish`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignOnFinish {
    /// The provider in the path to which the browser has returned.
    pub provider: String,
    /// From the response of `POST /login:begin`; with `password`, from the problem before.
    pub flow: String,
    /// The parameter `state` from the provider.
    #[serde(default)]
    pub state: String,
    /// The parameter `code` from the provider.
    #[serde(default)]
    pub code: String,
    /// The password of the account, after the problem `PASSWORD_REQUIRED`. It replaces `state` and
    /// `code`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// Request body of `POST /login:device`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeviceLoginRequest {
    /// At least 32 random characters, the same in all requests of one login.
    pub secret: String,
}

/// Response of `POST /login:device`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DeviceLogin {
    /// What the user must enter at `/device` in the web UI.
    pub code: String,
    /// Present once, after the user has done that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<LoginResponse>,
}
