//! `goctl python`: the work on local files for the Python package of this release.
//!
//! Each call is a file with a JSON object. Its errors name the arguments of that package.

use std::io::Read;
use std::path::{Path, PathBuf};

use api_types::analyses::run::RunForm;
use api_types::files::sheet::{SheetFormat, SheetOptions};
use api_types::jobs::request::JobRequest;
use api_types::jobs::rerun::RerunRequest;
use notation::job::options::declared_columns;
use notation::job::{Program, directive};
use notation::sheet::formats;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::analyses::Filling;
use super::jobs::{rerun, submit};
use crate::args::analysis::FormArgs;
use crate::error::{CliError, ErrorKind};
use crate::session::Session;
use crate::{entries, job_request, resolve, upload};

/// The fields that decide what is sent. A head checks all others, which goctl need not know.
const OWN_FIELDS: [&str; 6] = ["uploads", "entries", "rows", "array", "args", "argv"];
/// The same for those that a rerun takes from the earlier job, unless it changes them.
const INHERITED_FIELDS: [&str; 11] = [
    "script",
    "columns",
    "environment",
    "image",
    "project",
    "queue",
    "constraints",
    "memory_bytes",
    "gpus",
    "gpu_share_bytes",
    "run_as_root",
];

/// How long an interrupted download may take to mark its folder.
#[cfg(unix)]
const STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

type Fields = Map<String, Value>;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Call {
    /// Sends what a job names on this computer, and prints the fields that replace that.
    Prepare(Box<Local>),
    /// Sends the form of an analysis with its files.
    Fill {
        form: Box<RunForm>,
        path: String,
        given: Box<FormArgs>,
    },
}

/// The arguments of `submit` or `rerun`.
#[derive(Deserialize)]
struct Local {
    /// A request, or the changes of a rerun. `uploads` and `environment` may be paths.
    request: Fields,
    rerun_of: Option<u64>,
    sheet: Option<String>,
    sheet_options: SheetOptions,
    script_file: Option<String>,
}

/// `goctl python`.
///
/// # Errors
/// Returns an error if a file cannot be read or sent.
pub(super) async fn run(session: &Session, file: &Path) -> Result<u8, CliError> {
    let call = serde_json::from_slice(&std::fs::read(file)?);
    match call.map_err(|error| CliError::usage(format!("an argument is invalid: {error}")))? {
        Call::Prepare(local) => {
            let prepared = Box::pin(local.prepare(session)).await?;
            session.output.print_document(&prepared).map(|()| 0)
        }
        Call::Fill { form, path, given } => {
            Box::pin(Filling::new(session, *form, path).submit(&given)).await
        }
    }
}

/// Interrupts this process when its standard input has a byte, or ends. The package holds the other
/// end of that pipe, so no process remains if Python is killed.
///
/// # Errors
/// Returns an error if the pipe cannot be taken.
pub(crate) fn end_with_caller() -> std::io::Result<()> {
    let mut pipe = take_stdin()?;
    std::thread::spawn(move || {
        // An error also means that the caller is gone.
        let _ = pipe.read_exact(&mut [0]);
        upload::local_engine::stop();
        #[cfg(unix)]
        {
            use rustix::process::{Signal, getpid, kill_process};
            let _ = kill_process(getpid(), Signal::INT);
            std::thread::sleep(STOP_TIMEOUT);
        }
        std::process::exit(ErrorKind::Interrupted.exit_code().into());
    });
    Ok(())
}

/// Leaves an empty standard input, so that nothing waits for a file named `-`.
#[cfg(unix)]
fn take_stdin() -> std::io::Result<std::fs::File> {
    let pipe = rustix::io::fcntl_dupfd_cloexec(std::io::stdin(), 0)?;
    rustix::stdio::dup2_stdin(std::fs::File::open("/dev/null")?)?;
    Ok(pipe.into())
}

#[cfg(not(unix))]
fn take_stdin() -> std::io::Result<std::io::Stdin> {
    Ok(std::io::stdin())
}

