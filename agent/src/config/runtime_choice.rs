//! The value of `runtime.kind`.

use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Value of `runtime.kind`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum RuntimeChoice {
    /// Docker, or `process` on a node that had no Docker when it was upgraded from 0.4.0.
    #[default]
    Auto,
    /// Docker engine.
    Docker,
    /// Processes in namespaces and cgroups, without images.
    Process,
    /// Containers of the plugin with this absolute path.
    Exec(PathBuf),
    /// Simulated jobs, for tests.
    Mock,
    /// The node runs no jobs.
    None,
}

impl FromStr for RuntimeChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<RuntimeChoice, String> {
        match (text, text.strip_prefix("exec:")) {
            ("auto", _) => Ok(RuntimeChoice::Auto),
            ("docker", _) => Ok(RuntimeChoice::Docker),
            ("process", _) => Ok(RuntimeChoice::Process),
            ("mock", _) => Ok(RuntimeChoice::Mock),
            ("none", _) => Ok(RuntimeChoice::None),
            (_, Some(path)) if path.starts_with('/') => Ok(RuntimeChoice::Exec(path.into())),
            (_, Some(_)) => Err(format!("`{text}`: exec: requires an absolute path")),
            (_, None) => Err(format!(
                "unknown runtime `{text}`: use auto, docker, process, exec:PATH, mock or none"
            )),
        }
    }
}

impl TryFrom<String> for RuntimeChoice {
    type Error = String;

    fn try_from(text: String) -> Result<RuntimeChoice, String> {
        text.parse()
    }
}

impl From<RuntimeChoice> for String {
    fn from(choice: RuntimeChoice) -> String {
        match choice {
            RuntimeChoice::Auto => "auto".into(),
            RuntimeChoice::Docker => "docker".into(),
            RuntimeChoice::Process => "process".into(),
            RuntimeChoice::Exec(path) => format!("exec:{}", path.display()),
            RuntimeChoice::Mock => "mock".into(),
            RuntimeChoice::None => "none".into(),
        }
    }
}
