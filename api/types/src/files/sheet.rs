//! Sample sheets: tables whose rows become tasks, and whose columns become variables.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// How to read a sample sheet.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct SheetOptions {
    /// The name of the file, for messages.
    pub name: Option<String>,
    /// The name of a worksheet, or its number from 1.
    pub worksheet: Option<String>,
    /// The line or row with the names of the columns, from 1; 0 if there is none.
    pub header_row: Option<usize>,
    /// One character, `tab`, `space`, or `none` for a single column.
    pub separator: Option<String>,
    /// Any of `comments`, `numbered-comments`, `headers`, `row-numbers`, `short-rows`, `total` and
    /// `stored-values`, with commas; or `none`.
    pub keep: Option<String>,
    /// Names of columns, with commas. A first row is the header if it has all of them, or no
    /// others.
    pub expected: Option<String>,
}

/// How a client has read the file with the rows or entries of a job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SheetFormat {
    /// What the file has.
    pub kind: SheetKind,
    /// As the parameter of `POST /sheets:read`, if it was given.
    pub worksheet: Option<String>,
    /// As that parameter.
    pub header_row: Option<usize>,
    /// As that parameter.
    pub separator: Option<String>,
    /// As that parameter.
    pub keep: Option<String>,
}

/// What a file with rows or entries has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SheetKind {
    /// A sample sheet.
    #[default]
    Table,
    /// An entry on each line.
    Lines,
    /// A JSON array of entries.
    Json,
}

/// A table with at least one row. Each row has a value for each column.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Sheet {
    /// The names of the variables.
    pub columns: Vec<String>,
    /// The values.
    pub rows: Vec<Vec<String>>,
    /// What was skipped, renamed or assumed.
    pub notes: Vec<String>,
    /// What suggests that the rows are not those that the user means.
    pub warnings: Vec<String>,
}

impl SheetFormat {
    /// That of a sample sheet which is read with these options.
    pub fn table(options: SheetOptions) -> SheetFormat {
        SheetFormat {
            kind: SheetKind::Table,
            worksheet: options.worksheet,
            header_row: options.header_row,
            separator: options.separator,
            keep: options.keep,
        }
    }

    /// The items of `keep`.
    pub fn kept(&self) -> impl Iterator<Item = &str> {
        items(self.keep.as_deref())
    }
}

impl SheetOptions {
    /// The names in `expected`.
    pub fn expected_columns(&self) -> Vec<&str> {
        let names = self.expected.as_deref().unwrap_or_default().split(',');
        names.filter(|name| !name.is_empty()).collect()
    }

    /// The items of `keep`.
    pub fn kept(&self) -> impl Iterator<Item = &str> {
        items(self.keep.as_deref())
    }

    /// True if `keep` has this item.
    pub fn keeps(&self, item: &str) -> bool {
        self.kept().any(|kept| kept == item)
    }
}

fn items(list: Option<&str>) -> impl Iterator<Item = &str> {
    let items = list.into_iter().flat_map(|list| list.split(','));
    items.map(str::trim)
}
