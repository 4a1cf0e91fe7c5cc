//! Reading of `goagent.toml`, and the default values on its reference page.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::*;

fn read(text: &str, variables: &[(&str, &str)]) -> Result<Config, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let variables = variables.iter().map(|(k, v)| ((*k).into(), (*v).into()));
    Config::read(file.path(), true, variables).map_err(|e| e.to_string())
}

#[test]
fn variables_override_the_file() {
    let text = "[node]\nname = \"a\"\n[runtime]\ncpus = 4.0\n";
    let variables = [
        ("GODOCKER_NODE__NAME", "b"),
        ("GODOCKER_RUNTIME__CPUS", "2"),
        ("GODOCKER_LOG__JSON", "true"),
        ("GODOCKER_OTHER", "ignored"),
    ];
    let config = read(text, &variables).unwrap();
    assert_eq!(config.node.name, "b");
    assert!((config.runtime.cpus - 2.0).abs() < f64::EPSILON);
    assert!(config.log.json);
}

#[test]
fn errors_name_the_key() {
    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str);
    let cases: [Case<'_>; 12] = [
        ("[node]\nnmae = \"a\"\n", &[], "unknown field `nmae`"),
        ("[nodes]\n", &[], "unknown field `nodes`"),
        ("[runtime]\nkind = \"podman\"\n", &[], "podman"),
        ("[runtime]\nkind = \"exec:podman\"\n", &[], "absolute path"),
        (
            "[raft]\nelection_timeout_min_ms = 10\n",
            &[],
            "raft.election_timeout_min_ms",
        ),
        ("[node]\ndata_dir = \"x\"\n", &[], "node.data_dir"),
        (
            "[runtime]\ndefault_uid = 4294967295\n",
            &[],
            "runtime.default_uid",
        ),
        (
            "[runtime]\ndocker_port_range = \"9-1\"\n",
            &[],
            "runtime.docker_port_range",
        ),
        (
            "[storage]\nshared_dir = \"srv\"\n",
            &[],
            "storage.shared_dir",
        ),
        (
            "",
            &[("GODOCKER_STORAGE__SHARED_DIR", "/")],
            "storage.shared_dir",
        ),
        ("", &[("GODOCKER_NODE__NMAE", "x")], "GODOCKER_NODE__NMAE"),
        (
            "",
            &[("GODOCKER_RAFT__HEARTBEAT_INTERVAL_MS", "fast")],
            "GODOCKER_RAFT__HEARTBEAT_INTERVAL_MS",
        ),
    ];
    for (text, variables, expected) in cases {
        let error = read(text, variables).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn missing_file_is_an_error_only_if_required() {
    let path = Path::new("/nonexistent/goagent.toml");
    assert!(Config::read(path, false, std::iter::empty()).is_ok());
    assert!(Config::read(path, true, std::iter::empty()).is_err());
}

const PAGE: &str = include_str!("../../../docs/src/reference/goagent-toml.md");

#[test]
fn reference_page_shows_the_default_values() {
    let blocks = PAGE.split("```toml\n").skip(1);
    let file: String = blocks
        .map(|block| block.split("```").next().unwrap())
        .collect();
    let documented: Config = toml::from_str(&file).unwrap();
    assert_eq!(documented, Config::default());
    // Also in the other direction: every key is on the page.
    let defaults = toml::to_string(&Config::default()).unwrap();
    for key in defaults.lines().filter(|line| line.contains(" = ")) {
        let name = key.split(' ').next().unwrap();
        assert!(file.contains(&format!("\n{name} = ")), "{name} is missing");
    }
}
