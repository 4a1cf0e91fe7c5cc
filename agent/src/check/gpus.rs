//! Checks the GPU driver, and what Docker needs to give GPUs to containers.

use std::path::Path;

use runtime::usage::gpus::{cards, damages};

use super::result::CheckResult;
use crate::config::{Config, RuntimeChoice};
use crate::gpus;

const NAME: &str = "gpus";
/// Docker finds NVIDIA's toolkit by one of these programs.
const HOOKS: [&str; 2] = ["nvidia-container-runtime-hook", "nvidia-cdi-hook"];

/// `None` on a node without GPUs.
pub(super) async fn run(config: &Config) -> Option<CheckResult> {
    let ids = match gpus::offered(&config.runtime.gpus).await {
        Ok(gpus) if gpus.is_empty() => return None,
        Ok(gpus) => Vec::from_iter(gpus.into_iter().map(|gpu| gpu.id)),
        Err(error) => {
            let hint = "repair the driver until nvidia-smi works, or set runtime.gpus = \"none\"";
            return Some(CheckResult::warn(NAME, error, hint));
        }
    };
    let count = ids.len();
    let whole = Vec::from_iter(ids.into_iter().filter(|id| !id.starts_with("MIG-")));
    let faults = cards(&whole)
        .await
        .into_iter()
        .map(|(id, card)| (id, card.err()));
    if let Some(fault) = faults
        .chain(damages(&whole).await)
        .find_map(|(id, fault)| Some(format!("{id}: {}", fault?)))
    {
        return Some(CheckResult::warn(
            NAME,
            fault,
            "see dmesg; reset the card, or reboot",
        ));
    }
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
    let is_missing = |path| Path::new("/dev/nvidiactl").exists() && !Path::new(path).exists();
    // CUDA would create it with a setuid program, which jobs cannot run.
    if is_missing("/dev/nvidia-uvm") {
        let detail = format!("{count} found, but CUDA lacks /dev/nvidia-uvm");
        return Some(CheckResult::warn(
            NAME,
            detail,
            "run nvidia-modprobe -u -c 0 at each boot",
        ));
    }
    // Some versions of runc name the devices of a container to systemd only by these links.
    if uses_docker && Path::new("/run/systemd/system").exists() && is_missing("/dev/char/195:255") {
        let detail = format!("{count} found, but a reload of systemd can take them from jobs");
        let hint = "run nvidia-ctk system create-dev-char-symlinks --create-all at each boot";
        return Some(CheckResult::warn(NAME, detail, hint));
    }
    Some(CheckResult::ok(NAME, format!("{count} found")))
}
