//! The GPUs that this node offers: those in `runtime.gpus`, or those that `nvidia-smi` lists.

use std::time::Duration;

use agent_core::runtime_error::first_line;
use model::Bytes;
use model::limits::GPUS_MAX;
use model::nodes::NodeInfo;
use model::nodes::gpu::{self, Gpu};

/// Interval at which a failed discovery is repeated.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// Parses `runtime.gpus`; `None` for `auto`.
///
/// # Errors
/// Says which values are allowed.
pub(crate) fn parse(setting: &str) -> Result<Option<Vec<Gpu>>, String> {
    match setting {
        "auto" => Ok(None),
        "none" => Ok(Some(Vec::new())),
        list => parse_list(list.split(','), ':').map(Some).ok_or_else(|| {
            format!(
                "use `auto`, `none`, or up to {GPUS_MAX} distinct indices or UUIDs with their \
                 models, as in `0:a100,1:a100`"
            )
        }),
    }
}

/// Returns the GPUs for a valid `runtime.gpus`, or why they are not known.
pub(crate) async fn offered(setting: &str) -> Result<Vec<Gpu>, String> {
    if let Ok(Some(configured)) = parse(setting) {
        return Ok(configured);
    }
    let failed =
        |error: String| format!("no GPUs, because nvidia-smi fails: {}", first_line(&error));
    discover().await.map_err(failed)
}

/// Waits until a node that offers no GPUs has some, as when its driver was loaded late.
pub(crate) async fn wait_for_driver(setting: &str, offered_now: &NodeInfo) {
    if offered_now.capacity.is_some() && offered_now.gpus.is_empty() {
        loop {
            tokio::time::sleep(DISCOVERY_INTERVAL).await;
            match offered(setting).await {
                Ok(gpus) if gpus.is_empty() => break,
                Ok(_) => return,
                Err(_) => {}
            }
        }
    }
    std::future::pending().await
}

async fn discover() -> Result<Vec<Gpu>, String> {
    let text = runtime::usage::gpus::query("uuid,name").await?;
    let mut gpus =
        parse_list(text.lines(), ',').ok_or_else(|| format!("invalid output: {}", text.trim()))?;
    for (id, mib) in property("memory.total").await {
        if let Some((gpu, mib)) = gpus
            .iter_mut()
            .find(|gpu| gpu.id == id)
            .zip(mib.parse::<u32>().ok())
        {
            // Cards report a little less than the size by which users know them.
            gpu.memory = Bytes(u64::from(mib.div_ceil(1 << 10)) << 30);
        }
    }
    Ok(gpus)
}

/// A field of `nvidia-smi` for the index and for the UUID of each GPU. Empty if that fails.
pub(crate) async fn property(field: &str) -> Vec<(String, String)> {
    let text = runtime::usage::gpus::query(&format!("index,uuid,{field}")).await;
    let mut found = Vec::new();
    for line in text.unwrap_or_default().lines() {
        if let [index, uuid, value] = Vec::from_iter(line.split(',').map(str::trim))[..] {
            found.extend([index, uuid].map(|id| (id.into(), value.into())));
        }
    }
    found
}

/// The memory at the end of `a100:40G`.
fn configured_memory(model: &str) -> Option<Bytes> {
    let gib: u32 = model
        .trim()
        .rsplit_once(':')?
        .1
        .strip_suffix('G')?
        .parse()
        .ok()?;
    Some(Bytes(u64::from(gib) << 30))
}

/// Parses items that consist of an id, the separator and a model.
fn parse_list<'a>(items: impl Iterator<Item = &'a str>, separator: char) -> Option<Vec<Gpu>> {
    let gpus = items.map(|item| {
        let (id, model) = item.split_once(separator)?;
        Some(Gpu {
            id: id.trim().into(),
            model: gpu::normalize_model(model),
            memory: configured_memory(model).unwrap_or_default(),
        })
    });
    let gpus: Vec<Gpu> = gpus.collect::<Option<_>>()?;
    gpu::are_valid(&gpus).then_some(gpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lists_are_rejected() {
        for setting in ["", "2", "all:a100", "0:a100,0:a100", "0:", "0:a100,"] {
            assert!(parse(setting).is_err(), "{setting}");
        }
        let gpus = parse("0:A100, GPU-1f:Tesla T4").unwrap().unwrap();
        assert_eq!((&*gpus[1].id, &*gpus[1].model), ("GPU-1f", "tesla-t4"));
    }
}
