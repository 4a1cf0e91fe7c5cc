//! The devices of a container: its GPUs, and those for RDMA.

use bollard::models::{DeviceMapping, DeviceRequest, ResourcesUlimits};

/// Requests exactly these GPUs. CDI is preferred, because with the `nvidia` driver a reload of
/// systemd can take GPUs from running containers.
pub(super) fn gpus(
    ids: &[String],
    cdi_kind: &str,
    listed: &[String],
) -> Option<Vec<DeviceRequest>> {
    let cdi_name = |id| {
        if !cdi_kind.is_empty() {
            return Some(format!("{cdi_kind}={id}"));
        }
        let suffix = format!("/gpu={id}");
        let mut names = listed.iter().filter(|name| name.ends_with(&suffix));
        // Two vendors can have the same index.
        names.next().filter(|_| names.next().is_none()).cloned()
    };
    let request = match ids.iter().map(cdi_name).collect() {
        Some(names) => DeviceRequest {
            driver: Some("cdi".into()),
            device_ids: Some(names),
            ..DeviceRequest::default()
        },
        None => DeviceRequest {
            driver: Some("nvidia".into()),
            device_ids: Some(ids.to_vec()),
            capabilities: Some(vec![vec!["gpu".into()]]),
            ..DeviceRequest::default()
        },
    };
    (!ids.is_empty()).then(|| vec![request])
}

/// Shows devices at their own paths.
pub(super) fn mappings(paths: &[String]) -> Vec<DeviceMapping> {
    paths
        .iter()
        .map(|path| DeviceMapping {
            path_on_host: Some(path.clone()),
            path_in_container: Some(path.clone()),
            cgroup_permissions: Some("rw".into()),
        })
        .collect()
}

/// RDMA locks its buffers. To the engine, -1 is unlimited.
pub(super) fn memlock() -> ResourcesUlimits {
    ResourcesUlimits {
        name: Some("memlock".into()),
        soft: Some(crate::memlock::LIMIT.cast_signed()),
        hard: Some(crate::memlock::LIMIT.cast_signed()),
    }
}
