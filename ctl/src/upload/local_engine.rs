//! Builds and saves images with the Docker or Podman of the user.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The name of the images that are built here.
const BUILT: &str = "localhost/goctl-build";
const PROGRAMS: [&str; 2] = ["docker", "podman"];
const POLL_INTERVAL: Duration = Duration::from_millis(10);

static IS_STOPPED: AtomicBool = AtomicBool::new(false);
/// Each call of [`run`] holds it for reading.
static RUNNING: RwLock<()> = RwLock::new(());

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
        "it is no path of a file, and no image of your Docker or Podman: build or pull it first",
    ))
}

/// Builds a Dockerfile with the files of a folder, by default its own, and writes the archive of
/// the image. Blocks.
pub(super) fn build(
    file: &Path,
    folder: Option<&Path>,
    architecture: &str,
    is_quiet: bool,
    archive: &File,
) -> io::Result<()> {
    let program = running()?[0];
    let file = std::path::absolute(file)?;
    let folder = std::path::absolute(folder.or(file.parent()).unwrap_or(&file))?;
    // With the store of containerd, the ID that a build reports may name no image.
    let unique = crate::client::new_secret().map_err(|error| io::Error::other(error.message))?;
    let tag = format!("{BUILT}:new-{unique:.16}");
    let mut command = Command::new(program);
    command.args(["build", "--platform", &format!("linux/{architecture}")]);
    command.args(["--tag", &tag]).arg("--file").arg(&file);
    // Standard output belongs to the job.
    if is_quiet {
        command.arg("--quiet").stdout(Stdio::null());
    } else {
        command.stdout(io::stderr());
    }
    run(command.arg(&folder)).map_err(|error| {
        io::Error::other(format!(
            "{error}. The build had the files of {}; for those of another folder, use goctl images \
             push --build-folder",
            folder.display()
        ))
    })?;
    let saved = save_with(program, &tag, archive);
    // An image without any tag would be removed, and the cache of its last step with it.
    let own = crate::receipt::sha256(file.as_os_str().as_encoded_bytes());
    succeeds(program, &["tag", &tag, &format!("{BUILT}:{own:.16}")]);
    succeeds(program, &["rmi", &tag]);
    saved
}

/// Ends the programs that build or save an image, and returns when they are gone. Blocks.
pub(crate) fn stop() {
    IS_STOPPED.store(true, Ordering::Relaxed);
    drop(RUNNING.write());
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
    let _running = RUNNING.read();
    let mut child = command.stdin(Stdio::null()).spawn()?;
    let status = loop {
        if IS_STOPPED.load(Ordering::Relaxed) {
            child.kill()?;
        }
        match child.try_wait()? {
            Some(status) => break status,
            None => std::thread::sleep(POLL_INTERVAL),
        }
    };
    if status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} has failed: see its message above",
        command.get_program().display()
    )))
}
