//! The GPUs that this node offers: those in `runtime.gpus`, or those that `nvidia-smi` lists.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use agent_core::runtime_error::first_line;
use futures_util::future::join_all;
use model::Bytes;
use model::limits::GPUS_MAX;
use model::nodes::NodeInfo;
use model::nodes::gpu::{self, Gpu};

/// Interval at which a failed discovery is repeated.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);
/// Cards that are asked alone if the query of all fails.
const CARDS_MAX: u8 = 16;
/// Mebibytes by which shares may exceed a card, so that four of 6G fit on one of 24,564 MiB.
const SHARE_TOLERANCE_MIB: u64 = 32;

/// Parses `runtime.gpus`; `None` if the GPUs are discovered.
///
/// # Errors
/// Says which values are allowed.
pub(crate) fn parse(setting: &str) -> Result<Option<Vec<Gpu>>, String> {
    match setting {
        "auto" | "indices" => Ok(None),
        list if list.split(',').any(names_instance_by_index) => {
            Err("name a MIG instance by the UUID that nvidia-smi -L shows, or use `auto`".into())
        }
        "none" => Ok(Some(Vec::new())),
        list => parse_list(list.split(','), ':').map(Some).ok_or_else(|| {
            format!(
                "use `auto`, `indices`, `none`, or up to {GPUS_MAX} distinct indices or UUIDs with \
                 their models, as in `0:a100,1:a100`"
            )
        }),
    }
}

/// True for NVIDIA's `0:1:a100`, but not for `0:4090:24G`.
fn names_instance_by_index(item: &str) -> bool {
    let is_index = |text: &str| text.parse::<u8>().is_ok_and(|index| index < 8);
    matches!(Vec::from_iter(item.split(':'))[..], [_, second, _, ..] if is_index(second))
}

/// Returns the GPUs for a valid `runtime.gpus`, or why they are not known.
pub(crate) async fn offered(setting: &str) -> Result<Vec<Gpu>, String> {
    if let Ok(Some(configured)) = parse(setting) {
        return Ok(configured);
    }
    let failed =
        |error: String| format!("no GPUs, because nvidia-smi fails: {}", first_line(&error));
    discover(setting == "indices", None).await.map_err(failed)
}

/// Like [`offered`], with what is wrong. One lost card can fail the discovery of all. Then it
/// takes those that answer alone.
pub(crate) async fn offered_if_sound(setting: &str) -> (Vec<Gpu>, Option<String>) {
    match offered(setting).await {
        Ok(gpus) => (gpus, None),
        Err(error) => discover_each(setting, error).await,
    }
}

/// Like [`offered_if_sound`], but prefers the GPUs that an earlier start has left in `file`, of
/// which the watcher withholds the lost one.
pub(crate) async fn offered_despite_faults(
    setting: &str,
    file: &Path,
) -> (Vec<Gpu>, Option<String>) {
    let earlier =
        serde_json::from_slice::<(String, Vec<Gpu>)>(&std::fs::read(file).unwrap_or_default());
    let (_, earlier) = earlier
        .ok()
        .filter(|(old, _)| old == setting)
        .unwrap_or_default();
    match offered(setting).await {
        Ok(gpus) => {
            if gpus != earlier
                && let Err(error) =
                    std::fs::write(file, serde_json::json!([setting, gpus]).to_string())
            {
                tracing::warn!(%error, "cannot remember the GPUs");
            }
            let (now, before) = (gpus.len(), earlier.len());
            let loss = format!(
                "nvidia-smi lists {now} of {before} GPUs; if that is right, restart goagent"
            );
            (gpus, (now < before).then_some(loss))
        }
        Err(_) if !earlier.is_empty() => (earlier, None),
        Err(error) => discover_each(setting, error).await,
    }
}

/// Waits until a node that offers no GPUs has some, as when its driver was loaded late.
pub(crate) async fn wait_for_driver(setting: &str, offered_now: &NodeInfo) {
    if offered_now.capacity.is_some() && offered_now.gpus.is_empty() {
        let mut last_error = None;
        loop {
            tokio::time::sleep(DISCOVERY_INTERVAL).await;
            match offered(setting).await {
                Ok(gpus) if gpus.is_empty() => break,
                Ok(_) => return,
                // Asking each card takes many processes, so it is repeated only for a new error.
                Err(error) if last_error.as_ref() != Some(&error) => {
                    last_error = Some(error.clone());
                    if !discover_each(setting, error).await.0.is_empty() {
                        return;
                    }
                }
                Err(_) => {}
            }
        }
    }
    std::future::pending().await
}

/// The GPUs of the cards that answer alone, and what is wrong, after the query of all has failed.
async fn discover_each(setting: &str, error: String) -> (Vec<Gpu>, Option<String>) {
    let each = (0..CARDS_MAX).map(|index| discover(setting == "indices", Some(index)));
    let sound = Vec::from_iter(join_all(each).await.into_iter().flatten().flatten());
    if sound.is_empty() || !gpu::are_valid(&sound) {
        return (Vec::new(), Some(error));
    }
    (
        sound,
        Some("nvidia-smi fails for some GPUs: repair them, and restart goagent".into()),
    )
}

