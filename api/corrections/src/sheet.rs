//! The indices and rows of a job, apart from its other options.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use api_types::files::sheet::SheetFormat;
use api_types::jobs::request::JobRequest;
use model::jobs::index_set::IndexSet;
use notation::sheet::formats::{self, SheetFile};

use super::sheet_index::SheetIndex;

/// Samples that one message names.
const NAMED_MAX: usize = 5;

/// The fields of a request that say which tasks it has.
#[derive(Clone, Default)]
pub struct Sheet {
    /// `None` if its tasks run only together: for a gang, and for a job that is no array.
    pub indices: Option<IndexSet>,
    /// `None` if its rows cannot be read.
    pub index: Option<Arc<SheetIndex>>,
    /// The same for each of its columns by which a job of the study takes groups of results.
    pub by_column: BTreeMap<String, Arc<SheetIndex>>,
    /// How its file was read, if its job has recorded that.
    pub format: Option<SheetFormat>,
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
    entries: Vec<String>,
    upload: Option<String>,
}

impl Sheet {
    /// The names of these fields.
    pub const FIELDS: [&str; 5] = ["array", "columns", "rows", "entries", "entries_upload"];

    /// Moves the fields of a sheet out of a request. The caller adds the index.
    pub fn take(request: &mut JobRequest) -> Sheet {
        let count = u32::try_from(request.rows.len() + request.entries.len()).unwrap_or(u32::MAX);
        let mut indices = request.array.take().and_then(|text| text.parse().ok());
        if indices.is_none() && count > 0 {
            indices = Some(IndexSet::below(count));
        }
        request.only_tasks = None;
        Sheet {
            indices,
            index: None,
            by_column: BTreeMap::new(),
            format: None,
            columns: take(&mut request.columns),
            rows: take(&mut request.rows),
            entries: take(&mut request.entries),
            upload: request.entries_upload.take(),
        }
    }

    /// True if it has rows or entries.
    pub fn has_rows(&self) -> bool {
        !self.rows.is_empty() || !self.entries.is_empty() || self.upload.is_some()
    }

    /// 0 if its rows cannot be read.
    pub(super) fn row_count(&self) -> u64 {
        self.index
            .as_ref()
            .map_or(0, |rows| rows.row_count() as u64)
    }

    /// The options of `goctl` that correct it.
    pub(super) fn option(&self) -> String {
        self.file().options()
    }

    pub(super) fn file(&self) -> SheetFile<'_> {
        SheetFile {
            format: self.format.as_ref(),
            columns: &self.columns,
        }
    }

    /// False if their files were read with options that give other rows.
    pub(super) fn is_read_like(&self, other: &Sheet) -> bool {
        let both = self.format.as_ref().zip(other.format.as_ref());
        both.is_none_or(|(own, other)| formats::are_alike(own, other))
    }

    /// Its columns that another sheet lacks.
    pub(super) fn columns_not_in(&self, other: &Sheet) -> Vec<&str> {
        let own = self.columns.iter();
        let lacking = own.filter(|name| !other.columns.contains(name));
        lacking.map(String::as_str).collect()
    }

    /// A sheet without rows, with the indices of another.
    pub(super) fn with_indices_of(&self, other: &Sheet) -> Sheet {
        Sheet {
            indices: other.indices.clone(),
            ..self.clone()
        }
    }

    /// These tasks, with the step of its indices.
    pub(super) fn subset(&self, tasks: impl Iterator<Item = u32>) -> IndexSet {
        match &self.indices {
            Some(all) => all.subset(tasks),
            None => tasks.collect(),
        }
    }

    /// The request for some of its tasks.
    pub(super) fn request(&self, options: JobRequest, tasks: &IndexSet) -> JobRequest {
        let is_part = self.indices.iter().any(|all| all.len() != tasks.len());
        JobRequest {
            array: self.indices.as_ref().map(IndexSet::to_string),
            only_tasks: is_part.then(|| tasks.to_string()),
            columns: self.columns.clone(),
            rows: self.rows.clone(),
            entries: self.entries.clone(),
            entries_upload: self.upload.clone(),
            ..options
        }
    }

    /// True if both have this task, with the same row.
    pub(super) fn agrees(&self, other: &Sheet, index: u32) -> bool {
        let has_task = |sheet: &Sheet| sheet.indices.iter().all(|all| all.contains(index));
        let is_equal = match (&self.index, &other.index) {
            (Some(own), Some(other)) => own.exact_row(index) == other.exact_row(index),
            _ => self.upload.is_some() && self.upload == other.upload,
        };
        is_equal && has_task(self) && has_task(other)
    }

    /// True if both requests have the same fields for their rows. It needs no index.
    pub(super) fn is_copy_of(&self, other: &Sheet) -> bool {
        self.columns == other.columns
            && self.rows == other.rows
            && self.entries == other.entries
            && self.upload == other.upload
    }

    /// True if both have the same rows, in any order.
    pub(super) fn has_rows_of(&self, other: &Sheet) -> bool {
        match (&self.index, &other.index) {
            (Some(own), Some(other)) => self.has_rows() && own.has_rows_of(other),
            _ => self.upload.is_some() && self.upload == other.upload,
        }
    }

    /// True if another has its rows at the same indices.
    pub(super) fn equals(&self, other: &Sheet) -> bool {
        let mut indices = self.indices.iter().flat_map(IndexSet::iter);
        self.indices == other.indices && indices.all(|index| self.agrees(other, index))
    }

    /// The sample of a task, or its index.
    pub(super) fn name(&self, index: u32) -> String {
        match self.index.as_ref().and_then(|rows| rows.name(index)) {
            Some(name) if !name.is_empty() => name.into(),
            Some(_) | None => format!("task {index}"),
        }
    }
}

/// The samples for a message: `liver, lung and 3 more`.
#[derive(Default)]
pub(super) struct Names {
    first: Vec<String>,
    count: usize,
}

impl Names {
    pub(super) fn add(&mut self, sheet: &Sheet, index: u32) {
        self.count += 1;
        if self.count <= NAMED_MAX {
            self.first.push(sheet.name(index));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl std::fmt::Display for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.first.join(", "))?;
        if self.count > NAMED_MAX {
            write!(f, " and {} more", self.count - NAMED_MAX)?;
        }
        Ok(())
    }
}
