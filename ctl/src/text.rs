//! Reads text files named on the command line, or standard input.

use std::io::{BufRead, Read};
use std::path::Path;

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
/// text is too large or not UTF-8.
///
/// # Errors
/// Returns a usage error if the text cannot be read, is too large, or is not UTF-8.
pub fn read_limited(
    path: &Path,
    max: u64,
    hint: &str,
    stdin: &mut dyn Read,
) -> Result<String, CliError> {
    decode(path, read_bytes(path, max, hint, stdin)?, hint)
}

/// Decodes the content of a text file.
///
/// # Errors
/// Returns a usage error if it is not UTF-8.
pub fn decode(path: &Path, bytes: Vec<u8>, hint: &str) -> Result<String, CliError> {
    let invalid = |what: String| CliError::usage(format!("{}: {what}", display_name(path)));
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        return Err(invalid("the text is encoded in UTF-16".into()).hint("save it as UTF-8"));
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        if error.as_bytes().iter().any(is_binary) {
            return invalid(format!("not a text file: invalid UTF-8 at byte {at}")).hint(hint);
        }
        let line = error.as_bytes()[..at].split(|byte| *byte == b'\n').count();
        invalid(format!("line {line} is not UTF-8, perhaps Windows-1252"))
            .hint("save the file as UTF-8, or use --each-row for a table")
    })?;
    Ok(strip_bom(text))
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
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Vec::from_iter(
            bytes.as_chunks().0.iter().copied().map(unit),
        ))
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(&bytes).into_owned(),
    };
    if text.contains('\0') {
        return Err(std::io::Error::other(
            "not a text file in UTF-8 or UTF-16: save all of it as UTF-8",
        ));
    }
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

/// Removes the byte order mark that some editors write.
fn strip_bom(text: String) -> String {
    match text.strip_prefix('\u{feff}') {
        Some(rest) => rest.to_owned(),
        None => text,
    }
}
