//! GPUs of nodes, and which of them a job accepts.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::Bytes;
use crate::limits::GPUS_MAX;
use crate::name::is_valid_name;
use crate::resource::GPU_PARTS;

/// A GPU of a node. One attempt has it, or several that each have a share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Gpu {
    /// How the driver names it: see [`is_valid_id`].
    pub id: String,
    /// Words in lower case, joined by `-`: `nvidia-a100-sxm4-40gb`.
    pub model: String,
    /// Its memory; 0 if that is not known.
    #[serde(default, with = "versioned::OptionalSince::<2>")]
    pub memory: Bytes,
    /// The part of that which programs cannot get, so that shares do not either.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub overhead: Bytes,
}

impl Gpu {
    /// A share of its memory as [`crate::Resources::gpu_parts`].
    pub fn parts_of(&self, share: Bytes) -> u32 {
        let parts = share.0.saturating_mul(GPU_PARTS.into()) / self.memory.0.max(1);
        u32::try_from(parts)
            .unwrap_or(GPU_PARTS)
            .clamp(1, GPU_PARTS)
    }
}

/// Which GPUs a job accepts. The default accepts all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GpuFilter<'a> {
    /// See [`is_model`].
    pub model: &'a str,
    /// The least memory.
    pub memory: Bytes,
}

impl GpuFilter<'_> {
    /// True if the job can use this GPU.
    pub fn accepts(self, gpu: &Gpu) -> bool {
        gpu.memory >= self.memory && is_model(&gpu.model, self.model)
    }

    /// True if the job can use any GPU.
    pub fn accepts_all(self) -> bool {
        self == GpuFilter::default()
    }
}

/// True for an index or a UUID. Words such as `all` have a meaning for the driver.
pub fn is_valid_id(id: &str) -> bool {
    let is_uuid = id.starts_with("GPU-") || id.starts_with("MIG-");
    is_valid_name(id) && (is_uuid || id.bytes().all(|byte| byte.is_ascii_digit()))
}

/// True if a node may offer these GPUs: at most [`GPUS_MAX`], with valid models and distinct ids.
pub fn are_valid(gpus: &[Gpu]) -> bool {
    let is_valid = |(index, gpu): (usize, &Gpu)| {
        let is_distinct = gpus[..index].iter().all(|other| other.id != gpu.id);
        is_distinct && is_valid_id(&gpu.id) && is_valid_name(&gpu.model)
    };
    gpus.len() <= GPUS_MAX as usize && gpus.iter().enumerate().all(is_valid)
}

/// Converts a product name such as `NVIDIA A100 80GB` to the form of [`Gpu::model`].
pub fn normalize_model(name: &str) -> String {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}

/// True if `wanted` is empty, or consists of whole consecutive words of `model`.
pub fn is_model(model: &str, wanted: &str) -> bool {
    let mut starts = model.match_indices('-').map(|(at, _)| at + 1).chain([0]);
    wanted.is_empty()
        || starts.any(|start| {
            let rest = model[start..].strip_prefix(wanted);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        })
}
