//! Results for other users, and for browsers.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Request body of `POST /jobs/{id}/guests`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GuestsRequest {
    /// The users who may see the results from now on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<String>,
    /// The users who no longer may.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// A job whose state, logs and written files other users may see.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Share {
    /// The ID of the job. Its repairs are shared with it.
    pub job: u64,
    /// Its name.
    pub name: String,
    /// Its owner.
    pub owner: String,
    /// These users. A guest sees only their own name.
    pub guests: Vec<String>,
}

/// Response of `GET /shares`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ShareList {
    /// The jobs, the newest first.
    pub items: Vec<Share>,
}

/// Query parameters of `GET /jobs/{id}/view`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ViewQuery {
    /// Attempt number. Default: the current or last attempt.
    pub attempt: Option<u32>,
    /// The file to show, such as `work/report/index.html`. The key then opens that file and what a
    /// guest of the job gets. For an HTML file, it also opens the styles, scripts, fonts and images
    /// in and below its folder. Without a path, the key opens only what a guest gets.
    pub path: Option<String>,
}

/// Lets a browser show files for two hours, while the token of the request is valid.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct View {
    /// `/api/v1/views/KEY/PATH` is the file at `PATH`, and needs no token. For an array, `PATH`
    /// begins with the index of a task.
    pub key: String,
}
