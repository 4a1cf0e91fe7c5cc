//! The image, network and volumes of a job: the defaults of the site, and the user's choices.

use std::path::{Component, Path, PathBuf};

use api_types::cluster::policy::Policy;
use api_types::files::volume::{Volume, VolumeList};
use api_types::jobs::request::{JobRequest, Network, VolumeMount};

use super::context::Context;
use super::options::{Options, items, refused};
use ctl::error::CliError;
use ctl::parse::network_or_default;

/// The flags of mounts in Enroot and Docker. Only `ro` has an effect here, so any other word may be
/// a mistyped `ro`.
const MOUNT_FLAGS: [&str; 24] = [
    "",
    "ro",
    "rw",
    "defaults",
    "bind",
    "rbind",
    "private",
    "rprivate",
    "slave",
    "rslave",
    "shared",
    "rshared",
    "unbindable",
    "runbindable",
    "nosuid",
    "nodev",
    "noexec",
    "noatime",
    "relatime",
    "nofail",
    "silent",
    "loud",
    "z",
    "Z",
];

/// Stands for the entry point of the image in [`JobRequest::entrypoint`].
const IMAGE_ENTRYPOINT: &str = "{image}";

/// The container of a job.
pub(super) struct Site {
    image: Option<String>,
    runs_entrypoint: bool,
    network: Option<Network>,
    /// The volumes that the user may mount.
    volumes: Vec<Volume>,
    mounts: Vec<VolumeMount>,
    /// See [`api_types::cluster::policy::JobPolicy::slurm_qos`].
    pub(super) qos_rules: Vec<String>,
    /// Who gets the host network for several nodes; nobody if the user has chosen a network.
    host_network_access: Option<api_types::projects::AccessList>,
}

impl Site {
    pub(super) async fn read(context: &Context<'_>, options: &Options) -> Result<Site, CliError> {
        let policy = context.get::<Policy>("/policy").await?;
        let policy = policy.jobs.unwrap_or_default();
        let variable = |name| context.session.environment.get(name);
        let image = options.get("container-image").map(image_reference);
        let image = image.transpose()?;
        let image = image.or(variable("GOCTL_SLURM_IMAGE").map(String::from));
        let network = variable("GOCTL_SLURM_NETWORK").map(network_or_default);
        let invalid = |what| CliError::usage(format!("GOCTL_SLURM_NETWORK: {what}"));
        let entrypoint = options.last_of(&["container-entrypoint", "no-container-entrypoint"]);
        let mut site = Site {
            runs_entrypoint: entrypoint.is_some_and(|(name, _)| name == "container-entrypoint"),
            qos_rules: policy.slurm_qos,
            host_network_access: network.is_none().then_some(policy.host_network_access),
            image: image.or(policy.slurm_image).filter(|image| image != "none"),
            network: network
                .transpose()
                .map_err(invalid)?
                .unwrap_or(policy.slurm_network),
            volumes: context.get::<VolumeList>("/volumes").await?.items,
            mounts: Vec::new(),
        };
        match variable("GOCTL_SLURM_VOLUMES") {
            Some("none") => {}
            Some(list) => items(list).iter().try_for_each(|it| site.add_mount(it))?,
            None => {
                let known = |name: &&String| site.volumes.iter().any(|it| it.name == **name);
                let names = Vec::from_iter(policy.slurm_volumes.iter().filter(known));
                names.iter().try_for_each(|name| site.add_mount(name))?;
            }
        }
        let mounts = options.list("container-mounts");
        mounts.iter().try_for_each(|mount| site.add_mount(mount))?;
        Ok(site)
    }

    /// The volume in which a job sees a path.
    fn volume_of(&self, path: &Path) -> Option<&Volume> {
        let volumes = self.volumes.iter();
        let volumes = volumes.filter(|volume| path.starts_with(&volume.mount_path));
        let is_mounted = |volume: &Volume| self.mounts.iter().any(|it| it.name == volume.name);
        volumes.max_by_key(|volume| (volume.mount_path.len(), is_mounted(volume)))
    }

