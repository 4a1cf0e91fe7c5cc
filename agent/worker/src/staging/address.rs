//! The addresses that a download may connect to: protection against server-side request forgery.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use model::ip_network::{IpNetwork, is_public};
use model::staging::StagingAccess;
use reqwest::Url;
use tokio::net::lookup_host;

/// Resolves the host of a URL to the addresses that the policy allows. The caller must connect to
/// these: a second lookup could have another result.
pub(super) async fn resolve(url: &Url, access: &StagingAccess) -> Result<Vec<SocketAddr>, String> {
    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let found = lookup_host((host.trim_matches(['[', ']']), port)).await;
    let found = found.map_err(|error| format!("cannot resolve {host}: {error}"))?;
    let allowed: Vec<_> = found
        .filter(|found| is_allowed(found.ip(), access))
        .collect();
    if allowed.is_empty() {
        // Without the address: users must not learn the names of the internal network.
        return Err(format!(
            "the policy allows no inputs from the address of {host}: ask an administrator"
        ));
    }
    Ok(allowed)
}

fn is_allowed(address: IpAddr, access: &StagingAccess) -> bool {
    // The node itself and the metadata services of clouds are never allowed as part of a network.
    let address = address.to_canonical();
    if is_local(address) || matches!(address, IpAddr::V4(v4) if v4.is_link_local()) {
        let mut listed = access.networks.iter();
        return listed.any(|listed| listed.parse() == Ok(address));
    }
    let networks = access.networks.iter();
    let mut networks = networks.filter_map(|network| network.parse::<IpNetwork>().ok());
    networks.any(|network| network.contains(address))
        || access.public_addresses && is_public(address)
}

/// True for an address of this node. Connections to it bypass firewalls, as those to loopback do.
fn is_local(address: IpAddr) -> bool {
    let connect_to_itself = |socket: UdpSocket| socket.connect(socket.local_addr()?);
    // Binding alone succeeds for any address with `ip_nonlocal_bind`. No packet is sent.
    let bound = UdpSocket::bind((address.to_canonical(), 0));
    bound.and_then(connect_to_itself).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_must_be_listed_or_public() {
        for (public_addresses, address, expected) in [
            (true, "1.1.1.1", true),
            (false, "1.1.1.1", false),
            (false, "10.1.2.3", true),
            (true, "10.2.2.3", false),
            (true, "169.254.169.254", false),
            (true, "127.0.0.1", false),
            (false, "127.0.0.2", true),
        ] {
            let access = StagingAccess {
                public_addresses,
                networks: ["10.1.0.0/16", "127.0.0.0/8", "169.0.0.0/8", "127.0.0.2"]
                    .map(String::from)
                    .into(),
                ..StagingAccess::default()
            };
            assert_eq!(
                is_allowed(address.parse().unwrap(), &access),
                expected,
                "{address}"
            );
        }
        assert!(is_local([127, 0, 0, 1].into()));
    }

    #[tokio::test]
    async fn loopback_is_denied_in_every_spelling() {
        let access = StagingAccess {
            public_addresses: true,
            ..StagingAccess::default()
        };
        for host in [
            "localhost",
            "127.1",
            "2130706433",
            "0x7f.1",
            "0",
            "[::1]",
            "[::ffff:7f00:1]",
        ] {
            let url = format!("http://{host}/").parse().unwrap();
            let error = resolve(&url, &access).await.unwrap_err();
            assert!(error.contains("the policy allows no"), "{host}: {error}");
        }
    }
}
