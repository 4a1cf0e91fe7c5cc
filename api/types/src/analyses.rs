//! Analyses: batches with a form, which their authors offer to the members of projects.

pub mod run;

use primitives::Network;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::request::JobRequest;

/// The first column of every table of samples.
pub const SAMPLE_COLUMN: &str = "sample";

/// Request body of `PUT /analyses/{author}/{name}`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AnalysisRequest {
    /// What its users fill in.
    pub form: Form,
    /// Its jobs, in the order of a batch. The last one writes the report.
    pub steps: Vec<Step>,
    /// The projects whose members may run it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub projects: Vec<String>,
}

/// One job of an analysis.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Runs one task for each sample, with the columns of its row as variables.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub each_sample: bool,
    /// The job. It can have no option that reaches more than the form shows.
    pub request: JobRequest,
}

/// What the users of an analysis fill in.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Form {
    /// What people call the analysis.
    pub title: String,
    /// What it does, as plain text.
    pub description: Option<String>,
    /// The values for the whole run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<Field>,
    /// The columns of the table of samples, after `sample`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<Field>,
    /// The path of the report in the working directory of the last step.
    pub report: String,
}

/// A field of a form, or a column of its samples.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Field {
    /// The variable in which jobs find the value.
    pub name: String,
    /// What it takes.
    #[serde(default, rename = "type")]
    pub kind: FieldKind,
    /// What the form calls it. Default: its name.
    pub label: Option<String>,
    /// A sentence of help.
    pub help: Option<String>,
    /// The value if none is given.
    pub default: Option<String>,
    /// It may stay empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The values of a choice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub choices: Vec<String>,
    /// The lowest number.
    pub min: Option<f64>,
    /// The highest number.
    pub max: Option<f64>,
    /// The names of the files that it takes, such as `*.fastq.gz *.fq.gz`.
    pub pattern: Option<String>,
}

/// See [`Field::kind`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FieldKind {
    /// One line.
    #[default]
    Text,
    /// A decimal number.
    Number,
    /// `true` or `false`.
    Flag,
    /// One of its `choices`.
    Choice,
    /// A file. The variable has its path in the working directory.
    File,
}

/// An analysis that the caller may run.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Analysis {
    /// The user who offers it.
    pub author: String,
    /// Its name, unique among the templates of its author.
    pub name: String,
    /// Changes with its form, its steps and its files.
    pub version: String,
    /// When it was last saved.
    pub changed_at: String,
    /// What its users fill in.
    pub form: Form,
    /// The names of its steps.
    pub steps: Vec<String>,
    /// What its jobs reach.
    pub access: Access,
    /// The caller's projects to which it is offered.
    pub projects: Vec<String>,
    /// The project that a run of the caller is charged to by default.
    pub project: String,
}

/// What the jobs of an analysis reach, besides the files that are given to a run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Access {
    /// Their images.
    pub images: Vec<String>,
    /// True if a job has no image, and so sees the files of its node.
    pub sees_node: bool,
    /// The parts of volumes that they read or write.
    pub volumes: Vec<VolumeUse>,
    /// Their networks, except for `none`.
    pub networks: Vec<Network>,
}

/// A part of a volume that an analysis reaches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeUse {
    /// The volume.
    pub volume: String,
    /// The file or folder in it; empty for all of it.
    pub path: String,
    /// True if it can change the files there.
    pub writes: bool,
}

/// Response of `GET /analyses`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AnalysisList {
    /// By author and name.
    pub items: Vec<Analysis>,
    /// True if there are more than a list has.
    pub is_truncated: bool,
}

/// Request body of `POST /samples:arrange`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ArrangeRequest {
    /// `samples` of the form.
    pub samples: Vec<Field>,
    /// The table so far, or a sheet.
    #[serde(default)]
    pub table: SampleTable,
    /// The files that this form was given. They fill the cells that name them, and add no row.
    #[serde(default)]
    pub known_files: Vec<String>,
    /// In a correction: the `earlier_files` of its form. A cell must have exactly such a name.
    #[serde(default)]
    pub earlier_files: Vec<String>,
    /// The new files: names, or `VOLUME:PATH`.
    #[serde(default)]
    pub files: Vec<String>,
}

/// A table of samples.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SampleTable {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// One value for each column. A file is named as in `files`, or as `VOLUME:PATH`.
    pub rows: Vec<Vec<String>>,
}

/// Response of `POST /samples:arrange`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Arrangement {
    /// The table, with the columns of the form.
    pub table: SampleTable,
    /// What was replaced, left out or assumed. Clients must show these.
    pub notes: Vec<String>,
    /// The samples that have got a file because of its name. The request of the run repeats them.
    #[serde(default)]
    pub proposed: Vec<String>,
}

impl Field {
    /// What the form calls it.
    pub fn label(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.name)
    }

    /// True if it needs a value.
    pub fn is_required(&self) -> bool {
        !self.optional && self.default.is_none() && self.kind != FieldKind::Flag
    }
}

impl Analysis {
    /// `AUTHOR/NAME`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.author, self.name)
    }
}