    /// Mounts `VOLUME[:ro]`, or the volume of `PATH[:PATH][:ro]`.
    fn add_mount(&mut self, text: &str) -> Result<(), CliError> {
        let (source, rest) = text.split_once(':').unwrap_or((text, ""));
        let (target, flags) = match rest.starts_with('/') {
            true => rest.split_once(':').unwrap_or((rest, "")),
            false => (source, rest),
        };
        let volume = match source.starts_with('/') {
            true => self.volume_of(Path::new(source)),
            false => self.volumes.iter().find(|volume| volume.name == source),
        };
        if volume.is_none() && !source.starts_with(['/', '.']) {
            let names = Vec::from_iter(self.volumes.iter().map(|volume| volume.name.as_str()));
            let error = CliError::usage(format!("there is no volume {source} that you may use"));
            return Err(error.hint(format!("your volumes: {}", names.join(", "))));
        }
        let is_known = |flag: &&str| MOUNT_FLAGS.contains(flag) || flag.starts_with("x-");
        if let Some(flag) = flags.split('+').find(|flag| !is_known(flag)) {
            let error = CliError::usage(format!("mounting {text}: unknown flag {flag}"));
            return Err(error.hint("use :ro for a read-only volume, or :rw"));
        }
        let is_same_path = Path::new(source) == Path::new(target);
        let Some(volume) = volume.filter(|_| is_same_path).cloned() else {
            let remedy = format!("mount a volume at its own path; {}", self.choices());
            return Err(refused(&format!("mounting {text}"), &remedy));
        };
        let read_only = flags.split('+').any(|flag| flag == "ro");
        let is_whole = source == volume.name || Path::new(source) == Path::new(&volume.mount_path);
        let mount = self.mount(&volume.name, read_only);
        if read_only && !is_whole && !mount.read_only {
            let remedy = format!("all of {} is read-only, or none", volume.mount_path);
            return Err(refused(&format!("mounting {text}"), &remedy));
        }
        mount.read_only = read_only;
        Ok(())
    }

    /// The mount of a volume, which is added if it is new.
    fn mount(&mut self, name: &str, read_only: bool) -> &mut VolumeMount {
        let position = self.mounts.iter().position(|mount| mount.name == name);
        let position = position.unwrap_or_else(|| {
            self.mounts.push(VolumeMount {
                name: name.into(),
                read_only,
                sub_path: String::new(),
            });
            self.mounts.len() - 1
        });
        &mut self.mounts[position]
    }

    /// True if a volume has this path, or the job sees the files of its node.
    pub(super) fn has(&self, path: &Path) -> bool {
        self.image.is_none() || self.volume_of(path).is_some()
    }

    /// True if what the job writes to this path stays there.
    pub(super) fn can_write(&self, path: &Path) -> bool {
        let is_writable = |volume: &Volume| {
            let mut mounts = self.mounts.iter();
            volume.writable && mounts.any(|it| it.name == volume.name && !it.read_only)
        };
        self.image.is_none() || self.volume_of(path).is_some_and(is_writable)
    }

    /// Mounts the volume of a path that the job needs. `what` and `option` are for the error.
    pub(super) fn require(
        &mut self,
        path: &Path,
        writes: bool,
        (what, option): (&str, &str),
    ) -> Result<(), CliError> {
        if let Some(name) = self.volume_of(path).map(|volume| volume.name.clone()) {
            self.mount(&name, false);
        }
        let problem = match self.has(path) {
            _ if path.starts_with("/dev") => return Ok(()),
            false => "is in no volume, so the job cannot see it",
            true if writes && !self.can_write(path) => "is in a read-only volume",
            true => return Ok(()),
        };
        let error = CliError::usage(format!("{what} {} {problem}", path.display()));
        Err(error.hint(format!("choose another with {option}; {}", self.choices())))
    }

