//! Checks of what other nodes need to reach this one: its name, its firewall, its UDP buffers.

use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::result::CheckResult;
use crate::bootstrap;
use crate::config::{Config, NodeConfig, RuntimeChoice};

/// Timeout for the resolver, and for the program of a firewall.
const TIMEOUT: Duration = Duration::from_secs(10);
/// With smaller UDP buffers, large downloads delay heartbeats.
const UDP_BUFFER_BYTES_MIN: u64 = 4 << 20;

/// An active firewall of this host.
struct Firewall {
    program: &'static str,
    rules: String,
    /// The command that opens the ports of a head.
    open_head: &'static str,
    /// How it writes the ports that jobs choose from.
    job_ports: &'static str,
    /// The command that opens them to the node at ADDRESS.
    open_job_ports: &'static str,
}

pub(super) async fn run(config: &Config) -> Vec<CheckResult> {
    let mut results = vec![host_name(&config.node).await];
    if let Some(firewall) = Firewall::active().await {
        results.push(firewall.check_head(config.node.peer_listen.port()));
        if config.runtime.kind != RuntimeChoice::None {
            results.push(firewall.check_job_ports());
        }
    }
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

impl Firewall {
    /// Asks firewalld and ufw.
    async fn active() -> Option<Firewall> {
        if let Some(rules) = output("firewall-cmd", "--list-all").await {
            return Some(Firewall {
                program: "firewalld",
                rules,
                open_head: "firewall-cmd --permanent --add-service=godocker; firewall-cmd --reload",
                job_ports: "1024-65535",
                open_job_ports: "firewall-cmd --permanent --add-rich-rule='rule family=ipv4 \
                    source address=ADDRESS port port=1024-65535 protocol=tcp accept'; \
                    firewall-cmd --reload",
            });
        }
        let rules = output("ufw", "status").await?;
        rules.starts_with("Status: active").then_some(Firewall {
            program: "ufw",
            rules,
            open_head: "ufw allow godocker",
            job_ports: "1024:65535",
            open_job_ports: "ufw allow proto tcp from ADDRESS to any port 1024:65535",
        })
    }

    fn check_head(&self, port: u16) -> CheckResult {
        let program = self.program;
        if has_rule(&self.rules, port) {
            return CheckResult::ok("firewall", format!("{program} has a rule for this node"));
        }
        let detail = format!("{program} has no rule for {port}/udp");
        CheckResult::warn("firewall", detail, format!("on heads: {}", self.open_head))
    }

    fn check_job_ports(&self) -> CheckResult {
        let name = "job ports";
        let program = self.program;
        if self.rules.contains(self.job_ports) {
            return CheckResult::ok(name, format!("{program} has a rule for TCP between nodes"));
        }
        let detail =
            format!("{program} has no rule for TCP between nodes, which MPI and torchrun need");
        let hint = format!("for each other node: {}", self.open_job_ports);
        CheckResult::warn(name, detail, hint)
    }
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
