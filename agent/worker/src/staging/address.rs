//! The addresses that a transfer may connect to: protection against server-side request forgery.

use std::net::SocketAddr;

use model::files::staging::StagingAccess;
use model::ip_network::is_allowed;
use reqwest::Url;
use tokio::net::lookup_host;
use transport::is_local_address;

/// Resolves the host of a URL to the addresses that the policy allows. The caller must connect to
/// these: a second lookup could have another result.
pub(super) async fn resolve(url: &Url, access: &StagingAccess) -> Result<Vec<SocketAddr>, String> {
    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let found = lookup_host((host.trim_matches(['[', ']']), port)).await;
    let found = found.map_err(|error| format!("cannot resolve {host}: {error}"))?;
    let allowed: Vec<_> = found
        .filter(|found| {
            let ip = found.ip();
            is_allowed(
                ip,
                is_local_address(ip),
                &access.networks,
                access.public_addresses,
            )
        })
        .collect();
    if allowed.is_empty() {
        // Without the address: users must not learn the names of the internal network.
        return Err(format!(
            "the policy allows no connection to the address of {host}: ask an administrator"
        ));
    }
    Ok(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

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
