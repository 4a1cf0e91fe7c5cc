//! What an upload has of Windows that a job would misread: the line endings of scripts, and the
//! backslashes by which a sheet names its files.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use api_types::jobs::request::JobRequest;
use notation::job::unix_lines;

use super::folder::{Folder, Item};
use super::messages::unreadable;
use crate::error::CliError;
use crate::output::{format, warn_once};

/// A larger file is data, or has an archive after its first lines.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;
const SHELL_EXTENSIONS: [&str; 2] = ["sh", "bash"];
/// Other languages whose scripts run in place only with the line endings of Unix.
const SCRIPT_EXTENSIONS: [&str; 5] = ["r", "pl", "rb", "jl", "js"];

/// The text with which the script at `path` is uploaded, if that differs from its content.
pub fn converted_script(path: &Path) -> Option<String> {
    if cfg!(windows) {
        unix_script(path, path)
    } else {
        None
    }
}

/// On Windows, replaces the scripts of a folder by copies that Linux can run, and returns a line
/// that names them. Elsewhere, such line endings may be meant, and only cause a warning.
///
/// # Errors
/// Returns an error if a copy cannot be written.
pub(super) fn adapt_scripts(folder: &mut Folder) -> Result<Option<String>, CliError> {
    let mut names = Vec::new();
    for (name, item) in &mut folder.items {
        let Item::File(file) = item else { continue };
        if !cfg!(windows) && !has_extension(name, &SHELL_EXTENSIONS) {
            continue;
        }
        let Some(text) = unix_script(name, &file.path) else {
            continue;
        };
        names.push(name.clone());
        if cfg!(windows) {
            let mut copy = tempfile::NamedTempFile::new()?;
            copy.write_all(text.as_bytes())?;
            copy.as_file().set_modified(file.modified)?;
            let copy = copy.into_temp_path();
            file.size = text.len() as u64;
            file.modified = copy.metadata().map_err(unreadable(&copy))?.modified()?;
            file.path = copy.to_path_buf();
            folder.copies.push(copy);
        }
    }
    if names.is_empty() {
        return Ok(None);
    }
    let names = format::paths(&names);
    if cfg!(windows) {
        return Ok(Some(format!("sent with the line endings of Unix: {names}")));
    }
    warn_once(&format!(
        "the upload has {names} as saved on Windows, which a shell misreads; run dos2unix on the \
         scripts that the job calls or that you will correct"
    ));
    Ok(None)
}

/// Warns of the first value of a sheet or list that names an uploaded file with backslashes.
pub(super) fn warn_of_backslashes(request: &JobRequest, folder: &Folder) {
    let values = request.entries.iter().chain(request.rows.iter().flatten());
    for value in values.filter(|value| value.contains('\\')) {
        let meant = value.replace('\\', "/");
        let name = PathBuf::from(meant.trim_start_matches("./"));
        if folder.contains(&name) {
            return warn_once(&format!(
                "the job will not find {value}, because paths in a sheet or list need slashes: \
                 write {meant}"
            ));
        }
        if cfg!(windows) && Path::new(value).is_absolute() && Path::new(value).exists() {
            return warn_once(&format!(
                "the job will not find {value}, which is on this computer: name the files of a \
                 sheet or list by their place in the upload, such as data/liver.fa"
            ));
        }
    }
}

/// The text of a script without a byte order mark and CRLF; `None` for all other files.
fn unix_script(name: &Path, path: &Path) -> Option<String> {
    let is_script =
        has_extension(name, &SHELL_EXTENSIONS) || has_extension(name, &SCRIPT_EXTENSIONS);
    let may_name_interpreter = name.extension().is_none() || has_extension(name, &["py"]);
    if !(is_script || may_name_interpreter) || path.metadata().ok()?.len() > SCRIPT_BYTES_MAX {
        return None;
    }
    let saved = fs::read_to_string(path).ok()?;
    let (text, _) = unix_lines(saved.trim_start_matches('\u{feff}').into());
    let is_converted = text != saved && (is_script || text.starts_with("#!"));
    is_converted.then_some(text)
}

fn has_extension(name: &Path, extensions: &[&str]) -> bool {
    let own = name.extension().unwrap_or_default();
    extensions
        .iter()
        .any(|extension| own.eq_ignore_ascii_case(extension))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_are_converted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (name, saved, expected) in [
            ("conf.sh", "N=5\r\n", Some("N=5\n")),
            ("plot.R", "\u{feff}x <- 1\n", Some("x <- 1\n")),
            ("tool", "#!/bin/sh\r\ntrue\r\n", Some("#!/bin/sh\ntrue\n")),
            ("README", "text\r\n", None),
            ("reads.fa", "#!\r\n", None),
            ("helpers.py", "x = 1\r\n", None),
            ("data.sh", "cat <<E\n1\r\nE\n", None),
        ] {
            fs::write(file.path(), saved).unwrap();
            assert_eq!(
                unix_script(name.as_ref(), file.path()).as_deref(),
                expected,
                "{name}"
            );
        }
    }
}
