//! Recognizes the addresses of this node.

use std::net::{IpAddr, UdpSocket};

/// True for an address of this node. Connections to it bypass firewalls, as those to loopback do.
pub fn is_local_address(address: IpAddr) -> bool {
    let connect_to_itself = |socket: UdpSocket| socket.connect(socket.local_addr()?);
    // Binding alone succeeds for any address with `ip_nonlocal_bind`. No packet is sent.
    let bound = UdpSocket::bind((address.to_canonical(), 0));
    bound.and_then(connect_to_itself).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_local_and_a_documentation_address_is_not() {
        assert!(is_local_address([127, 0, 0, 9].into()));
        assert!(!is_local_address([203, 0, 113, 77].into()));
    }
}
