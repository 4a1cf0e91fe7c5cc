//! Finds free ports for the nodes that a test starts itself.

use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener, UdpSocket};

use crate::cluster::eventually;

/// Returns an address that is free for TCP and UDP. Its port is below those of `goagent dev` and
/// the ephemeral ones, which other tests could take before a node binds it.
///
/// # Errors
/// If there is none.
pub fn free_address() -> anyhow::Result<SocketAddr> {
    eventually("a port is free", || {
        let offset = u16::try_from(RandomState::new().hash_one(0_u8) % 5_000)?;
        let address = SocketAddr::from(([127, 0, 0, 1], 10_000 + offset));
        TcpListener::bind(address)?;
        UdpSocket::bind(address)?;
        Ok(Some(address))
    })
}
