//! Checks of what other nodes need to reach a head: its name, its firewall, its UDP buffers.

use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::result::CheckResult;
use crate::bootstrap;
use crate::config::NodeConfig;

/// Timeout for the resolver, and for the program of a firewall.
const TIMEOUT: Duration = Duration::from_secs(10);
/// With smaller UDP buffers, large downloads delay heartbeats.
const UDP_BUFFER_BYTES_MIN: u64 = 4 << 20;

pub(super) async fn run(node: &NodeConfig) -> Vec<CheckResult> {
    let mut results = vec![host_name(node).await];
    results.extend(firewall(node).await);
    results.extend(udp_buffers());
    results
}

async fn host_name(node: &NodeConfig) -> CheckResult {
    let name = "host name";
    let host = bootstrap::advertised_host(node);
    let found = timeout(TIMEOUT, tokio::net::lookup_host((host.clone(), 0))).await;
    if matches!(found, Ok(Ok(_))) {
        return CheckResult::ok(name, format!("others must reach this node as {host}"));
    }
    let hint = "add it to DNS or to /etc/hosts of all nodes, or set node.advertise to an address";
    CheckResult::warn(name, format!("{host} does not resolve"), hint)
}

/// Checks firewalld or ufw; `None` if neither is active.
async fn firewall(node: &NodeConfig) -> Option<CheckResult> {
    let (program, rules, command) = match output("firewall-cmd", "--list-all").await {
        Some(rules) => {
            let command = "firewall-cmd --permanent --add-service=godocker; firewall-cmd --reload";
            ("firewalld", rules, command)
        }
        None => {
            let rules = output("ufw", "status").await;
            let rules = rules.filter(|rules| rules.starts_with("Status: active"))?;
            ("ufw", rules, "ufw allow godocker")
        }
    };
    let port = node.peer_listen.port();
    Some(if has_rule(&rules, port) {
        CheckResult::ok("firewall", format!("{program} has a rule for this node"))
    } else {
        let detail = format!("{program} has no rule for {port}/udp");
        CheckResult::warn("firewall", detail, format!("on heads: {command}"))
    })
}

fn has_rule(rules: &str, port: u16) -> bool {
    let names = ["godocker".into(), port.to_string(), format!("{port}/udp")];
    (rules.split_whitespace()).any(|word| names.iter().any(|name| name == word))
}

/// The output of a program, if it exists and succeeds.
async fn output(program: &str, argument: &str) -> Option<String> {
    let mut command = Command::new(program);
    command.arg(argument).env("LC_ALL", "C").kill_on_drop(true);
    let output = timeout(TIMEOUT, command.output()).await.ok()?.ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(text)
}

/// `None` where the parameters are not visible, as in containers.
fn udp_buffers() -> Option<CheckResult> {
    let name = "udp buffers";
    let read = |key: &str| {
        let text = std::fs::read_to_string(format!("/proc/sys/net/core/{key}")).ok()?;
        text.trim().parse::<u64>().ok()
    };
    let bytes = read("rmem_max")?.min(read("wmem_max")?);
    let detail = format!("up to {} KiB", bytes >> 10);
    if bytes >= UDP_BUFFER_BYTES_MIN {
        return Some(CheckResult::ok(name, detail));
    }
    let hint = format!(
        "on heads: set net.core.rmem_max and net.core.wmem_max to {UDP_BUFFER_BYTES_MIN} in \
         /etc/sysctl.d"
    );
    Some(CheckResult::warn(name, detail, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_names_the_service_or_the_udp_port() {
        assert!(has_rule("  services: godocker ssh\n", 8443));
        assert!(has_rule("8443/udp   ALLOW   Anywhere\n", 8443));
        assert!(!has_rule("  services: ssh\n  ports: 8443/tcp\n", 8443));
    }
}