/// The GPUs of all cards, or of the one with the index `only`.
async fn discover(uses_indices: bool, only: Option<u8>) -> Result<Vec<Gpu>, String> {
    let text = runtime::usage::gpus::query("uuid,name", only).await?;
    let cards = parse_list(text.lines(), ',')
        .filter(|_| !text.contains(", ["))
        .ok_or_else(|| format!("invalid output: {}", text.trim()))?;
    // A driver rejects a whole query if it does not know one of its fields.
    let sizes = BTreeMap::from_iter(property("memory.total", only).await);
    let modes = BTreeMap::from_iter(property("mig.mode.current", only).await);
    let indices = BTreeMap::from_iter(if uses_indices {
        property("index", only).await
    } else {
        Vec::new()
    });
    let mut gpus = Vec::new();
    for mut card in cards {
        if modes.get(&card.id).is_some_and(|mode| mode == "Enabled") {
            gpus.extend(instances(
                &card,
                &runtime::usage::gpus::list_devices().await?,
            ));
            continue;
        }
        card.memory = match sizes.get(&card.id).map(String::as_str) {
            // It shares the memory of the host.
            Some("[N/A]") => Bytes(crate::machine::memory().next_multiple_of(1 << 30)),
            size => size
                .and_then(|mib| mib.parse().ok())
                .map(nominal_size)
                .unwrap_or_default(),
        };
        if let Some(mib) = sizes.get(&card.id).and_then(|mib| mib.parse::<u32>().ok()) {
            card.overhead.0 = card
                .memory
                .0
                .saturating_sub((u64::from(mib) + SHARE_TOLERANCE_MIB) << 20);
        }
        if uses_indices {
            card.id = indices.get(&card.id).ok_or("it lists no indices")?.clone();
        }
        gpus.push(card);
    }
    gpu::are_valid(&gpus)
        .then_some(gpus)
        .ok_or_else(|| "its MIG instances are too many, or have no UUIDs: set runtime.gpus".into())
}

/// The size by which users know a card. Each reports a little less, and one that keeps its error
/// correction in the same memory a sixteenth less.
fn nominal_size(reported_mib: u32) -> Bytes {
    let mib = u64::from(reported_mib);
    let with_correction = mib * 16 / 15;
    let round = with_correction.next_multiple_of(4 << 10);
    Bytes::mebi(if round - with_correction <= 32 {
        round
    } else {
        mib.next_multiple_of(1 << 10)
    })
}

/// The MIG instances that `nvidia-smi -L` lists below a card.
fn instances(card: &Gpu, list: &str) -> Vec<Gpu> {
    let heading = format!("(UUID: {})", card.id);
    let lines = list
        .lines()
        .skip_while(|line| !line.contains(&heading))
        .skip(1);
    let instance = |line: &str| {
        let ["MIG", profile, .., id] = Vec::from_iter(line.split_whitespace())[..] else {
            return None;
        };
        let number = |unit| {
            profile
                .split(['.', '+', '-'])
                .find_map(|word| word.strip_suffix(unit)?.parse::<u16>().ok().map(u64::from))
        };
        // `1c.3g.40gb` has a third of `3g.40gb`, whose memory it shares with the others.
        let (own, all) = number("c").zip(number("g")).unwrap_or((1, 1));
        let memory = Bytes((number("gb").unwrap_or(0) * own / all.max(1)) << 30);
        Some(Gpu {
            id: id.trim_end_matches(')').into(),
            model: gpu::normalize_model(&format!("{} mig {profile}", card.model)),
            memory,
            // The most that is known: `1g.18gb` has 16 GiB.
            overhead: Bytes(memory.0 / 9),
        })
    };
    lines.map_while(instance).collect()
}

/// A field of `nvidia-smi` for the index and for the UUID of each GPU. Empty if that fails.
pub(crate) async fn property(field: &str, only: Option<u8>) -> Vec<(String, String)> {
    let text = runtime::usage::gpus::query(&format!("index,uuid,{field}"), only).await;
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
        .trim_end_matches(['B', 'i'])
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
            overhead: Bytes(0),
        })
    });
    let gpus: Vec<Gpu> = gpus.collect::<Option<_>>()?;
    gpu::are_valid(&gpus).then_some(gpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cards_have_the_size_on_their_box() {
        let reported = [
            8_192, 11_264, 15_360, 16_376, 23_034, 46_068, 81_559, 95_830, 143_771,
        ];
        assert_eq!(
            reported.map(|mib| nominal_size(mib).0 >> 30),
            [8, 11, 16, 16, 24, 48, 80, 94, 141]
        );
    }

    #[test]
    fn invalid_lists_are_rejected() {
        for setting in [
            "",
            "2",
            "all:a100",
            "0:a100,0:a100",
            "0:",
            "0:a100,",
            "0:1:a100",
        ] {
            assert!(parse(setting).is_err(), "{setting}");
        }
        assert!(parse("0:4090:24G").is_ok());
        let gpus = parse("0:A100, GPU-1f:Tesla T4").unwrap().unwrap();
        assert_eq!((&*gpus[1].id, &*gpus[1].model), ("GPU-1f", "tesla-t4"));
    }
}
