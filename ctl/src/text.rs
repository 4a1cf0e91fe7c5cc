//! Reads text files named on the command line, or standard input.

use std::io::{BufRead, Read};
use std::path::Path;

use api_types::encoding;

use crate::error::CliError;

/// The name of a text in error messages.
pub fn display_name(path: &Path) -> String {
    if path == Path::new("-") {
        "standard input".into()
    } else {
        path.display().to_string()
    }
}

/// Reads a text of at most `max` bytes; `-` is standard input. `hint` is added to the error if the
/// text is too large, or no text.
///
/// # Errors
/// Returns a usage error if the text cannot be read, is too large, or has another encoding.
pub fn read_limited(
    path: &Path,
    max: u64,
    hint: &str,
    stdin: &mut dyn Read,
) -> Result<String, CliError> {
    decode(path, &read_bytes(path, max, hint, stdin)?, hint)
}

/// Decodes the content of a text file.
///
/// # Errors
/// Returns a usage error if it is neither UTF-8 nor UTF-16 with a byte order mark.
pub fn decode(path: &Path, bytes: &[u8], hint: &str) -> Result<String, CliError> {
    let invalid = |what: String| CliError::usage(format!("{}: {what}", display_name(path)));
    if let Some(text) = encoding::decode(bytes).exact() {
        return Ok(text.into());
    }
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    if bytes.iter().any(is_binary) {
        let at = valid.find('\0').unwrap_or(valid.len());
        return Err(invalid(format!("not a text file: see byte {at}")).hint(hint));
    }
    let line = valid.split('\n').count();
    let error = invalid(format!("line {line} is not UTF-8, perhaps Windows-1252"));
    Err(error.hint("save the file as UTF-8, or use --each-row for a table"))
}

/// Like [`read_limited`], in any encoding.
///
/// # Errors
/// Returns a usage error if the file cannot be read or is too large.
pub fn read_bytes(
    path: &Path,
    max: u64,
    hint: &str,
    stdin: &mut dyn Read,
) -> Result<Vec<u8>, CliError> {
    let invalid = |what: String| CliError::usage(format!("{}: {what}", display_name(path)));
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        stdin.take(max + 1).read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|file| file.take(max + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| invalid(error.to_string()))?;
    if bytes.len() as u64 > max {
        return Err(invalid(format!("larger than {} KiB", max >> 10)).hint(hint));
    }
    Ok(bytes)
}

/// Reads UTF-16, which PowerShell writes, or any superset of ASCII: only comments need more.
///
/// # Errors
/// Returns an error if it cannot be read, is too large, or is no text.
pub fn read_any(path: &Path, max: u64) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(max + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(std::io::Error::other(format!(
            "larger than {} KiB",
            max >> 10
        )));
    }
    let text = encoding::decode(&bytes).text;
    if text.contains('\0') {
        return Err(std::io::Error::other(
            "not a text file in UTF-8 or UTF-16: save all of it as UTF-8",
        ));
    }
    // Joined files have further marks.
    Ok(text
        .replace('\u{feff}', "")
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}

/// Reads a password from the first line of standard input.
///
/// # Errors
/// Returns a usage error if the line is empty.
pub fn read_password() -> Result<String, CliError> {
    let mut lines = std::io::stdin().lock().lines();
    let line = lines.next().transpose()?.unwrap_or_default();
    if line.is_empty() {
        return Err(CliError::usage("the password is empty").field("--password-stdin"));
    }
    Ok(line)
}
