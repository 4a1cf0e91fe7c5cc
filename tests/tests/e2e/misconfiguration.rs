//! Misconfigured nodes report what is wrong and how to fix it.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, Layout};

use crate::local_node::LocalNode;

/// An error in the configuration or on the command line, and words that the error must contain.
struct Case {
    args: &'static [&'static str],
    config: &'static str,
    env: &'static [(&'static str, &'static str)],
    words: &'static [&'static str],
}

const fn run(config: &'static str, words: &'static [&'static str]) -> Case {
    Case {
        args: &["run"],
        config,
        env: &[],
        words,
    }
}

const CASES: [Case; 17] = [
    run(
        "",
        &["data", "contains no node", "goagent init", "goagent join"],
    ),
    run("nmae = \"x\"\n", &["nmae", "unknown field", "data_dir"]),
    run(
        "[runtime]\nkind = \"podman\"\n",
        &["podman", "docker", "process"],
    ),
    run("[runtime]\ncpus = -1.0\n", &["runtime.cpus"]),
    run(
        "[runtime]\nmemory_mib = \"much\"\n",
        &["memory_mib", "much"],
    ),
    run(
        "[raft]\nelection_timeout_min_ms = 60\n",
        &["raft.election_timeout_min_ms", "twice"],
    ),
    run(
        "[raft]\nelection_timeout_max_ms = 100\n",
        &["raft.election_timeout_max_ms"],
    ),
    run("[runtim]\n", &["runtim", "unknown field"]),
    run("[runtime\n", &["goagent.toml"]),
    Case {
        env: &[("GODOCKER_NODE__NMAE", "x")],
        ..run("", &["GODOCKER_NODE__NMAE", "nmae"])
    },
    Case {
        env: &[("GODOCKER_RUNTIME__CPUS", "x")],
        ..run("", &["GODOCKER_RUNTIME__CPUS"])
    },
    Case {
        args: &["join", "hello"],
        ..run("", &["join token", "GOJ1-"])
    },
    Case {
        args: &["join", "GOJ1-AAAA"],
        ..run("", &["join token", "truncated or mistyped"])
    },
    Case {
        args: &["join"],
        ..run("", &["TOKEN"])
    },
    Case {
        args: &["serve"],
        ..run("", &["serve", "--help"])
    },
    Case {
        args: &["dev", "--heads", "0"],
        ..run("", &["--heads", "1"])
    },
    Case {
        args: &["dev", "--runtime", "x"],
        ..run("", &["--runtime", "process"])
    },
];

#[test]
fn configuration_errors_name_the_field_and_a_hint() -> anyhow::Result<()> {
    for case in &CASES {
        let node = LocalNode::new()?;
        node.configure(case.config)?;
        let result = node.goagent(case.args, case.env)?;
        ensure!(
            !result.success,
            "{:?} {:?} succeeded",
            case.args,
            case.config
        );
        for word in case.words {
            ensure!(
                result.stderr.contains(word),
                "no `{word}` in: {}",
                result.stderr
            );
        }
        ensure!(!result.stderr.contains("panicked"), "{}", result.stderr);
        ensure!(
            !node.data().join("node.json").exists(),
            "{:?} created a node",
            case.args
        );
    }
    Ok(())
}

#[test]
fn missing_configuration_file_is_an_error() -> anyhow::Result<()> {
    let node = LocalNode::new()?;
    fs::remove_file(node.config())?;
    let result = node.goagent(&["run"], &[])?;
    ensure!(
        !result.success && result.stderr.contains("goagent.toml"),
        "{result:?}"
    );
    Ok(())
}

#[test]
fn existing_node_is_not_overwritten() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    let before = fs::read(node.data().join("node.json"))?;
    for args in [&["init"] as &[&str], &["join", &some_token()]] {
        let result = node.goagent(args, &[])?;
        ensure!(
            !result.success && result.stderr.contains("already contains a node"),
            "{result:?}"
        );
    }
    ensure!(fs::read(node.data().join("node.json"))? == before);
    Ok(())
}

#[test]
fn join_without_a_head_names_the_remedy() -> anyhow::Result<()> {
    let result = LocalNode::new()?.goagent(&["join", &some_token()], &[])?;
    let parts = ["no response from 127.0.0.1:1", "with the same token"];
    ensure!(
        !result.success && parts.iter().all(|part| result.stderr.contains(part)),
        "{result:?}"
    );
    Ok(())
}

/// Returns a well-formed join token of a cluster that does not exist.
fn some_token() -> String {
    agent_core::join_token::JoinToken {
        role: model::nodes::NodeRole::Worker,
        ca: [7; 32],
        id: "abc".into(),
        secret: "secret".into(),
        heads: vec!["127.0.0.1:1".into()],
    }
    .encode()
}

