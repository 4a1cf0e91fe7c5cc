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
    /// `next_cursor` of the previous page. A number is the lowest index, or with `sort` the number
    /// of tasks to skip.
    pub cursor: Option<String>,
    /// Maximum number of tasks, from 1 to 5,000. A page may have fewer. Default: 1,000.
    pub limit: Option<u32>,
    /// Include the fields that lists omit, such as `spec`.
    pub full: Option<bool>,
    /// Read `last_line` from the nodes.
    pub last_line: Option<bool>,
    /// Set `fields` of the tasks and of the page. A task that has succeeded in a later repair is
    /// replaced by the task of that repair, also for `state`.
    pub fields: Option<bool>,
    /// Sort the selected tasks, at most 100,000, by `result.NAME`, `row.NAME`, `sample` or `task`;
    /// after a `-` in descending order. Numbers precede texts, and tasks without a value follow.
    /// By a result, the tasks that have ended without success come last. Implies `fields`, and
    /// excludes `full`. A further page fails with 409 if the tasks before it have changed their
    /// order.
    pub sort: Option<String>,
    /// Sort a successful task whose result could not be read like one without a value. Otherwise
    /// `sort` fails with 409 for such a task.
    pub allow_missing_results: Option<bool>,
}
