//! The GPUs that this node offers: those in `runtime.gpus`, or those that `nvidia-smi` lists.

use model::gpu::{self, Gpu};
use model::limits::GPUS_MAX;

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

/// Returns the GPUs for a valid `runtime.gpus`. A failed discovery is logged and finds none.
pub(crate) async fn offered(setting: &str) -> Vec<Gpu> {
    if let Ok(Some(configured)) = parse(setting) {
        return configured;
    }
    discover().await.unwrap_or_else(|error| {
        tracing::warn!(error, "nvidia-smi failed, offering no GPUs");
        Vec::new()
    })
}

async fn discover() -> Result<Vec<Gpu>, String> {
    let text = runtime::usage::gpus::query("uuid,name").await?;
    parse_list(text.lines(), ',').ok_or_else(|| format!("invalid output: {}", text.trim()))
}

/// Parses items that consist of an id, the separator and a model.
fn parse_list<'a>(items: impl Iterator<Item = &'a str>, separator: char) -> Option<Vec<Gpu>> {
    let gpus = items.map(|item| {
        let (id, model) = item.split_once(separator)?;
        Some(Gpu {
            id: id.trim().into(),
            model: gpu::normalize_model(model),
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
