//! IP networks in CIDR notation, and which addresses the daemon may connect to for a user:
//! protection against server-side request forgery.

use alloc::string::String;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// IPv4 networks that are not reachable from the internet, after the IANA registry of
/// special-purpose addresses.
const SPECIAL_V4: [Ipv4Net; 14] = [
    Ipv4Net::new_assert(Ipv4Addr::new(0, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 0, 0, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 0, 2, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 88, 99, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15),
    Ipv4Net::new_assert(Ipv4Addr::new(198, 51, 100, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(203, 0, 113, 0), 24),
    Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3),
];
/// Global unicast addresses. All other IPv6 addresses are special.
const GLOBAL_V6: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 0), 3);
/// Special networks among them. Teredo and 6to4 can lead to any IPv4 address.
const SPECIAL_V6: [Ipv6Net; 4] = [
    Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0, 0, 0, 0, 0, 0, 0), 23),
    Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0), 32),
    Ipv6Net::new_assert(Ipv6Addr::new(0x2002, 0, 0, 0, 0, 0, 0, 0), 16),
    Ipv6Net::new_assert(Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 0), 20),
];

/// An IPv4 or IPv6 network: `10.1.0.0/16`, or a single address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IpNetwork(IpNet);

impl IpNetwork {
    /// True if the address is in the network. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl FromStr for IpNetwork {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<IpNetwork, &'static str> {
        // `IpNet` itself accepts other texts, such as `010.0.0.0/8`, and `apply` must decide as
        // earlier releases did.
        let invalid = "must be an IP address, or a network such as 10.1.0.0/16";
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) if prefix.len() <= 3 => (address, Some(prefix)),
            Some(_) | None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| invalid)?;
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Some(bits), |prefix| prefix.parse().ok());
        let network = IpNet::new(address, prefix.ok_or(invalid)?);
        network.map(IpNetwork).map_err(|_| invalid)
    }
}

/// True if the address is in one of the `networks`, or is public and `allow_public` is set.
///
/// An address of the node itself (`is_local`) and a link-local one, as the metadata services of
/// clouds have, must be listed as a single address.
pub fn is_allowed(
    address: IpAddr,
    is_local: bool,
    networks: &[String],
    allow_public: bool,
) -> bool {
    let address = address.to_canonical();
    if is_local || matches!(address, IpAddr::V4(v4) if v4.is_link_local()) {
        return networks.iter().any(|listed| listed.parse() == Ok(address));
    }
    any_contains(networks, address) || allow_public && is_public(address)
}

/// True if the address is in one of the networks. Ignores those that do not parse.
pub(crate) fn any_contains(networks: &[String], address: IpAddr) -> bool {
    let mut networks = networks.iter().flat_map(|text| text.parse::<IpNetwork>());
    networks.any(|network| network.contains(address))
}

/// True for an address of the internet: not loopback, link-local, private, multicast or reserved.
fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => !SPECIAL_V4.iter().any(|special| special.contains(&address)),
        IpAddr::V6(address) => {
            GLOBAL_V6.contains(&address)
                && !SPECIAL_V6.iter().any(|special| special.contains(&address))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_the_internet_are_public() {
        let public = "1.1.1.1 172.32.0.1 100.128.0.1 223.255.255.255 2606:4700::1 ::ffff:8.8.8.8";
        let special = "0.0.0.0 127.0.0.53 10.9.8.7 172.31.0.1 192.168.1.1 169.254.169.254 \
            100.100.100.200 224.0.0.1 255.255.255.255 :: ::1 ::ffff:127.0.0.1 ::127.0.0.1 fe80::1 \
            fd00:ec2::254 ff02::1 64:ff9b::a00:1 2002:7f00:1:: 2001::1";
        for (addresses, expected) in [(public, true), (special, false)] {
            for address in addresses.split(' ') {
                assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
            }
        }
    }

    #[test]
    fn address_must_be_listed_or_public() {
        let networks = ["10.1.0.0/16", "169.0.0.0/8", "10.1.0.2"].map(String::from);
        for (address, is_local, allow_public, expected) in [
            ("1.1.1.1", false, true, true),
            ("1.1.1.1", false, false, false),
            ("1.1.1.1", true, true, false),
            ("10.1.2.3", false, false, true),
            ("10.1.2.3", true, false, false),
            ("10.1.0.2", true, false, true),
            ("10.2.2.3", false, true, false),
            ("169.254.169.254", false, true, false),
        ] {
            let actual = is_allowed(address.parse().unwrap(), is_local, &networks, allow_public);
            assert_eq!(actual, expected, "{address} {is_local} {allow_public}");
        }
    }

    #[test]
    fn network_contains_the_addresses_with_its_prefix() {
        for (network, address, expected) in [
            ("10.1.0.0/16", "10.1.255.3", true),
            ("10.1.0.0/16", "10.0.255.3", false),
            ("10.1.0.0/16", "::ffff:10.1.0.1", true),
            ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "127.0.0.0", false),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "::ffff:127.0.0.1", false),
            ("fd00::/8", "fdff::1", true),
        ] {
            let network: IpNetwork = network.parse().unwrap();
            assert_eq!(
                network.contains(address.parse().unwrap()),
                expected,
                "{address}"
            );
        }
        for text in ["", "host", "10.0.0.0/33", "10.0.0.0/", "::/129", "10/8"] {
            assert!(text.parse::<IpNetwork>().is_err(), "{text}");
        }
    }
}
