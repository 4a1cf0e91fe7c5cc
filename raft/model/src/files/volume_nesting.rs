//! Finds the volumes that would make the access list of another one pointless.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::policy::Volume;

impl Volume {
    /// True if it gives more users all that `inner` gives, as the paths of both are written.
    pub fn opens(&self, inner: &Volume) -> bool {
        self.opens_at(&self.host_path, inner, &inner.host_path)
    }

    /// Its host path on a node where the fixed part leads to `target`.
    pub(crate) fn path_through(&self, target: Option<&str>) -> String {
        let fixed = self.fixed_path();
        let rest = &self.host_path[fixed.len()..];
        format!("{}/{rest}", target.unwrap_or(fixed))
    }

    /// [`Volume::opens`] with these host paths. A writable volume with the very directory of a
    /// read-only one only says who writes.
    pub(crate) fn opens_at(&self, path: &str, inner: &Volume, inner_path: &str) -> bool {
        let homes = self.nodes.home.as_ref().zip(inner.nodes.home.as_ref());
        let is_apart = homes.is_some_and(|(one, other)| one != other);
        let inner_names = names(inner_path);
        let Some(below) = inner_names.strip_prefix(&names(path)[..]) else {
            return false;
        };
        let wide = &self.access;
        let narrow = &inner.access;
        let is_subset = !wide.everyone
            && wide.users.is_subset(&narrow.users)
            && wide.projects.is_subset(&narrow.projects);
        let is_wider = !narrow.everyone && !is_subset;
        let is_private = below.iter().any(|name| name.contains('$'));
        let adds_writers = below.is_empty() && inner.writable && !self.writable;
        !is_apart && (is_wider && !adds_writers || is_private && wide.everyone)
    }
}

fn names(path: &str) -> Vec<&str> {
    let parts = path.split('/');
    parts.filter(|name| !["", "."].contains(name)).collect()
}
