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

/// Names such as `x86` and `xaa` are common, so only a path with slashes can have any escape.
fn slashes_except_escapes(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut converted = String::from(parts.next().unwrap_or_default());
    for part in parts {
        let byte = part
            .strip_prefix('x')
            .and_then(|rest| hex::decode(rest.get(..2)?).ok());
        let is_escape = match byte.as_deref() {
            Some(b":" | b"\\") => true,
            Some([byte]) => !byte.is_ascii_graphic() && text.contains('/'),
            Some(_) | None => false,
        };
        converted.push(if is_escape { '\\' } else { '/' });
        converted.push_str(part);
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslashes_become_slashes_unless_they_escape_a_byte() {
        for (typed, meant) in [
            (r"work\results\qc\", "work/results/qc/"),
            (r"work\x86_64\xaa\x", "work/x86_64/xaa/x"),
            (r"2:a\x3ab\c", r"2:a\x3ab/c"),
            (r"work/caf\xe9", r"work/caf\xe9"),
        ] {
            assert_eq!(slashes_except_escapes(typed), meant);
        }
    }
}
