//! Records the digests of the local scripts of jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::jobs::request::{BatchFile, BatchScript};
use corrections::plan::local_files::{LocalFiles, ScriptChange};
use model::files::lineage::Lineage;
use model::files::upload::Digest;
use model::jobs::spec::{JobSpec, Program};
use model::limits::PATH_BYTES_MAX;

use crate::service::error::Error;

/// Parses the digest of a script.
pub(crate) fn parse_digest(field: &'static str, text: &str) -> Result<Digest, Error> {
    Digest::from_hex(text).ok_or_else(|| {
        let message = format!("{text:.80} is no SHA-256 digest");
        Error::invalid(field, message, "give 64 hexadecimal digits")
    })
}

/// Parses the field `scripts` of a request for a plan.
pub(crate) fn parse_digests(
    scripts: BTreeMap<String, String>,
) -> Result<BTreeMap<String, Digest>, Error> {
    let parse = |(name, text): (String, String)| Ok((name, parse_digest("scripts", &text)?));
    scripts.into_iter().map(parse).collect()
}

/// The digest of the script of a rerun. `given` has the parameters of its submission.
pub(crate) fn digest_after(earlier: &JobSpec, new: &JobSpec, given: &Lineage) -> Option<Digest> {
    let old = earlier.attachments().lineage();
    let name = given.script.clone().or(old.script.clone());
    let local = LocalFiles {
        scripts: name.zip(given.script_digest).into_iter().collect(),
        folder: given.folder.clone(),
        ..LocalFiles::default()
    };
    let has_new_uploads = earlier.attachments().files != new.attachments().files;
    let change = ScriptChange::between(text_of(earlier), text_of(new), has_new_uploads);
    local.digest_after(old, given.script.as_deref(), change)
}

fn text_of(spec: &JobSpec) -> Option<&str> {
    match &spec.program {
        Program::Script { text, .. } => Some(text),
        Program::Exec(_) => None,
    }
}

/// Gives the jobs of a batch the names and digests of their scripts and of its file. Returns a
/// warning if the batch has no room for them.
pub(crate) fn record(
    specs: &mut Vec<JobSpec>,
    scripts: Vec<BatchScript>,
    file: Option<BatchFile>,
    has_room: impl Fn(&[JobSpec]) -> bool,
) -> Result<Option<String>, Error> {
    // Only a job with a sheet, or one that takes results, is corrected with others.
    let can_be_corrected =
        |spec: &JobSpec| spec.array.is_some() || !spec.attachments().lineage().inputs.is_empty();
    let file = file.filter(|file| file.name.len() <= PATH_BYTES_MAX);
    let file = file.filter(|_| specs.iter().any(can_be_corrected));
    if scripts.is_empty() && file.is_none() {
        return Ok(None);
    }
    let mut named = specs.clone();
    if let Some(file) = file {
        let digest = parse_digest("file", &file.sha256)?;
        for spec in &mut named {
            let attachments = Arc::make_mut(spec.attachments.get_or_insert_default());
            let lineage = attachments.lineage.get_or_insert_default();
            lineage.batch_file = Some((file.name.clone(), digest));
        }
    }
    let mut is_named = vec![false; specs.len()];
    for script in scripts {
        let digest = parse_digest("scripts", &script.sha256)?;
        let mut texts = script.folder.iter().chain([&script.name]);
        let fits = texts.all(|text| text.len() <= PATH_BYTES_MAX);
        for position in script.jobs {
            if is_named.get(position) != Some(&false) {
                let message = format!("the batch has no job {position}, or that has two scripts");
                return Err(Error::invalid("scripts", message, "count the jobs from 0"));
            }
            is_named[position] = true;
            if fits {
                let attachments =
                    Arc::make_mut(named[position].attachments.get_or_insert_default());
                let lineage = attachments.lineage.get_or_insert_default();
                lineage.script = Some(script.name.clone());
                lineage.script_digest = Some(digest);
                lineage.folder.clone_from(&script.folder);
            }
        }
    }
    if !has_room(&named) {
        let warning = "the batch is so large that corrections will not notice edits of its scripts";
        return Ok(Some(warning.into()));
    }
    *specs = named;
    Ok(None)
}
