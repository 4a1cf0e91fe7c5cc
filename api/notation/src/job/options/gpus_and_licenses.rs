//! Job options for GPUs and licenses.

use api_types::jobs::request::JobRequest;
use clap::Args;

use crate::parse::update::{Update, clearable};

/// GPUs and licenses of a job. Each option has the name of its field in [`JobRequest`].
#[derive(Args, Clone, Debug, Default)]
pub struct GpusAndLicenses {
    /// Number of GPUs, and optionally their model, for example 1 or 2:a100 [default: 0]
    #[arg(long, value_name = "COUNT[:MODEL]", value_parser = gpus)]
    pub gpus: Option<(u32, Option<String>)>,
    /// Wait for licenses that the cluster counts, for example matlab or matlab:2. Repeatable
    #[arg(short = 'L', long = "license", alias = "licenses")]
    #[arg(value_name = "NAME[:COUNT]")]
    #[arg(value_delimiter = ',', value_parser = clearable(license))]
    pub licenses: Vec<Update<(String, u32)>>,
}

impl GpusAndLicenses {
    /// Applies the options to a request.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        if let Some((count, model)) = &self.gpus {
            (request.gpus, request.gpu_model) = (Some(*count), model.clone());
        }
        let licenses = &mut request.licenses;
        Update::apply_all(self.licenses.clone(), licenses, |all, one| {
            all.extend([one])
        });
        request.licenses.retain(|_, count| *count > 0);
    }
}

fn gpus(text: &str) -> Result<(u32, Option<String>), String> {
    let (count, model) = match text.split_once(':') {
        Some((count, model)) => (count, Some(model.to_owned())),
        None if text == "none" => ("0", None),
        None => (text, None),
    };
    let count = count.parse().ok().filter(|_| model.as_deref() != Some(""));
    let count = count.ok_or("use a number, or a number and a model, for example 2:a100")?;
    Ok((count, model))
}

/// Parses `matlab:2`, or `matlab` for one license.
fn license(text: &str) -> Result<(String, u32), String> {
    let (name, count) = text.split_once(':').unwrap_or((text, "1"));
    let count = count.parse().ok().filter(|_| !name.is_empty());
    let count = count.ok_or("use a name and a number, for example matlab:2")?;
    Ok((name.into(), count))
}

/// Parses `matlab:10`. The number of licenses that a cluster has must not default to one.
pub fn license_count(text: &str) -> Result<(String, u32), String> {
    match text.contains(':') {
        true => license(text),
        false => Err(format!("the number is missing: use for example {text}:10")),
    }
}
