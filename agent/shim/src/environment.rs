//! Checks the environment of a job before a program starts in it.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::Path;

/// The program of a conda environment that sets its variables, and executes its arguments.
const ACTIVATION_FILE: &str = ".go-activate";
/// The name and the identity of the image of the build. Release 0.2.0 did not write it.
const IMAGE_FILE: &str = ".go-image";

/// The program to start first, if any. Fails if the image has changed since the build.
pub(crate) fn activation(
    variables: &BTreeMap<OsString, OsString>,
    program: Option<&OsString>,
) -> Result<Option<OsString>, String> {
    let variable = |name| {
        variables
            .get(OsStr::new(name))
            .and_then(|value| value.to_str())
    };
    let Some(dir) = variable("GO_ENVIRONMENT").map(Path::new) else {
        return Ok(None);
    };
    // An init step may have another image on purpose.
    if let Ok(text) = std::fs::read_to_string(dir.join(IMAGE_FILE))
        && let Some((name, identity)) = text.split_once(' ')
        && variable("GO_IMAGE") == Some(name)
        && variable("GO_IMAGE_ID") != Some(identity)
    {
        return Err(format!(
            "the environment was built for another version of {name} than this node has: name the \
             image by its digest, or remove the environment with goctl uploads rm, and submit again"
        ));
    }
    if let Some(program) =
        variable(shim::ENTRYPOINT_VARIABLE).filter(|name| program.is_some_and(|own| own == name))
    {
        let _ = writeln!(
            io::stderr(),
            "godocker: the entry point {program} may put its own programs before those of the \
             environment; --entrypoint none runs the job without it"
        );
    }
    let file = dir.join(ACTIVATION_FILE);
    Ok(file.is_file().then(|| file.into()))
}
