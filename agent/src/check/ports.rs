//! Checks of the listen addresses of heads.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use super::result::CheckResult;
use crate::config::NodeConfig;

pub(super) fn run(node: &NodeConfig) -> Vec<CheckResult> {
    let udp = UdpSocket::bind(node.peer_listen).map(drop);
    let tcp = TcpListener::bind(node.api_listen).map(drop);
    let mut results = vec![
        evaluate(
            "peer port",
            "udp",
            "node.peer_listen",
            node.peer_listen,
            udp,
        ),
        evaluate("api port", "tcp", "node.api_listen", node.api_listen, tcp),
    ];
    if let Some(addr) = node.ssh_address() {
        let bound = TcpListener::bind(addr).map(drop);
        results.push(evaluate("ssh port", "tcp", "node.ssh_listen", addr, bound));
    }
    results
}

/// An address in use is only a warning: this node may be running, and workers do not listen.
fn evaluate(
    name: &'static str,
    protocol: &str,
    key: &str,
    addr: SocketAddr,
    bound: io::Result<()>,
) -> CheckResult {
    match bound {
        Ok(()) => CheckResult::ok(name, format!("{addr}/{protocol} is free")),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            let detail = format!("{addr}/{protocol} is in use");
            let hint = format!("ignore this if goagent is running; otherwise choose another {key}");
            CheckResult::warn(name, detail, hint)
        }
        Err(error) => {
            let detail = format!("{addr}/{protocol}: {error}");
            CheckResult::fail(
                name,
                detail,
                format!("set {key} to an address of this host"),
            )
        }
    }
}
