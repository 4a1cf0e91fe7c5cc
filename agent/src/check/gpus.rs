//! Checks the GPU driver, and what Docker needs to give GPUs to containers.

use super::result::CheckResult;
use crate::config::{Config, RuntimeChoice};
use crate::gpus;

const NAME: &str = "gpus";
/// Docker finds NVIDIA's toolkit by one of these programs.
const HOOKS: [&str; 2] = ["nvidia-container-runtime-hook", "nvidia-cdi-hook"];

/// `None` on a node without GPUs.
pub(super) async fn run(config: &Config) -> Option<CheckResult> {
    let count = match gpus::offered(&config.runtime.gpus).await {
        Ok(gpus) if gpus.is_empty() => return None,
        Ok(gpus) => gpus.len(),
        Err(error) => {
            let hint = "repair the driver until nvidia-smi works, or set runtime.gpus = \"none\"";
            return Some(CheckResult::warn(NAME, error, hint));
        }
    };
    let uses_docker = matches!(
        config.runtime.kind,
        RuntimeChoice::Auto | RuntimeChoice::Docker
    );
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has_hook =
        std::env::split_paths(&path).any(|dir| HOOKS.iter().any(|hook| dir.join(hook).exists()));
    if uses_docker && !has_hook && config.runtime.gpu_cdi_kind.is_empty() {
        let detail = format!("{count} found, but Docker cannot give them to containers");
        let hint = "install nvidia-container-toolkit, then systemctl restart docker";
        return Some(CheckResult::warn(NAME, detail, hint));
    }
    Some(CheckResult::ok(NAME, format!("{count} found")))
}
