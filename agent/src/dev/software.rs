//! Lets a development cluster build environments with the tools of this machine.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use model::Command;
use model::cluster::policy::Volume;
use model::files::mount::denied_host_path;
use model::files::upload::SoftwarePolicy;

const VOLUME: &str = "build-tools";
/// Only in its own temporary directory does a job without an image get a new mount point.
const MOUNT_POINT: &str = "/tmp/build-tools";
const DEFAULT_IMAGE: &str = "python:3.13";
const CA_FILES: [&str; 2] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
];

/// Copies the tools below `dir`, since jobs cannot read the home directory in which they usually
/// are. Returns the commands that enable them; none without uv.
pub(super) fn set_up(dir: &Path) -> io::Result<Vec<Command>> {
    let tools = dir.canonicalize()?.join(VOLUME);
    let host_path = tools.to_string_lossy().into_owned();
    if find("uv").is_none() || host_path.contains('$') || denied_host_path(&host_path).is_some() {
        return Ok(Vec::new());
    }
    for dir in [&tools, &tools.join("bin"), &tools.join("lib")] {
        fs::create_dir_all(dir)?;
        fs::set_permissions(dir, Permissions::from_mode(0o755))?;
    }
    for name in ["uv", "micromamba"] {
        let Some(program) = find(name) else { continue };
        copy(&program, &tools.join("bin").join(name))?;
        for library in own_libraries(&program) {
            copy(
                &library,
                &tools
                    .join("lib")
                    .join(library.file_name().unwrap_or_default()),
            )?;
        }
    }
    let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    if let Some(file) = named
        .into_iter()
        .chain(CA_FILES.map(PathBuf::from))
        .find(|file| file.is_file())
    {
        copy(&file, &tools.join("ca-certificates.crt"))?;
    }
    let mut volume = Volume {
        name: VOLUME.into(),
        host_path,
        mount_path: MOUNT_POINT.into(),
        ..Volume::default()
    };
    volume.access.everyone = true;
    let policy = SoftwarePolicy {
        default_image: Some(DEFAULT_IMAGE.into()),
        build_network: api_types::jobs::request::Network::Host,
        build_volume: Some(VOLUME.into()),
        ..SoftwarePolicy::default()
    };
    Ok(vec![
        Command::PutVolume(volume),
        Command::SetSoftwarePolicy(policy.into()),
    ])
}

/// Skips the scripts of version managers, which work only where they are.
fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).find_map(|dir| {
        let (program, mut magic) = (dir.join(name).canonicalize().ok()?, [0; 4]);
        File::open(&program).ok()?.read_exact(&mut magic).ok()?;
        (magic == *b"\x7fELF").then_some(program)
    })
}

/// The libraries that a program finds relative to itself, as those of conda do.
fn own_libraries(program: &Path) -> Vec<PathBuf> {
    let output = std::process::Command::new("ldd").arg(program).output();
    let output = output.map(|output| output.stdout).unwrap_or_default();
    let text = String::from_utf8_lossy(&output);
    let paths = text
        .lines()
        .filter_map(|line| Some(line.split_once(" => ")?.1.rsplit_once(" (")?.0));
    paths
        .map(PathBuf::from)
        .filter(|path| path.starts_with(program.with_file_name("")))
        .collect()
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to)?;
    fs::set_permissions(to, Permissions::from_mode(0o755))
}
