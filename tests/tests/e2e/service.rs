//! What `goagent` reports to systemd and to the scripts of the packages, in a cluster that is
//! created with the commands that `goagent init` prints.

use std::os::unix::net::UnixDatagram;
use std::sync::mpsc::{Receiver, channel};

use anyhow::{Context, ensure};
use tests::cluster::eventually;

use crate::local_node::{CommandResult, LocalNode, RunningNode};

const CONFIG: &str = "[runtime]\nkind = \"none\"\n[raft]\nelection_timeout_min_ms = 1000\n\
    election_timeout_max_ms = 2000\n";

/// A node with a notification socket, as systemd provides it.
struct Service {
    process: RunningNode,
    node: LocalNode,
    messages: Receiver<String>,
}

impl Service {
    /// Creates a node with `args` and starts it. Also returns the output of that command.
    fn create(name: &str, args: &[&str]) -> anyhow::Result<(Service, String)> {
        let node = LocalNode::new()?;
        node.configure(CONFIG)?;
        let created = node.goagent(args, &[("GODOCKER_NODE__NAME", name)])?;
        ensure!(created.success, "{created:?}");
        let path = format!("{}/notify", node.dir.path().display());
        let socket = UnixDatagram::bind(&path)?;
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 1024];
            while let Ok(length) = socket.recv(&mut buffer) {
                let _ = sender.send(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
        });
        let process = node.serve_with(&[("NOTIFY_SOCKET", &path), ("WATCHDOG_USEC", "1000000")])?;
        let service = Service {
            process,
            node,
            messages,
        };
        Ok((service, created.stdout))
    }

    /// Discards messages up to the next one that contains `text`.
    fn expect(&self, text: &str) -> anyhow::Result<()> {
        eventually(text, || {
            Ok(self.messages.try_iter().find(|it| it.contains(text)))
        })
        .map(drop)
    }

    /// Waits until `goagent package ARGS` refuses with this reason, or succeeds for `None`.
    fn expect_check(&self, args: &str, refusal: Option<&str>) -> anyhow::Result<()> {
        let words: Vec<&str> = ["package"].into_iter().chain(args.split(' ')).collect();
        eventually(args, || {
            let result = self.node.goagent(&words, &[])?;
            let CommandResult {
                success, stdout, ..
            } = &result;
            let is_expected = refusal.map_or(*success, |it| !success && stdout.contains(it));
            ensure!(is_expected, "{result:?}");
            Ok(Some(()))
        })
    }
}

#[test]
fn heads_report_their_state_and_guard_upgrades() -> anyhow::Result<()> {
    const RESTART: &str = "check-restart --wait 0";
    let init = ["init", "--name", "lab", "--join-heads", "2"];
    let (first, output) = Service::create("head1", &init)?;
    first.expect("READY=1")?;
    let mut tokens = output
        .split_whitespace()
        .filter(|it| it.starts_with("GOJ1-"));
    let mut join = |name| Service::create(name, &["join", tokens.next().context("no token")?]);
    let (second, _) = join("head2")?;
    let (third, _) = join("head3")?;
    first.expect("STATUS=leader of lab, 3 nodes")?;
    second.expect("STATUS=follower of lab, 3 nodes")?;

    first.expect_check("check-release 200 201", Some("a release was skipped"))?;
    first.expect_check("check-release 0 0", Some("supports up to 0"))?;
    let own = first.node.goagent(&["package", "cluster-versions"], &[])?;
    first.expect_check(&format!("check-release {}", own.stdout.trim()), None)?;

    third.expect("STATUS=follower of lab, 3 nodes")?;
    second.expect_check(RESTART, None)?;
    third.process.terminate()?;
    third.expect("STOPPING=1")?;
    first.expect_check(RESTART, Some("wait for head3"))?;
    second.expect_check(RESTART, Some("wait for head3"))?;

    drop(second);
    first.expect("STATUS=head of lab without a quorum")?;
    first.expect("WATCHDOG=1")?;
    first.expect("WATCHDOG=1")?;
    first.expect_check(RESTART, None)
}
