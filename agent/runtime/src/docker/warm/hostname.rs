//! The host names of warm tasks. Programs build unique file names from the host name and their
//! PID, and all tasks have the same PIDs.

use std::fs;
use std::path::PathBuf;

use shim::sandbox::READ_ONLY;

use super::profile::Unsupported;
use crate::shim::{ETC_FILES, LaunchSpec, Shim};

/// The host name of a warm container.
#[derive(Debug)]
pub(super) struct Hostname {
    pub(super) name: String,
    /// It is that of the node or of another container, for fresh containers too.
    pub(super) is_shared: bool,
    /// The engine provides `/etc/hostname`. Newer ones do not without a network.
    pub(super) has_file: bool,
    /// The content of `/etc/hosts`, once it is known.
    pub(super) hosts: Option<String>,
    /// `goagent` provides `/etc/hosts`, read-only.
    pub(super) has_own_hosts: bool,
}

impl Hostname {
    /// Checks that tasks can replace the [`ETC_FILES`] of a started container, and reads the
    /// engine's `hosts`. The image controls the paths inside, so none of them is opened. Blocking.
    pub(super) fn inspect(
        &mut self,
        pid: u32,
        engine_files: &[PathBuf],
    ) -> Result<(), Unsupported> {
        if self.is_shared {
            return Ok(());
        }
        let etc = PathBuf::from(format!("/proc/{pid}/root/etc"));
        let is_file = |name| {
            etc.join(name)
                .symlink_metadata()
                .is_ok_and(|file| file.is_file())
        };
        if etc.is_symlink() || !ETC_FILES.into_iter().all(is_file) {
            return Err("/etc/hosts or /etc/hostname of the container is no regular file".into());
        }
        self.has_file = engine_files.iter().any(|file| file.ends_with("hostname"));
        if self.hosts.is_none() {
            let file = engine_files.iter().find(|file| file.ends_with("hosts"));
            let text = file.and_then(|file| fs::read_to_string(file).ok());
            self.hosts = Some(text.ok_or("the engine's /etc/hosts cannot be read")?);
        }
        Ok(())
    }

    /// Gives a task its own name instead, also in its [`ETC_FILES`].
    pub(super) fn replace(&self, name: &str, launch: &mut LaunchSpec, shim: &Shim) {
        let rename = |word: &str| {
            if word.trim_end() == self.name {
                word.replace(&self.name, name)
            } else {
                word.to_owned()
            }
        };
        let hosts = self.hosts.as_deref().unwrap_or_default();
        let hosts = hosts
            .split_inclusive(char::is_whitespace)
            .map(rename)
            .collect();
        for (file, content) in ETC_FILES.into_iter().zip([hosts, format!("{name}\n")]) {
            if file == "hostname" && !self.has_file {
                continue;
            }
            let attributes = if file == "hosts" && self.has_own_hosts {
                READ_ONLY
            } else {
                0
            };
            launch.add_etc_file(shim, file, content, attributes);
        }
        if let Some(sandbox) = &mut launch.launch.sandbox {
            sandbox.hostname = Some(name.into());
        }
    }
}