impl Local {
    /// Returns the `request`, and as `files` the parameters of its submission or rerun.
    async fn prepare(mut self, session: &Session) -> Result<Value, CliError> {
        let mut files = submit::files_of(self.sheet.as_deref(), self.script_file.as_deref());
        let mut rerun = RerunRequest {
            script: files.script.clone(),
            ..RerunRequest::default()
        };
        let mut earlier = json!({});
        if let Some(id) = self.rerun_of {
            let job = resolve::job(session.client()?, id.into()).await?;
            earlier = job.full_request().map_or(earlier, |request| json!(request));
            rerun::add_scripts(session, id, &mut rerun).await?;
        }
        self.read_script(&earlier)?;
        let format = self.read_sheet(&earlier)?;
        let mut job = self.job(&earlier)?;
        files.folder = upload::folder_id(&job);
        let before = json!(job);
        Box::pin(upload::attach_files(session, &mut job, &[])).await?;
        self.take_changes(&before, &json!(job));
        files.sheet_format = format.as_ref().map(formats::to_text);
        let files = match self.rerun_of {
            None => json!(files),
            Some(_) => json!({
                "sheet": files.sheet,
                "sheet_format": format,
                "script": files.script,
                "folder": files.folder,
                "scripts": rerun.scripts,
                "folders": rerun.folders,
            }),
        };
        Ok(json!({"request": self.request, "files": files}))
    }

    fn read_script(&mut self, earlier: &Value) -> Result<(), CliError> {
        let Some(path) = &self.script_file else {
            return Ok(());
        };
        let mut warnings = Vec::new();
        let loaded =
            job_request::load_script(path, &[], false, &mut std::io::empty(), &mut warnings);
        let refusal = |message: String| CliError::usage(message).field("script_file");
        let Program::Script { text, .. } = loaded.map_err(|error| refusal(error.message))? else {
            unreachable!("load_script returns a script");
        };
        for warning in warnings {
            crate::output::warn_once(&warning);
        }
        if self.rerun_of.is_none() {
            let has_own = directive::parse(&text) != Ok(Vec::new());
            if has_own || directive::foreign_line(&text).is_some() {
                let hint = "pass them as arguments, and the text of the file as script";
                return Err(refusal(format!("the options in {path} would be ignored")).hint(hint));
            }
        } else {
            let old = earlier["script"].as_str().unwrap_or_default();
            let hint = "pass the changed ones as arguments, and the text of the file as script";
            let same = rerun::require_same_directives(path, old, &text);
            same.map_err(|error| refusal(error.message).hint(hint))?;
        }
        self.request.insert("script".into(), text.into());
        Ok(())
    }

    /// Sets `columns` and `rows`, and returns how it has read them.
    fn read_sheet(&mut self, earlier: &Value) -> Result<Option<SheetFormat>, CliError> {
        let Some(path) = self.sheet.as_ref().map(PathBuf::from) else {
            return Ok(None);
        };
        let mut whole = earlier.clone();
        for (name, value) in &self.request {
            whole[name] = value.clone();
        }
        let options = SheetOptions {
            expected: Some(declared_columns(&whole).join(",")),
            ..self.sheet_options.clone()
        };
        let sheet = entries::read_sheet(&path, &options, false)?;
        self.request.insert("columns".into(), sheet.columns.into());
        self.request.insert("rows".into(), sheet.rows.into());
        Ok(Some(SheetFormat::table(self.sheet_options.clone())))
    }

    /// The part of the new job that decides what is sent.
    fn job(&self, earlier: &Value) -> Result<JobRequest, CliError> {
        let own = OWN_FIELDS.map(|name| (name, self.request.get(name)));
        let inherited =
            INHERITED_FIELDS.map(|name| (name, self.request.get(name).or(earlier.get(name))));
        let given = own
            .into_iter()
            .chain(inherited)
            .filter_map(|(name, value)| {
                Some((
                    name.to_owned(),
                    value.filter(|value| !value.is_null())?.clone(),
                ))
            });
        let fields = Fields::from_iter(given);
        JobRequest::deserialize(&fields).map_err(|error| {
            let is_invalid = |(name, value): &(&String, &Value)| {
                JobRequest::deserialize(json!({*name: value})).is_err()
            };
            let name = fields.iter().find(is_invalid).map_or("", |(name, _)| name);
            CliError::usage(error.to_string()).field(name)
        })
    }

    /// Applies to the request what an upload has made of its job.
    fn take_changes(&mut self, before: &Value, after: &Value) {
        let names = [&OWN_FIELDS[..], &INHERITED_FIELDS, &["entries_upload"]].concat();
        for name in names.into_iter().filter(|name| before[name] != after[name]) {
            match after.get(name) {
                Some(value) => self.request.insert(name.into(), value.clone()),
                None => self.request.remove(name),
            };
        }
    }
}
