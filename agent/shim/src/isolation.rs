//! The restrictions of a [`Sandbox`], which apply to each process that PID 1 starts.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::rc::Rc;

use rustix::process::{Gid, Uid};
use rustix::thread::{
    UnshareFlags, set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};
use shim::sandbox::{Namespaces, Sandbox};

use crate::context::Context;
use crate::host_files::HostFiles;
use crate::kernel;

/// A sandbox with its open cgroup.
pub(crate) struct Isolation {
    pub(crate) sandbox: Sandbox,
    cgroup_files: Vec<Rc<File>>,
    /// With v2, the directory of its only cgroup, until the program is started.
    pub(crate) cgroup: Cell<Option<File>>,
}

impl Isolation {
    /// Must be called in the mount namespace of the host.
    pub(crate) fn open(sandbox: Sandbox, files: &mut HostFiles) -> io::Result<Isolation> {
        let open = |path: &PathBuf| files.for_writing(path).context(path.display());
        let cgroup_files = sandbox.cgroup_files.iter().map(open);
        let cgroup_files = cgroup_files.collect::<io::Result<_>>()?;
        let cgroup = match &sandbox.cgroup_files[..] {
            [file] if file.ends_with("cgroup.procs") => File::open(file.with_file_name("")).ok(),
            _ => None,
        };
        Ok(Isolation {
            sandbox,
            cgroup_files,
            cgroup: Cell::new(cgroup),
        })
    }

    /// The user and group of the job.
    pub(crate) fn owner(&self) -> (Uid, Gid) {
        let Sandbox { uid, gid, .. } = self.sandbox;
        (Uid::from_raw(uid), Gid::from_raw(gid))
    }

    /// Makes this process, a child of PID 1, a process of the job.
    pub(crate) fn restrict(&self, is_in_cgroup: bool) -> io::Result<()> {
        let sandbox = &self.sandbox;
        for file in self.cgroup_files.iter().filter(|_| !is_in_cgroup) {
            file.as_ref()
                .write_all(b"0")
                .context("cannot join the cgroup")?;
        }
        if sandbox.namespaces == Namespaces::Container {
            kernel::unshare(UnshareFlags::NEWCGROUP)?;
        }
        for limit in &sandbox.rlimits {
            kernel::set_rlimit(*limit).context("cannot set a resource limit")?;
        }
        kernel::new_session_keyring().context("cannot create a session keyring")?;
        // Opened as root: the files in `/proc/self` of this process never belong to the user.
        let apparmor = sandbox.apparmor_profile.as_ref().map(|profile| {
            let file = File::options().write(true).open(APPARMOR_LABEL);
            file.map(|file| (file, format!("changeprofile {profile}")))
        });
        if let Some((mut file, command)) = apparmor.transpose().context(APPARMOR_LABEL)? {
            file.write_all(command.as_bytes()).context(APPARMOR_LABEL)?;
        }
        let (uid, gid) = self.owner();
        let groups: Vec<Gid> = sandbox.groups.iter().copied().map(Gid::from_raw).collect();
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        set_no_new_privs(true)?;
        for filter in &sandbox.seccomp_filters {
            kernel::install_seccomp_filter(filter).context("cannot install the seccomp filter")?;
        }
        Ok(())
    }
}

/// The file through which a process changes its AppArmor profile.
const APPARMOR_LABEL: &str = "/proc/self/attr/apparmor/current";
