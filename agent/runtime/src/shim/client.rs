//! The `goctl` that jobs run: the one beside `goagent`, with the loader and the libraries of the
//! host, because an image may have none or older ones.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::ignore_missing;

/// Links or copies the files into `dir`, and returns them there. Blocking.
pub(super) fn install(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let program = std::env::current_exe()?.with_file_name(shim::CLIENT);
    let listing = Command::new(&program)
        .env("LD_TRACE_LOADED_OBJECTS", "1")
        .output()?;
    let listing = String::from_utf8_lossy(&listing.stdout);
    ignore_missing(fs::remove_dir_all(dir))?;
    fs::create_dir(dir)?;
    let files = listing
        .lines()
        .filter_map(library)
        .chain([(shim::CLIENT, program.as_path())]);
    files
        .map(|(name, source)| {
            let (source, target) = (source.canonicalize()?, dir.join(name));
            let is_public = source.metadata()?.permissions().mode() & 0o004 != 0;
            if !is_public || fs::hard_link(&source, &target).is_err() {
                // Never through a link, which would change the original.
                io::copy(
                    &mut fs::File::open(source)?,
                    &mut fs::File::create_new(&target)?,
                )?;
                fs::set_permissions(&target, Permissions::from_mode(0o755))?;
            }
            Ok(target)
        })
        .collect()
}

/// The name and the path in a line of the loader's listing.
fn library(line: &str) -> Option<(&str, &Path)> {
    let (entry, _address) = line.trim().rsplit_once(" (0x")?;
    let (name, path) = entry.split_once(" => ").unwrap_or((entry, entry));
    let name = if name.contains("/ld") {
        shim::LOADER
    } else {
        name
    };
    (path.starts_with('/') && !name.contains('/')).then_some((name, Path::new(path)))
}
