//! `--gres` and `--tmp`: GPUs, scratch space, and what the site counts on its nodes.

use std::collections::BTreeMap;

use super::options::{Options, invalid, items, refused};
use super::values::size;
use ctl::error::CliError;

/// The names that sites have for scratch space.
const SCRATCH: [&str; 6] = [
    "localscratch",
    "localtmp",
    "lscratch",
    "scratch",
    "tmp",
    "tmpspace",
];
/// Their names for the least memory of a GPU.
const GPU_MEMORY: [&str; 5] = ["gpumem", "min-vram", "vmem", "vram", "VRAM"];

/// What a job requests of each node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Gres {
    /// Model and number.
    pub(super) gpus: Option<(Option<String>, u32)>,
    pub(super) gpu_memory_bytes: Option<u64>,
    pub(super) scratch_bytes: Option<u64>,
    pub(super) named: BTreeMap<String, u32>,
}

impl Gres {
    pub(super) fn new(options: &Options) -> Result<Gres, CliError> {
        let mut gres = Gres {
            scratch_bytes: options.parsed("tmp", size)?,
            ..Gres::default()
        };
        for item in items(options.get("gres").unwrap_or_default()) {
            let name = item.trim_start_matches("gres:").trim_start_matches("gres/");
            let (name, value) = name.split_once(':').unwrap_or((name, "1"));
            let invalid = |example| invalid("gres", item, example);
            match name {
                "none" | "NONE" => gres.gpus = Some((None, 0)),
                "gpu" if gres.gpus.as_ref().is_some_and(|(_, count)| *count > 0) => {
                    return Err(refused(
                        &format!("--gres={item}"),
                        "request GPUs of one model",
                    ));
                }
                "gpu" => gres.gpus = Some(gpus(value).map_err(invalid)?),
                _ if SCRATCH.contains(&name) => {
                    gres.scratch_bytes = gres
                        .scratch_bytes
                        .max(Some(gibibytes(value).map_err(invalid)?))
                }
                _ if GPU_MEMORY.contains(&name) => {
                    gres.gpu_memory_bytes = Some(gibibytes(value).map_err(invalid)?)
                }
                _ => {
                    gres.named.insert(
                        name.into(),
                        value.parse().map_err(|_| invalid("NAME:COUNT"))?,
                    );
                }
            }
        }
        gres.scratch_bytes.take_if(|bytes| *bytes == 0);
        gres.named.retain(|_, count| *count > 0);
        Ok(gres)
    }
}

/// Parses `2` or `a100:2`.
pub(super) fn gpus(text: &str) -> Result<(Option<String>, u32), &'static str> {
    let (model, number) = match text.rsplit_once(':') {
        Some((model, number)) => (Some(model), number),
        None if text.starts_with(|c: char| c.is_ascii_alphabetic()) => (Some(text), "1"),
        None => (None, text),
    };
    let number = number.parse().map_err(|_| "COUNT or MODEL:COUNT")?;
    Ok((model.map(|model| model.replace([' ', '_'], "-")), number))
}

/// Parses a size that is in GiB without a unit.
fn gibibytes(text: &str) -> Result<u64, &'static str> {
    size(&format!("{text}G"))
        .or_else(|_| size(text))
        .map_err(|_| "a whole number of GiB, or with M, G or T")
}
