//! The lists in which users find their results again.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::analyses::run::ResultState;
use crate::files::kept::KeptJob;

/// Query parameters of `GET /results`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ResultQuery {
    /// Which list: `kept`, `recent` or `shared`. Default: `kept`.
    #[param(value_type = Option<String>)]
    pub kind: Option<ResultKind>,
    /// Words that must all be in the title, the name, the tags or the samples, in any case.
    pub search: Option<String>,
    /// Maximum number of results, from 1 to 200. Default: 50.
    pub limit: Option<u32>,
    /// `next_cursor` of the previous page.
    pub cursor: Option<String>,
}

/// A list of results.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    Debug,
    Default,
    Serialize,
    Deserialize,
    ToSchema,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ResultKind {
    /// The caller's kept jobs, and runs of analyses.
    #[default]
    Kept,
    /// The caller's other jobs with a success, while nodes have their files.
    Recent,
    /// The jobs that others share with the caller.
    Shared,
}

/// Response of `GET /results`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ResultPage {
    /// The newest first.
    pub items: Vec<ListedResult>,
    /// Continues the list. The work of a request is limited, so a short page can have one too.
    pub next_cursor: Option<String>,
    /// The jobs whose samples could not be read, and were searched only by their names.
    pub unreadable: u64,
}

/// A job together with its repairs and corrections, or a run of an analysis.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ListedResult {
    /// The job. For a run, that with the report.
    pub job: u64,
    /// The ID of the run.
    pub run: Option<u64>,
    /// Its title, or else its name.
    pub title: String,
    /// The name of the job, or of the analysis.
    pub name: String,
    /// Its owner.
    pub owner: String,
    /// Absent if its record cannot be read.
    pub state: Option<ResultState>,
    /// The number of its samples, or of those whose results it has taken.
    pub sample_count: u64,
    /// When it has finished.
    pub finished_at: Option<String>,
    /// When nodes delete its files. Absent if it is kept, or no node deletes any.
    pub stays_until: Option<String>,
    /// True if it is not kept, and files of it were lost with a node that was removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub node_removed: bool,
    /// What is kept of it.
    pub kept: Option<KeptJob>,
}

/// Request body of `PUT /jobs/{id}/title`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TitleRequest {
    /// One line of at most 120 characters. An empty one removes the title.
    pub title: String,
}

impl ResultKind {
    /// All lists, in the order in which they are shown.
    pub const ALL: [ResultKind; 3] = [ResultKind::Kept, ResultKind::Recent, ResultKind::Shared];
}
