//! Lists the caller's tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::query::JobQuery;
use futures_util::{StreamExt, stream};
use serde::de::DeserializeOwned;
use utoipa::IntoParams;

use super::annotations;
use super::state::{self, Dialect};
use super::types::{TaskList, TaskState, View};
use super::view::Viewer;
use crate::jobs::list::{JobWithSpec, PageSize};
use crate::service::caller::Caller;
use crate::service::error::Error;

const PAGE_SIZE_DEFAULT: usize = 256;
const PAGE_SIZE_MAX: usize = 2_047;
/// Bytes of the jobs on a page, unless it has the view `MINIMAL`.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// Tasks of one page whose logs are read from nodes at the same time.
const CONCURRENT_TASKS: usize = 4;

/// Query parameters of `GET /tasks`.
#[derive(Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ListQuery {
    /// Only tasks whose names begin with this text.
    name_prefix: Option<String>,
    /// Only tasks in this state.
    #[param(inline)]
    state: Option<TaskState>,
    /// Only tasks with all these tags.
    #[param(required = false)]
    tag_key: Vec<String>,
    /// The values of these tags, in the same order. An empty or missing one matches any value.
    #[param(required = false)]
    tag_value: Vec<String>,
    /// Tasks on a page. Default, also for 0: 256.
    #[param(maximum = 2047)]
    page_size: Option<usize>,
    /// `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Default: `MINIMAL`.
    #[param(inline)]
    view: Option<View>,
}

impl ListQuery {
    /// Parses the parameters, of which some can be repeated. Ignores unknown ones.
    pub(super) fn parse(pairs: Vec<(String, String)>) -> Result<ListQuery, Error> {
        let mut query = ListQuery::default();
        for (name, value) in pairs {
            let is_repeated = match name.as_str() {
                "name_prefix" => query.name_prefix.replace(value).is_some(),
                "state" => query.state.replace(variant(&name, value)?).is_some(),
                "page_size" => query.page_size.replace(page_size(&value)?).is_some(),
                "page_token" => query.page_token.replace(value).is_some(),
                "view" => query.view.replace(variant(&name, value)?).is_some(),
                "tag_key" => {
                    query.tag_key.push(value);
                    false
                }
                "tag_value" => {
                    query.tag_value.push(value);
                    false
                }
                _ => false,
            };
            if is_repeated {
                return Err(Error::invalid(name, "is repeated", "send it once"));
            }
        }
        if query.tag_value.len() > query.tag_key.len() {
            let message = "there are more values than keys";
            return Err(Error::invalid("tag_value", message, "add a tag_key"));
        }
        Ok(query)
    }

    fn matches(&self, found: &JobWithSpec, dialect: Dialect) -> bool {
        let name = found.spec.annotations.get(annotations::NAME);
        let name = name.map_or("", String::as_str);
        annotations::is_task(&found.spec)
            && name.starts_with(self.name_prefix.as_deref().unwrap_or_default())
            && self.state.is_none_or(|it| it == state::of(found, dialect))
            && (self.tag_key.is_empty() || self.has_tags(found))
    }

    fn has_tags(&self, found: &JobWithSpec) -> bool {
        let tags = annotations::parse(&found.spec, annotations::TAGS);
        let tags: BTreeMap<String, String> = tags.unwrap_or_default();
        self.tag_key.iter().enumerate().all(|(index, key)| {
            let wanted = self.tag_value.get(index).filter(|it| !it.is_empty());
            let value = tags.get(key);
            value.is_some() && (wanted.is_none() || wanted == value)
        })
    }
}

/// Returns a page. Pages have unfinished tasks first and then those that ended last, because that
/// order has an index. Within a page, the newest task is first.
pub(super) async fn list(
    caller: &Caller,
    query: ListQuery,
    dialect: Dialect,
) -> Result<TaskList, Error> {
    let states = query.state.map(|wanted| {
        let names = state::job_states(wanted).map(|state| state.as_str());
        names.collect::<Vec<_>>().join(",")
    });
    let jobs = JobQuery {
        tag: Some(annotations::JOB_TAG.into()),
        state: states,
        include_finished: Some(true),
        cursor: query.page_token.clone().filter(|token| !token.is_empty()),
        ..JobQuery::default()
    };
    let view = query.view.unwrap_or_default();
    let size = PageSize {
        jobs: query.page_size.unwrap_or(PAGE_SIZE_DEFAULT),
        bytes: match view {
            View::Minimal => usize::MAX,
            View::Basic | View::Full => PAGE_BYTES_MAX,
        },
    };
    let search = caller.search_jobs(&jobs, size, |found| query.matches(found, dialect));
    let (mut found, next_page_token) = search.await.map_err(rename_cursor)?;
    found.sort_by_key(|found| Reverse(found.job.id));
    found.dedup_by_key(|found| found.job.id);
    let viewer = Viewer::new(caller, view, dialect);
    let tasks = stream::iter(found).map(|found| viewer.task(found));
    Ok(TaskList {
        tasks: tasks.buffered(CONCURRENT_TASKS).collect().await,
        next_page_token,
    })
}

fn rename_cursor(error: Error) -> Error {
    if error.field.as_deref() != Some("cursor") {
        return error;
    }
    let hint = "use next_page_token of the previous page, with the same filters";
    Error::invalid("page_token", "is not valid for this request", hint)
}

fn variant<T: DeserializeOwned>(field: &str, value: String) -> Result<T, Error> {
    serde_json::from_value(value.into()).map_err(|error| {
        let message = format!("{:.300}", error.to_string());
        Error::invalid(field, message, "use one of these values")
    })
}

fn page_size(text: &str) -> Result<usize, Error> {
    match text.parse() {
        Ok(0) => Ok(PAGE_SIZE_DEFAULT),
        Ok(size @ 1..=PAGE_SIZE_MAX) => Ok(size),
        Ok(_) | Err(_) => {
            let message = format!("must be 1 to {PAGE_SIZE_MAX}");
            let hint = "get further pages with page_token";
            Err(Error::invalid("page_size", message, hint))
        }
    }
}
