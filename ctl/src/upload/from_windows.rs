//! What an upload has of Windows that a job would misread: the line endings of scripts, and the
//! backslashes by which a sheet names its files.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use api_types::jobs::request::JobRequest;
use notation::rerun::name_in_place;

use super::folder::{Folder, Item};
use super::messages::unreadable;
use crate::error::CliError;
use crate::output::{format, warn_once};

/// A larger file is data, or has an archive after its first lines.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;
const SHELL_EXTENSIONS: [&str; 2] = ["sh", "bash"];
/// Other languages whose scripts run in place only with the line endings of Unix.
const SCRIPT_EXTENSIONS: [&str; 5] = ["r", "pl", "rb", "jl", "js"];

/// True if the script of a job, which is at `path`, is uploaded with this text.
pub fn is_converted_to(path: &Path, text: &str) -> bool {
    cfg!(windows) && unix_script(path, true).is_some_and(|converted| converted == text.as_bytes())
}

/// On Windows, replaces the scripts of a folder by copies that Linux can run, and returns a line
/// that names them. Elsewhere, such line endings may be meant, and only cause a warning.
///
/// # Errors
/// Returns an error if a copy cannot be written.
pub(super) fn adapt_scripts(
    request: &JobRequest,
    folder: &mut Folder,
) -> Result<Option<String>, CliError> {
    let own_script = request
        .script
        .as_deref()
        .and_then(name_in_place)
        .map(PathBuf::from);
    let mut names = Vec::new();
    for (name, item) in &mut folder.items {
        let Item::File(file) = item else { continue };
        let is_shell = has_extension(name, &SHELL_EXTENSIONS);
        let is_script = is_shell
            || has_extension(name, &SCRIPT_EXTENSIONS)
            || own_script.as_ref() == Some(name);
        let may_name_interpreter = name.extension().is_none() || has_extension(name, &["py"]);
        let is_examined = is_shell || cfg!(windows) && (is_script || may_name_interpreter);
        if !is_examined {
            continue;
        }
        let Some(content) = unix_script(&file.path, is_script) else {
            continue;
        };
        names.push(name.clone());
        if cfg!(windows) {
            let mut copy = tempfile::NamedTempFile::new()?;
            copy.write_all(&content)?;
            copy.as_file().set_modified(file.modified)?;
            let copy = copy.into_temp_path();
            file.size = content.len() as u64;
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

/// Warns of the first argument, or value of a sheet or list, that names an uploaded file with
/// backslashes.
pub(super) fn warn_of_backslashes(request: &JobRequest, folder: &Folder) {
    let cells = request.entries.iter().chain(request.rows.iter().flatten());
    let values = cells.chain(&request.args).chain(&request.argv);
    for value in values.filter(|value| value.contains('\\')) {
        let meant = value.replace('\\', "/");
        let name = PathBuf::from(meant.trim_start_matches("./"));
        if folder.contains(&name) {
            return warn_once(&format!(
                "the job will not find {value}, because paths in it need slashes: \
                 write {meant}"
            ));
        }
        if cfg!(windows) && Path::new(value).is_absolute() && Path::new(value).exists() {
            return warn_once(&format!(
                "the job will not find {value}, which is on this computer: name files by their \
                 place in the upload, such as data/liver.fa"
            ));
        }
    }
}

/// The content of a script without a byte order mark and CRLF, in any encoding. `None` if it has
/// neither, or if the file is not known as a script and does not begin with `#!`.
fn unix_script(path: &Path, is_script: bool) -> Option<Vec<u8>> {
    if path.metadata().ok()?.len() > SCRIPT_BYTES_MAX {
        return None;
    }
    let saved = fs::read(path).ok()?;
    let text = saved.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&saved);
    if text.contains(&0) || !is_script && !text.starts_with(b"#!") {
        return None;
    }
    let mut converted = Vec::new();
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        match line.strip_suffix(b"\r\n") {
            Some(line) => converted.extend([line, b"\n"].concat()),
            None => converted.extend(line),
        }
    }
    (converted != saved).then_some(converted)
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
        let converted = |saved: &[u8], is_script| {
            fs::write(file.path(), saved).unwrap();
            unix_script(file.path(), is_script)
        };
        assert_eq!(
            converted(b"# \xf6\nN=5\r\n", true).unwrap(),
            b"# \xf6\nN=5\n"
        );
        assert_eq!(
            converted("\u{feff}x <- 1\n".as_bytes(), true).unwrap(),
            b"x <- 1\n"
        );
        assert_eq!(
            converted(b"#!/bin/sh\r\ntrue\r", false).unwrap(),
            b"#!/bin/sh\ntrue\r"
        );
        assert_eq!(converted(b"text\r\n", false), None);
        assert_eq!(converted(b"tail -n +2 $0\n\0\r\n", true), None);
        assert_eq!(converted(b"true\n", true), None);
    }
}
