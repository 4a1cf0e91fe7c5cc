//! Published ports in the format of the Docker API.

use bollard::models::{PortBinding as HostBinding, PortMap};
use model::sessions::PortBinding;

/// The API's name of a container port.
fn port_name(port: u16) -> String {
    format!("{port}/tcp")
}

/// All published ports as `ExposedPorts`.
pub(super) fn exposed(ports: &[u16]) -> Option<Vec<String>> {
    (!ports.is_empty()).then(|| ports.iter().copied().map(port_name).collect())
}

/// Binds each port to one host port of the range, on all addresses. Without a range the engine
/// chooses.
pub(super) fn bindings(range: &str, ports: &[u16]) -> Option<PortMap> {
    let any_port = || HostBinding {
        host_ip: None,
        host_port: Some(range.to_owned()),
    };
    let to_binding = |port: &u16| (port_name(*port), Some(vec![any_port()]));
    (!ports.is_empty()).then(|| ports.iter().map(to_binding).collect())
}

/// The host ports that the engine reports. With IPv6 it may list a port twice.
pub(super) fn published(port_map: &PortMap) -> Vec<PortBinding> {
    let mut ports: Vec<PortBinding> = port_map
        .iter()
        .filter_map(|(name, host_bindings)| {
            let container = name.strip_suffix("/tcp")?.parse().ok()?;
            let host_port = host_bindings.as_ref()?.first()?.host_port.as_ref()?;
            let host = host_port.parse().ok()?;
            Some(PortBinding { container, host })
        })
        .collect();
    ports.sort_unstable();
    ports
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_requested_from_range_and_read_from_engine() {
        assert_eq!((exposed(&[]), bindings("", &[])), (None, None));
        let expected = serde_json::json!({"80/tcp": [{"HostPort": "20000-20010"}]});
        let requested = bindings("20000-20010", &[80]);
        assert_eq!(serde_json::to_value(requested).ok(), Some(expected));
        let reported = serde_json::json!({
            "443/tcp": [{"HostIp": "0.0.0.0", "HostPort": "20003"}, {"HostPort": "20003"}],
            "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "20002"}],
            "53/udp": [{"HostPort": "20004"}],
            "90/tcp": null,
            "91/tcp": [{"HostPort": "no port"}],
        });
        let reported: PortMap = serde_json::from_value(reported).unwrap_or_default();
        let binding = |container, host| PortBinding { container, host };
        assert_eq!(
            published(&reported),
            [binding(80, 20_002), binding(443, 20_003)]
        );
    }
}