    fn choices(&self) -> String {
        let paths: Vec<&str> = (self.volumes.iter().map(|it| it.mount_path.as_str())).collect();
        match paths[..] {
            [] => "you have no volumes: ask your administrators".into(),
            _ => format!("your volumes are at {}", paths.join(", ")),
        }
    }

    /// Selects the network on which the nodes reach each other. False if the job cannot have it.
    pub(super) fn connect_nodes(&mut self, user: &str, project: &str) -> bool {
        if self.host_network_access.as_ref().is_some_and(|access| {
            access.everyone
                || access.users.iter().any(|name| name == user)
                || access.projects.iter().any(|name| name == project)
        }) {
            self.network = Some(Network::Host);
        }
        self.network == Some(Network::Host)
    }

    /// The mounted volumes, as a value of `--container-mounts`.
    pub(super) fn mount_list(&self) -> String {
        let describe = |mount: &VolumeMount| {
            let mode = if mount.read_only { ":ro" } else { "" };
            format!("{}{mode}", mount.name)
        };
        Vec::from_iter(self.mounts.iter().map(describe)).join(",")
    }

    pub(super) fn apply(&self, request: &mut JobRequest) {
        request.image.clone_from(&self.image);
        if self.runs_entrypoint && self.image.is_some() {
            request.entrypoint = Some(vec![IMAGE_ENTRYPOINT.into()]);
        }
        request.network = self.network;
        request.volumes.clone_from(&self.mounts);
    }
}

/// Converts the notation of pyxis, `[docker://][REGISTRY#]IMAGE[:TAG]`.
fn image_reference(text: &str) -> Result<String, CliError> {
    if text.starts_with(['/', '.']) || text.ends_with(".sqsh") {
        return Err(refused("an image in a file", "use goctl images push"));
    }
    let text = text.strip_prefix("docker://").unwrap_or(text);
    Ok(text.replacen('#', "/", 1))
}

/// Joins two paths, and resolves `.` and `..` without reading the file system.
pub(super) fn absolute(base: &Path, path: &str) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in base.join(path).components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    resolved
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site() -> Site {
        let volume = |name: &str, mount_path: &str, writable| Volume {
            name: name.into(),
            mount_path: mount_path.into(),
            writable,
            ..Volume::default()
        };
        Site {
            image: Some("debian".into()),
            runs_entrypoint: false,
            network: None,
            volumes: vec![
                volume("home", "/home", true),
                volume("sw", "/home/sw", false),
            ],
            host_network_access: Default::default(),
            qos_rules: Vec::new(),
            mounts: Vec::new(),
        }
    }

    #[test]
    fn path_needs_the_innermost_volume() {
        let mut site = site();
        let mut require =
            |path, writes| site.require(&absolute("/".as_ref(), path), writes, ("", ""));
        assert!(require("/home/ada/./out", true).is_ok() && require("/dev/null", true).is_ok());
        assert!(require("/home/sw/x", false).is_ok() && require("/home/sw/x", true).is_err());
        assert!(require("/homework", false).is_err() && require("/home/../etc", false).is_err());
        assert_eq!(site.mounts.len(), 2);
    }

    #[test]
    fn mistyped_flag_gives_no_writable_mount() {
        for mount in ["home:RO", "home:readonly", "/home:/home:r", "home:ro+"] {
            let mut site = site();
            let is_refused = site.add_mount(mount).is_err();
            assert!(is_refused || !site.can_write("/home/a".as_ref()), "{mount}");
        }
        assert!(
            site()
                .add_mount("/home:/home:rw+rprivate+x-create=dir")
                .is_ok()
        );
    }

    #[test]
    fn mounts_cannot_move_a_directory() {
        let mut site = site();
        assert!(site.add_mount("/home/ada:/home/ada").is_ok());
        assert!(site.add_mount("/home/ada:/work").is_err());
        assert!(site.add_mount("/home/ada:/home/ada:ro").is_err());
        assert!(site.add_mount("home:ro").is_ok() && !site.can_write("/home/a".as_ref()));
    }
}
