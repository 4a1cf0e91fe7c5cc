//! Arguments of the commands for analyses, and for the lists of results.

use std::path::PathBuf;

use api_types::files::sheet::SheetOptions;
use clap::{Args, Subcommand};

use crate::parse;

/// `goctl analysis …`.
#[derive(Args, Debug)]
#[command(after_help = "To offer one: goctl template set NAME --batch FILE --share PROJECT")]
pub struct Analysis {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<AnalysisAction>,
}

/// Actions on analyses and their runs.
#[derive(Subcommand, Debug)]
pub enum AnalysisAction {
    /// List the analyses that you can run
    #[command(visible_alias = "ls")]
    List,
    /// Show the form of an analysis, and what it can reach
    Show {
        /// NAME or AUTHOR/NAME
        analysis: String,
    },
    /// Start a run, and print its ID
    Run {
        /// NAME or AUTHOR/NAME
        analysis: String,
        /// What to call the run in your results
        #[arg(long)]
        title: Option<String>,
        /// Charge it to this one of the projects to which the analysis is offered
        #[arg(long)]
        project: Option<String>,
        /// Start only if the analysis has this version, which `show` prints
        #[arg(long = "if-version", value_name = "VERSION")]
        if_version: Option<String>,
        /// What to fill in.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Show the samples of a run by step, the failed ones first
    Status {
        /// ID of the run
        run: u64,
        /// Wait for its end, and exit with 1 unless it has succeeded
        #[arg(long)]
        wait: bool,
    },
    /// Run what has failed or changed, and what takes its results; the rest of the form stays
    Correct {
        /// ID of the run
        run: u64,
        /// More memory for the steps that have failed
        #[arg(long, value_name = "SIZE", value_parser = parse::memory)]
        mem: Option<u64>,
        /// A longer time limit for the steps that have failed
        #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
        time: Option<u64>,
        /// What to change.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Cancel what has not finished of a run; `correct` continues it
    Cancel {
        /// ID of the run
        run: u64,
    },
    /// Delete the kept report and results of a finished run; its other files then expire
    Delete {
        /// ID of the run
        run: u64,
        /// Give up only its uploaded files and its software, without which it cannot be corrected
        #[arg(long)]
        inputs: bool,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    /// Withdraw an analysis; its author and administrators can
    Withdraw {
        /// NAME or AUTHOR/NAME
        analysis: String,
    },
}

/// What a user fills in.
#[derive(Args, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct FormArgs {
    /// Files on this computer or VOLUME:PATH. They become samples by their names, with paired reads
    /// in one row. In a correction, a file replaces a sample's file of its name
    #[arg(value_name = "FILE", conflicts_with = "each_row")]
    pub files: Vec<String>,
    /// The whole sample sheet (CSV, TSV or xlsx). It names files as paths from its folder or from
    /// the current one, or as VOLUME:PATH
    #[arg(long, value_name = "FILE")]
    pub each_row: Option<PathBuf>,
    /// The value of a field; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub set: Vec<(String, String)>,
    /// Check everything and print what would run; send no file
    #[arg(long, conflicts_with = "wait")]
    pub dry_run: bool,
    /// Wait for the end of the run, and exit with 1 unless it has succeeded
    #[arg(long)]
    pub wait: bool,
    /// Confirm a doubtful table of samples, such as one with lanes or with mates that do not match
    #[arg(short, long)]
    pub yes: bool,
    /// Read this worksheet of --each-row, by name or number [default: the first]
    #[arg(long, value_name = "NAME", requires = "each_row")]
    worksheet: Option<String>,
    /// The line or row of --each-row with the names of the columns
    #[arg(long, value_name = "N", requires = "each_row")]
    header_row: Option<usize>,
    /// What separates the columns of --each-row: one character, tab or space
    #[arg(long, value_name = "CHAR", requires = "each_row")]
    separator: Option<String>,
    /// Rules of --each-row to skip: comments, numbered-comments, headers, row-numbers, short-rows,
    /// total, stored-values
    #[arg(long, value_name = "LIST", requires = "each_row")]
    sheet_keep: Option<String>,
    /// All samples, from the Python package.
    #[arg(skip)]
    pub table: Option<api_types::analyses::SampleTable>,
}

/// `goctl results`.
#[derive(Args, Debug)]
pub struct ResultList {
    /// Words that must all be in the title, the name, the tags or the samples, in any case
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// The most results of each kind; 0 for all
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub limit: usize,
    /// List nothing, and give this job or run a title; an empty one removes it
    #[arg(long, num_args = 2, value_names = ["JOB", "TITLE"], conflicts_with = "words")]
    pub title: Option<Vec<String>>,
}

impl FormArgs {
    /// How to read the sheet.
    pub fn sheet_options(&self) -> SheetOptions {
        SheetOptions {
            name: None,
            worksheet: self.worksheet.clone(),
            header_row: self.header_row,
            separator: self.separator.clone(),
            keep: self.sheet_keep.clone(),
            expected: None,
        }
    }
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("use NAME=VALUE")?;
    Ok((name.into(), value.into()))
}
