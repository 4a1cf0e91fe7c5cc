//! The cpuset of a sandboxed attempt. It exists only on nodes that give jobs CPUs of their own.

use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_core::cpu_set::{self, CpuSet};

use super::{Cgroup, HIERARCHIES, create_readable_dir, is_unified, with_path};
use crate::usage::OpenFiles;

const CONTROLLER: &str = "cpuset";
const CPUS: &str = "cpuset.cpus";
const MEMORY_NODES: &str = "cpuset.mems";

impl Cgroup {
    /// Creates or changes the cpuset, if the kernel offers the controller. Blocking.
    pub(crate) fn set_cpus(&self, cpus: &CpuSet) -> io::Result<()> {
        let dir = if let Some(dir) = self.separate_cpuset() {
            create_like_parent(&dir).map_err(|error| with_path(&dir, &error))?;
            Some(dir)
        } else {
            if is_unified() {
                self.enable_controllers(&[CONTROLLER]);
            }
            self.dirs().find(|dir| dir.join(CPUS).exists())
        };
        dir.map_or(Ok(()), |dir| {
            fs::write(dir.join(CPUS), cpu_set::format(cpus))
                .map_err(|error| with_path(&dir, &error))
        })
    }

    /// With v1, its directory in the hierarchy of cpusets.
    pub(crate) fn separate_cpuset(&self) -> Option<PathBuf> {
        let hierarchy = HIERARCHIES
            .iter()
            .find(|hierarchy| hierarchy.has(CONTROLLER) && !hierarchy.has_attempt_cgroups())?;
        Some(hierarchy.root.join(&self.0))
    }

    /// Changes a [`Cgroup::separate_cpuset`] that exists. Blocking.
    pub(crate) fn change_cpus(&self, cpus: &CpuSet, files: &OpenFiles) -> io::Result<()> {
        let dir = self.separate_cpuset().ok_or(io::ErrorKind::NotFound)?;
        files.write(&dir.join(CPUS), &cpu_set::format(cpus))
    }
}

/// A new cpuset of v1 has neither CPUs nor memory, and accepts no process.
fn create_like_parent(dir: &Path) -> io::Result<()> {
    let is_complete =
        fs::read(dir.join(MEMORY_NODES)).is_ok_and(|list| !list.trim_ascii().is_empty());
    let Some(parent) = dir.parent().filter(|_| !is_complete) else {
        return Ok(());
    };
    create_like_parent(parent)?;
    create_readable_dir(dir)?;
    [CPUS, MEMORY_NODES]
        .iter()
        .try_for_each(|file| fs::write(dir.join(file), fs::read(parent.join(file))?))
}
