//! Paths in the cluster, which users of Windows may write with backslashes.
//!
//! Linux would take those for parts of a name. On other systems, they stay.

use api_types::jobs::request::JobRequest;

/// Converts a path in which `\xNN` stands for a byte, as `goctl files ls` shows it.
pub(crate) fn with_escapes(text: &str) -> String {
    if cfg!(windows) {
        slashes_except_escapes(text)
    } else {
        text.into()
    }
}

/// [`with_escapes`], for an argument.
#[allow(clippy::unnecessary_wraps, reason = "clap needs a result")]
pub(crate) fn parse(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(with_escapes(text))
}

/// Converts the paths in the options of a job.
pub(crate) fn convert(request: &mut JobRequest) {
    if !cfg!(windows) {
        return;
    }
    let mut paths = Vec::from_iter(&mut request.keep);
    paths.extend(&mut request.keep_on);
    paths.extend(&mut request.checkpoint);
    paths.extend(&mut request.workdir);
    paths.extend(&mut request.stdin);
    paths.extend(&mut request.stdout);
    paths.extend(&mut request.stderr);
    for volume in &mut request.volumes {
        paths.push(&mut volume.sub_path);
    }
    for mount in &mut request.mounts {
        paths.extend([&mut mount.path, &mut mount.target]);
    }
    for input in &mut request.inputs {
        paths.extend([&mut input.source, &mut input.path]);
    }
    for output in &mut request.outputs {
        paths.extend([
            &mut output.path,
            &mut output.destination,
            &mut output.pattern,
        ]);
    }
    for path in paths {
        *path = path.replace('\\', "/");
    }
    for results in &mut request.results_of {
        *results = slashes_except_escapes(results);
    }
}

fn slashes_except_escapes(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut converted = String::from(parts.next().unwrap_or_default());
    for part in parts {
        converted.push(if begins_with_escape(part) { '\\' } else { '/' });
        converted.push_str(part);
    }
    converted
}

/// Only these bytes are ever escaped, so a folder `x64` is none.
fn begins_with_escape(text: &str) -> bool {
    let digits = text.strip_prefix('x').and_then(|rest| rest.get(..2));
    let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
    byte.is_some_and(|byte| !byte.is_ascii_graphic() || b"\\:".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslashes_become_slashes_unless_they_escape_a_byte() {
        for (typed, meant) in [
            (r"work\results\qc\", "work/results/qc/"),
            (r"work\x64\xenopus\x", "work/x64/xenopus/x"),
            (r"2:a\x3ab\c\xff", r"2:a\x3ab/c\xff"),
        ] {
            assert_eq!(slashes_except_escapes(typed), meant);
        }
    }
}
