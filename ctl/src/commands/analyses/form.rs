//! Fills in the form of a run from the command line, and sends it with its files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use api_types::analyses::run::{
    CONFIRMED_FIELD, RunForm, RunResponse, UploadedFile, field_file, volume_path,
};
use api_types::analyses::{ArrangeRequest, Arrangement, FieldKind, SampleTable};
use api_types::files::sheet::SheetOptions;
use reqwest::Method;

use crate::args::analysis::FormArgs;
use crate::client::{Request, new_idempotency_key};
use crate::entries;
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::output::{print_stderr, warn_once};
use crate::session::Session;
use crate::upload::form_files;

/// The rows of an arranged table that are printed.
const PRINTED_ROWS_MAX: usize = 50;

pub(in crate::commands) struct Filling<'a> {
    session: &'a Session,
    form: RunForm,
    /// Where the request goes.
    path: String,
    /// The files on this computer, by what the request calls them.
    local: BTreeMap<String, PathBuf>,
}

impl<'a> Filling<'a> {
    pub(in crate::commands) fn new(
        session: &'a Session,
        form: RunForm,
        path: String,
    ) -> Filling<'a> {
        Filling {
            session,
            form,
            path,
            local: BTreeMap::new(),
        }
    }

    /// Returns the exit code.
    pub(in crate::commands) async fn submit(mut self, args: &FormArgs) -> Result<u8, CliError> {
        for (name, value) in &args.set {
            let mut fields = self.form.form.fields.iter();
            let is_file = fields.any(|field| {
                field.name.eq_ignore_ascii_case(name) && field.kind == FieldKind::File
            });
            let mut value = value.clone();
            if is_file && !value.is_empty() && is_local(&value)? {
                let path = PathBuf::from(&value);
                value = field_file(name, value.trim());
                self.local.insert(value.clone(), path);
            }
            self.form.request.values.insert(name.clone(), value);
        }
        if let Some(sheet) = &args.each_row {
            self.read_sheet(sheet, args)?;
        } else if let Some(table) = &args.table {
            self.set_table(table.clone(), Path::new(""))?;
        } else if !args.files.is_empty() {
            self.arrange(&args.files).await?;
        }
        let unsent = self.local.keys().map(|name| UploadedFile {
            name: name.clone(),
            ..UploadedFile::default()
        });
        self.form.request.files = unsent.collect();
        self.form.request.confirmed = args.yes;
        if args.dry_run || !self.local.is_empty() {
            // Errors are found before any file is sent.
            let checked = self.post_or_ask(true).await?;
            if args.dry_run {
                return self.print(&checked, true).map(|()| 0);
            }
            self.form.request.files = form_files::send(self.session, &self.local).await?;
        }
        let response = self.post_or_ask(false).await?;
        self.print(&response, false)?;
        match response.id {
            Some(run) if args.wait => super::status::show(self.session, run, true).await,
            Some(_) | None => Ok(0),
        }
    }

    fn read_sheet(&mut self, file: &Path, args: &FormArgs) -> Result<(), CliError> {
        let fields = self.form.form.samples.iter();
        let names = Vec::from_iter(fields.map(|field| field.name.as_str()));
        let options = SheetOptions {
            expected: Some(names.join(",")),
            ..args.sheet_options()
        };
        let sheet = entries::read_sheet(file, &options, true)?;
        for note in &sheet.notes {
            self.session.output.status(&sanitize(note));
        }
        let table = SampleTable {
            columns: sheet.columns,
            rows: sheet.rows,
        };
        self.set_table(table, file)
    }

    /// Finds the local files that a table names, beside its sheet or here.
    fn set_table(&mut self, table: SampleTable, sheet: &Path) -> Result<(), CliError> {
        let takes_files = |column: &String| {
            let mut fields = self.form.form.samples.iter();
            fields.any(|it| it.kind == FieldKind::File && it.name.eq_ignore_ascii_case(column))
        };
        let with_files = Vec::from_iter(table.columns.iter().map(takes_files));
        for row in &table.rows {
            for (cell, _) in row.iter().zip(&with_files).filter(|(_, is_file)| **is_file) {
                if let Some(path) = beside(sheet, cell.trim())? {
                    self.local.insert(cell.trim().into(), path);
                }
            }
        }
        self.form.request.table = table;
        Ok(())
    }

    async fn arrange(&mut self, files: &[String]) -> Result<(), CliError> {
        for name in files {
            if is_local(name)? {
                self.local.insert(name.trim().into(), name.into());
            }
        }
        let body = ArrangeRequest {
            samples: self.form.form.samples.clone(),
            table: std::mem::take(&mut self.form.request.table),
            known_files: Vec::new(),
            earlier_files: self.form.earlier_files.clone(),
            files: files.iter().map(|name| name.trim().into()).collect(),
        };
        let request = Request::new(Method::POST, "/samples:arrange").idempotent();
        let client = self.session.client()?;
        let arranged: Arrangement = client.request_json(&request.body(&body)?).await?;
        let table = arranged.table;
        let is_new = |row: &&Vec<String>| row.iter().any(|cell| body.files.contains(cell));
        let rows = table.rows.iter().filter(is_new).take(PRINTED_ROWS_MAX);
        for row in [&table.columns].into_iter().chain(rows) {
            let line = sanitize(&format!("  {}", row.join("  ")));
            self.session.output.status(line.trim_end());
        }
        for note in &arranged.notes {
            warn_once(&sanitize(note));
        }
        self.form.request.proposed = arranged.proposed;
        let cells = BTreeSet::from_iter(table.rows.iter().flatten());
        for left_out in body.files.iter().filter(|file| !cells.contains(file)) {
            self.local.remove(left_out);
            self.form.request.left_out.push(left_out.clone());
        }
        self.form.request.table = table;
        Ok(())
    }

    /// At a terminal, lets the user confirm a table about which the head has doubts.
    async fn post_or_ask(&mut self, dry_run: bool) -> Result<RunResponse, CliError> {
        let is_doubt = |error: &CliError| {
            let field = error.problem.as_ref().and_then(|it| it.field.as_deref());
            field == Some(CONFIRMED_FIELD)
        };
        match self.post(dry_run).await {
            Err(error) if is_doubt(&error) && self.session.can_prompt() => {
                print_stderr(&error.message);
                self.session.confirm("Is the table right?", false)?;
                self.form.request.confirmed = true;
                self.post(dry_run).await
            }
            response => response,
        }
    }

    async fn post(&mut self, dry_run: bool) -> Result<RunResponse, CliError> {
        self.form.request.dry_run = dry_run;
        let request = Request::new(Method::POST, &self.path).slow();
        let request = request.idempotency_key(&new_idempotency_key()?);
        let request = request.body(&self.form.request)?;
        self.session.client()?.request_json(&request).await
    }

    fn print(&self, response: &RunResponse, is_dry_run: bool) -> Result<(), CliError> {
        let output = &self.session.output;
        for warning in &response.warnings {
            warn_once(&sanitize(warning));
        }
        let mut lines = Vec::from_iter(response.summary.iter().map(|line| sanitize(line) + "\n"));
        if lines.is_empty() && !output.quiet {
            lines.push("all results are current, so nothing runs\n".into());
        }
        output.print_one(response, |_| match response.id {
            Some(run) if output.quiet && !is_dry_run => format!("{run}\n"),
            Some(run) if !is_dry_run && !response.summary.is_empty() => {
                format!("{}run {run} submitted\n", lines.concat())
            }
            Some(_) | None => lines.concat(),
        })
    }
}

/// False for a file in a volume. A named file must exist, also if the run has one of that name.
fn is_local(name: &str) -> Result<bool, CliError> {
    let path = Path::new(name);
    if path.is_dir() {
        let message = format!("{} is a folder", sanitize(name));
        return Err(CliError::usage(message).hint("name its files"));
    }
    if !path.is_file() && volume_path(name).is_none() {
        let message = format!("there is no file {}", sanitize(name));
        return Err(CliError::usage(message).hint("for a file in a volume, use VOLUME:PATH"));
    }
    Ok(path.is_file())
}

/// The file that a cell names, relative to its sheet or to the current directory.
fn beside(sheet: &Path, cell: &str) -> Result<Option<PathBuf>, CliError> {
    let in_folder = sheet.parent().unwrap_or(Path::new("")).join(cell);
    let found = [in_folder, cell.into()].map(|path: PathBuf| {
        let real = path.canonicalize().ok();
        real.filter(|real| real.is_file())
    });
    match found {
        [Some(one), Some(other)] if one != other => {
            let message = format!("{} is both beside the sheet and here", sanitize(cell));
            Err(CliError::usage(message).hint("run this in the folder of the sheet"))
        }
        [one, other] => Ok(one.or(other)),
    }
}