/// Damages a data directory. The error must contain these words.
type Damage = (fn(&Path) -> std::io::Result<()>, &'static [&'static str]);

const DAMAGES: [Damage; 6] = [
    (
        |data| fs::write(data.join("node.json"), "{"),
        &["node.json"],
    ),
    (
        |data| fs::write(data.join("tls/node.key"), ""),
        &["certificate"],
    ),
    (
        |data| fs::remove_file(data.join("tls/node.crt")),
        &["node.crt"],
    ),
    (
        |data| fs::write(data.join("tls/ca.crt"), "x"),
        &["certificate"],
    ),
    (|data| fs::remove_file(data.join("tls/ca.key")), &["ca.key"]),
    (
        |data| fs::write(data.join("state.redb"), "not a database"),
        &["state.redb"],
    ),
];

#[test]
fn damaged_data_directory_is_an_error_that_names_the_file() -> anyhow::Result<()> {
    for (at, (damage, words)) in DAMAGES.iter().enumerate() {
        let node = LocalNode::initialised()?;
        damage(&node.data())?;
        let result = node.goagent(&["run"], &[])?;
        ensure!(!result.success, "damage {at} was not noticed");
        for word in *words {
            ensure!(
                result.stderr.contains(word),
                "damage {at}: no `{word}` in: {}",
                result.stderr
            );
        }
        ensure!(
            !result.stderr.contains("panicked"),
            "damage {at}: {}",
            result.stderr
        );
    }
    Ok(())
}

#[test]
fn port_or_directory_in_use_is_an_error() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    let serving = node.serve()?;
    let result = node.goagent(&["run"], &[])?;
    ensure!(
        !result.success && result.stderr.contains("in use"),
        "{result:?}"
    );

    // With other ports, the lock of the data directory still rejects a second node.
    let other = node.dir.path().join("other.toml");
    fs::copy(node.config(), &other)?;
    node.configure("")?;
    let result = node.goagent(&["run"], &[])?;
    ensure!(!result.success, "two nodes in one directory: {result:?}");
    ensure!(!result.stderr.contains("panicked"), "{result:?}");
    ensure!(
        !serving.log().contains("shutting down"),
        "{}",
        serving.log()
    );
    Ok(())
}

#[test]
fn unreachable_engine_is_an_error_that_names_the_socket() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    node.configure("[runtime]\nkind = \"docker\"\ndocker_socket = \"unix:///nonexistent/sock\"\n")?;
    let result = node.goagent(&["check"], &[])?;
    ensure!(!result.success, "{result:?}");
    for word in [
        "× docker",
        "/nonexistent/sock",
        "runtime.docker_socket",
        "host is not ready",
    ] {
        ensure!(
            result.stdout.contains(word),
            "no `{word}`: {}",
            result.stdout
        );
    }
    Ok(())
}

#[test]
fn join_token_admits_one_node_to_its_cluster() -> anyhow::Result<()> {
    let layout = Layout {
        heads: 1,
        workers: 1,
        runtime: "mock",
        extra_args: Vec::new(),
    };
    let cluster = Cluster::start(&layout)?;
    let token = cluster.goctl(&["admin", "join-token", "create", "--role", "worker", "-q"])?;
    let token = token.trim();

    // With another CA, the node must not send the secret.
    let mut forged = agent_core::join_token::JoinToken::decode(token)?;
    forged.ca = [9; 32];
    let node = LocalNode::new()?;
    let result = node.goagent(&["join", &forged.encode()], &[])?;
    ensure!(
        !result.success && result.stderr.contains("network"),
        "{result:?}"
    );
    ensure!(
        !node.data().join("node.json").exists(),
        "the node joined another cluster"
    );

    // The right CA, but a wrong secret.
    let mut forged = agent_core::join_token::JoinToken::decode(token)?;
    forged.secret = "guessed".into();
    let result = node.goagent(&["join", &forged.encode()], &[])?;
    ensure!(
        !result.success && result.stderr.contains("invalid, expired, already used"),
        "{result:?}"
    );

    let result = node.goagent(&["join", token], &[])?;
    ensure!(result.success, "{result:?}");
    let second = LocalNode::new()?;
    let result = second.goagent(&["join", token], &[])?;
    ensure!(
        !result.success && result.stderr.contains("invalid, expired, already used"),
        "{result:?}"
    );
    ensure!(
        !second.data().join("node.json").exists(),
        "a second node joined with the token"
    );

    let nodes = cluster.goctl_json(&["nodes"])?;
    let count = nodes
        .as_array()
        .or_else(|| nodes["items"].as_array())
        .context("not a list of nodes")?
        .len();
    ensure!(count == 3, "{count} nodes: {nodes}");
    Ok(())
}
