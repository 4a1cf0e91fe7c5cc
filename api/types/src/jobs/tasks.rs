//! Lists of the tasks of an array.

use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// Most tasks of one page.
pub const TASK_PAGE_MAX: u32 = 5_000;
/// In place of a state: all final states but `succeeded` and `cancelled`.
pub const ANY_FAILURE: &str = "any_failure";

/// Query parameters of `GET /jobs/{id}/tasks`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TaskQuery {
    /// Only these indices, for example `1-5,9`.
    pub tasks: Option<String>,
    /// Only these states, separated by commas. `any_failure` stands for all final states but
    /// `succeeded` and `cancelled`.
    pub state: Option<String>,
    /// The lowest index: `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// Maximum number of tasks, from 1 to 5,000. A page may have fewer. Default: 1,000.
    pub limit: Option<u32>,
    /// Include the fields that lists omit, such as `spec`.
    pub full: Option<bool>,
    /// Read `last_line` from the nodes.
    pub last_line: Option<bool>,
}
