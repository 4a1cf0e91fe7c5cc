//! Destination of a download.

use std::path::PathBuf;

use crate::error::CliError;
use crate::local_files::is_file_name;
use crate::output::format;

/// Destination of a download.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Target {
    /// Standard output.
    Out,
    /// A file. It is replaced when the download is complete.
    File(PathBuf),
    /// A device or named pipe, such as `/dev/null`. It is written to and never replaced.
    Device(PathBuf),
}

impl Target {
    /// Uses the path given, or `name` in the current directory. Only `force` overwrites a file.
    pub(super) fn choose(
        typed: Option<PathBuf>,
        name: &str,
        force: bool,
    ) -> Result<Target, CliError> {
        let is_named_by_job = typed.as_ref().is_none_or(|path| path.is_dir());
        if cfg!(windows) && is_named_by_job && !is_file_name(name) {
            let message = format!("Windows cannot store the name {}", format::sanitize(name));
            return Err(CliError::usage(message).hint("give another name after the path"));
        }
        let file = match typed {
            Some(dash) if dash.as_os_str() == "-" => return Ok(Target::Out),
            Some(dir) if dir.is_dir() => dir.join(name),
            Some(file) => file,
            None => PathBuf::from(name),
        };
        if file.is_dir() || file.file_name().is_none() {
            return Err(CliError::usage(format!("{} is not a file", file.display())));
        }
        if file.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Ok(Target::Device(file));
        }
        if !force && file.exists() {
            let message = format!("{} already exists", file.display());
            return Err(CliError::failed(message).hint("use --force to overwrite it"));
        }
        Ok(Target::File(file))
    }

    /// Returns the archive format that matches the file name extension.
    pub(super) fn format(&self) -> Result<&'static str, CliError> {
        let Target::File(file) = self else {
            // Devices have no meaningful extension.
            return Ok("tar.gz");
        };
        let name = file.to_string_lossy().to_lowercase();
        let ends = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(suffix));
        match () {
            () if ends(&[".tar.gz", ".tgz"]) => Ok("tar.gz"),
            () if ends(&[".tar"]) => Ok("tar"),
            () if ends(&[".zip"]) => Ok("zip"),
            () => {
                let message = format!("{}: unknown archive format", file.display());
                Err(CliError::usage(message).hint("use the extension .tar.gz, .tar or .zip"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_files_are_overwritten_only_with_force() {
        let dir = tempfile::tempdir().unwrap();
        let existing = dir.path().join("there");
        std::fs::write(&existing, "").unwrap();
        let choose =
            |typed: &std::path::Path, force| Target::choose(Some(typed.into()), "n", force);
        assert_eq!(choose("-".as_ref(), false).unwrap(), Target::Out);
        let inside = Target::File(dir.path().join("n"));
        assert_eq!(choose(dir.path(), false).unwrap(), inside);
        assert!(choose(&existing, false).is_err());
        assert_eq!(choose(&existing, true).unwrap(), Target::File(existing));
        let device = std::path::Path::new("/dev/null");
        assert_eq!(choose(device, true).unwrap(), Target::Device(device.into()));
    }

    #[test]
    fn extension_selects_the_archive_format() {
        let format = |name: &str| Target::File(name.into()).format().ok();
        assert_eq!(format("a.tar.gz"), Some("tar.gz"));
        assert_eq!(format("a.TGZ"), Some("tar.gz"));
        assert_eq!(format("a.tar"), Some("tar"));
        assert_eq!(format("a.zip"), Some("zip"));
        assert_eq!(format("a.rar"), None);
    }
}
