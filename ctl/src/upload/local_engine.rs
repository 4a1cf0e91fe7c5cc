//! Builds and saves images with the Docker or Podman of the user.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

const PROGRAMS: [&str; 2] = ["docker", "podman"];

/// Writes the archive of an image of the first engine that has it. Blocks.
pub(super) fn save(name: &str, archive: &File) -> io::Result<()> {
    // Without a tag, Docker would save all.
    let tagged = format!("{name}:latest");
    for program in running()? {
        if let Some(name) = [&tagged, name]
            .into_iter()
            .find(|name| succeeds(program, &["image", "inspect", "--", name]))
        {
            return save_with(program, name, archive);
        }
    }
    Err(io::Error::other(
        "it is no file, and no image of your Docker or Podman: build or pull it first",
    ))
}

/// Builds a Dockerfile with the files of its folder, and writes the archive of the image. Blocks.
pub(super) fn build(
    file: &Path,
    architecture: &str,
    is_quiet: bool,
    archive: &File,
) -> io::Result<()> {
    let (program, file, dir) = (
        running()?[0],
        std::path::absolute(file)?,
        tempfile::tempdir()?,
    );
    let id = dir.path().join("id");
    let mut command = Command::new(program);
    command.args(["build", "--platform", &format!("linux/{architecture}")]);
    command.arg("--iidfile").arg(&id).arg("--file").arg(&file);
    // Standard output belongs to the job.
    if is_quiet {
        command.arg("--quiet").stdout(Stdio::null());
    } else {
        command.stdout(io::stderr());
    }
    run(command.args(file.parent()))?;
    save_with(program, fs::read_to_string(id)?.trim(), archive)
}

fn running() -> io::Result<Vec<&'static str>> {
    let programs = Vec::from_iter(
        PROGRAMS
            .into_iter()
            .filter(|program| succeeds(program, &["version"])),
    );
    if programs.is_empty() {
        return Err(io::Error::other(
            "it is no archive, and neither Docker nor Podman responds here: see --save-image",
        ));
    }
    Ok(programs)
}

fn save_with(program: &str, name: &str, archive: &File) -> io::Result<()> {
    run(Command::new(program)
        .args(["save", "--", name])
        .stdout(archive.try_clone()?))
}

fn succeeds(program: &str, args: &[&str]) -> bool {
    Command::new(program)
        .args(args)
        .output()
        .is_ok_and(|output| output.status.success())
}

fn run(command: &mut Command) -> io::Result<()> {
    if command.stdin(Stdio::null()).status()?.success() {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} has failed: see its message above",
        command.get_program().display()
    )))
}
