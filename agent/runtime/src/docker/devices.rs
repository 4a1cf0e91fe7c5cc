//! The devices of a container: its GPUs, and those for RDMA.

use std::fs;
use std::path::Path;

use bollard::models::{DeviceMapping, DeviceRequest, HostConfig, ResourcesUlimits};

/// What each user of an NVIDIA GPU needs beside its card.
const NVIDIA_DEVICES: [&str; 3] = ["nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"];

/// Gives a container exactly these GPUs. `listed` are the CDI devices of the engine.
pub(super) fn add_gpus(host: &mut HostConfig, ids: &[String], cdi_kind: &str, listed: &[String]) {
    if ids.is_empty() {
        return;
    }
    let request = request(ids, cdi_kind, listed);
    if request.driver.as_deref() == Some("nvidia") {
        let paths = nvidia_devices(Path::new("/"), ids);
        if !paths.is_empty() {
            host.devices
                .get_or_insert_default()
                .extend(mappings(&paths));
        }
    }
    host.device_requests = Some(vec![request]);
}

/// The device files of cards that are named by their UUIDs. NVIDIA's hook allows them without
/// telling the engine, so a reload of systemd would take them from a running container.
fn nvidia_devices(root: &Path, ids: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    let cards = fs::read_dir(root.join("proc/driver/nvidia/gpus"));
    for card in cards.into_iter().flatten().flatten() {
        let text = fs::read_to_string(card.path().join("information")).unwrap_or_default();
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        if let (Some(uuid), Some(minor)) = (value("GPU UUID:"), value("Device Minor:"))
            && ids.iter().any(|id| id == uuid.trim())
        {
            names.push(format!("nvidia{}", minor.trim()));
        }
    }
    if !names.is_empty() {
        names.sort();
        names.extend(NVIDIA_DEVICES.map(String::from));
    }
    names.retain(|name| root.join("dev").join(name).exists());
    names.iter().map(|name| format!("/dev/{name}")).collect()
}

/// CDI is preferred, because the engine then knows all devices.
fn request(ids: &[String], cdi_kind: &str, listed: &[String]) -> DeviceRequest {
    let cdi_name = |id| {
        if !cdi_kind.is_empty() {
            return Some(format!("{cdi_kind}={id}"));
        }
        let suffix = format!("/gpu={id}");
        let mut names = listed.iter().filter(|name| name.ends_with(&suffix));
        // Two vendors can have the same index.
        names.next().filter(|_| names.next().is_none()).cloned()
    };
    match ids.iter().map(cdi_name).collect() {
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
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_is_found_by_its_uuid_and_not_by_its_position() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        fs::create_dir(root.path().join("dev"))?;
        for name in ["nvidia0", "nvidia3", "nvidiactl", "nvidia-uvm"] {
            fs::write(root.path().join("dev").join(name), "")?;
        }
        for (bus, uuid, minor) in [("0000:01:00.0", "GPU-a", 3), ("0000:02:00.0", "GPU-b", 0)] {
            let card = root.path().join("proc/driver/nvidia/gpus").join(bus);
            fs::create_dir_all(&card)?;
            let text = format!("Model: \t\t T4\nGPU UUID: \t {uuid}\nDevice Minor: \t {minor}\n");
            fs::write(card.join("information"), text)?;
        }
        assert_eq!(
            nvidia_devices(root.path(), &["GPU-a".into()]),
            ["/dev/nvidia3", "/dev/nvidiactl", "/dev/nvidia-uvm"]
        );
        assert!(nvidia_devices(root.path(), &["0".into(), "MIG-a".into()]).is_empty());
        Ok(())
    }
}
