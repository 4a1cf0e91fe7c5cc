//! Checks that no mount point is inside of a directory that a job can write to.

use std::path::Path;

use agent_core::runtime_error::RuntimeError;

/// Rejects a mount point inside of one of these writable directories. A runtime creates missing
/// mount points as root and follows links on the way, which users of the directory can place there.
pub(crate) fn check_nesting<'a>(
    point: &Path,
    mut writable: impl Iterator<Item = &'a Path>,
) -> Result<(), RuntimeError> {
    let Some(dir) = writable.find(|dir| point != *dir && point.starts_with(dir)) else {
        return Ok(());
    };
    let (point, dir) = (point.display(), dir.display());
    let reason = format!(
        "{point} cannot be mounted inside of {dir}, which the job can write to: mount one of them \
         somewhere else, or {dir} read-only"
    );
    Err(RuntimeError::InvalidRequest { reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_inside_of_writable_directories_are_rejected() {
        let check = |point| check_nesting(Path::new(point), [Path::new("/data")].into_iter());
        for point in ["/data", "/data/", "/database", "/mnt/data", "/"] {
            assert!(check(point).is_ok(), "{point}");
        }
        for point in ["/data/x", "//data/./x/"] {
            let error = check(point).unwrap_err().to_string();
            assert!(error.contains("inside of /data"), "{error}");
        }
    }
}
