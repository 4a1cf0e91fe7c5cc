//! Copies the outputs of an attempt to volumes and servers, and lists the files that were copied.
//!
//! Links follow the rule of [`links`](super::links), and pipes are left out.

mod destination;

use std::ops::ControlFlow;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::files::staging::{COPIED_FILES_NAME, CopiedFile, CopiedFiles, Output};
use model::jobs::attempt::{ExitStatus, Outcome};
use model::limits::COPIED_FILES_BYTES_MAX;
use safepath::limits::SCAN_MAX;
use safepath::{BATCH_FILES_MAX, Entry, Kind, PathError, Root, escape};
use transport::message::SecretFile;

use self::destination::{Delivery, Destination};
use super::http::Http;
use super::links::{Links, Treatment, check_kept};
use super::matches::{Search, join, parse_pattern};
use super::{Transfer, TransferError, describe, without_query};
use crate::files::replace_json;
use crate::uploads::UploadCache;

/// Bytes of the list of copied files besides its entries.
const LIST_OVERHEAD_BYTES: usize = 64;
/// Files are copied at the same time until they have this size.
const BATCH_BYTES_MAX: u64 = 16 << 20;
/// The files that the log names.
const NOTES_MAX: usize = 1_000;
const WITHHELD_FOR_RETRY: &str = "with --retry, the outputs of a failed attempt stay on its node \
                                  (--output-on-failure)";

/// What has become of the outputs of an attempt.
pub(crate) struct CopiedOutputs {
    /// For the log: what has not arrived, or may not work at its destination.
    pub(crate) notes: Vec<String>,
    /// The first error.
    pub(crate) result: Result<(), TransferError>,
}

/// The outputs of an attempt, and the job directory in which they are searched.
struct OwnOutputs<'a> {
    job: &'a Root,
    names_of_work: &'a [PathBuf],
    search: &'a Search<'a>,
    outputs: Vec<Output>,
}

/// What all outputs have copied and left out so far.
#[derive(Default)]
struct Report {
    list: CopiedFiles,
    /// Bytes of the entries of the list as JSON.
    list_bytes: usize,
    notes: Vec<String>,
    /// The notes beyond [`NOTES_MAX`].
    more_notes: usize,
    /// The files that could have replaced others.
    withheld: usize,
    /// The error about the first link whose target has not arrived.
    lost_target: Option<String>,
}

/// The state of copying one output.
struct Copier<'a, 'h> {
    /// The position of the output in the job.
    index: usize,
    output: &'a Output,
    job: &'a Root,
    links: Links<'a>,
    destination: Destination<'a>,
    http: &'a mut Http<'h>,
    report: &'a mut Report,
    /// The file or folder that is being copied as a whole.
    top: PathBuf,
    batch: Vec<Found>,
}

/// Something in the job directory.
struct Found {
    from: PathBuf,
    /// The path by which it was found. It may lead through links.
    named: PathBuf,
    entry: Entry,
}

impl Transfer {
    /// Copies all outputs, even if one fails. Blocks.
    pub(crate) fn copy_outputs(
        &self,
        outcome: Outcome,
        exit: &ExitStatus,
        secrets: &[SecretFile],
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<CopiedOutputs, TransferError> {
        if self.assignment.spec.withholds_outputs_after(outcome, exit) {
            return Ok(CopiedOutputs {
                notes: vec![WITHHELD_FOR_RETRY.into()],
                result: Err(WITHHELD_FOR_RETRY.into()),
            });
        }
        self.with_outputs(cache, |found| self.copy_found(outcome, secrets, found))
    }

    /// True if the working directory has all that the outputs require. Blocks.
    pub(crate) fn has_all_outputs(
        &self,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<bool, TransferError> {
        self.with_outputs(cache, |found| Ok(found.are_complete()))
    }

    fn with_outputs<T>(
        &self,
        cache: Option<&Arc<UploadCache>>,
        work: impl FnOnce(&OwnOutputs<'_>) -> Result<T, TransferError>,
    ) -> Result<T, TransferError> {
        let job = Root::open(&self.attempt_dir.dir, self.ids.clone())
            .map(Root::across_mounts)
            .map_err(describe)?;
        let names_of_work = runtime::names_of_work_dir(&self.attempt_dir.work());
        let links = Links::new(&job, &names_of_work);
        let search = &Search {
            work: &self.work()?,
            resolve: &|path| links.resolve_in_work(path),
            check: &|| self.check_abort(),
        };
        work(&OwnOutputs {
            job: &job,
            names_of_work: &names_of_work,
            search,
            outputs: self.own_outputs(search, cache)?,
        })
    }

    fn copy_found(
        &self,
        outcome: Outcome,
        secrets: &[SecretFile],
        found: &OwnOutputs<'_>,
    ) -> Result<CopiedOutputs, TransferError> {
        let succeeds = outcome == Outcome::Succeeded && found.are_complete();
        let replaces = succeeds || !self.assignment.spec.protects_outputs();
        let mut http = self.http()?;
        let total = Default::default();
        let mut report = Report::default();
        let mut result = Ok(());
        for (index, output) in found.outputs.iter().enumerate() {
            let mut copier = Copier {
                index,
                output,
                job: found.job,
                links: Links::new(found.job, found.names_of_work),
                destination: Destination {
                    transfer: self,
                    secrets,
                    output,
                    replaces,
                    total: &total,
                },
                http: &mut http,
                report: &mut report,
                top: PathBuf::new(),
                batch: Vec::new(),
            };
            let copied = copier.copy_output(found.search);
            result = result.and(copied.and(copier.flush()).map_err(|cause| {
                let (path, destination) = (&output.path, without_query(&output.destination));
                format!("output {path}:{destination}: {}", cause.message).into()
            }));
        }
        let path = self.attempt_dir.dir.join(COPIED_FILES_NAME);
        if let Err(error) = replace_json(&path, &report.list) {
            let attempt = self.attempt_dir.attempt;
            tracing::warn!(%attempt, %error, "cannot write the list of outputs");
        }
        Ok(report.finish(result))
    }

    /// The outputs without placeholders, and with wildcards only in their patterns.
    fn own_outputs(
        &self,
        search: &Search<'_>,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<Vec<Output>, TransferError> {
        let entry = self.entry(cache)?;
        let staging = self.assignment.spec.staging.iter();
        let mut outputs = Vec::new();
        for output in staging.flat_map(|staging| &staging.outputs) {
            let output = self.row(&entry).output(output)?;
            outputs.push(search.split_wildcards(&output).unwrap_or(output));
        }
        Ok(outputs)
    }
}

impl OwnOutputs<'_> {
    fn are_complete(&self) -> bool {
        let mut outputs = self.outputs.iter();
        outputs.all(|output| can_be_copied(self.search, output))
    }
}

impl Copier<'_, '_> {
    fn copy_output(&mut self, search: &Search<'_>) -> Result<(), TransferError> {
        let output = self.output;
        let top = Path::new(&output.path);
        if output.optional && !search.exists(top) {
            return Ok(());
        }
        if output.pattern.is_empty() {
            return self.copy_top(top);
        }
        let (patterns, mut has_matched) = (parse_pattern(&output.pattern), false);
        let _ = search.matches(top, &patterns, &mut |path, _| {
            has_matched = true;
            self.copy_top(path).map(ControlFlow::Continue)
        })?;
        if has_matched || output.optional {
            return Ok(());
        }
        Err(format!("nothing matches {}", output.pattern).into())
    }

    /// Copies what is at a path of the working directory, which is that of the output or below it.
    fn copy_top(&mut self, path: &Path) -> Result<(), TransferError> {
        let from = self.links.resolve_folders(&join("work".as_ref(), path));
        let entry = self.job.metadata(&from).map_err(|error| match error {
            PathError::Missing(_) => describe(PathError::Missing(name_of(path))),
            error => describe(error),
        })?;
        if entry.kind == Kind::Other && self.output.pattern.is_empty() {
            let path = name_of(path);
            let kind = entry.kind;
            return Err(describe(PathError::NotFile { path, kind }));
        }
        self.top.clone_from(&from);
        let named = path.into();
        self.copy(Found { from, named, entry })
    }

    /// The depth is limited, because a root rejects paths with too many components.
    fn copy(&mut self, found: Found) -> Result<(), TransferError> {
        match (found.entry.kind, found.entry.target.clone()) {
            (Kind::Directory, _) => self.copy_folder(&found),
            (_, Some(text)) => self.copy_link(found, text.as_ref()),
            (Kind::File, _) => self.add_to_batch(found),
            (Kind::Link | Kind::Other, _) => {
                let kind = found.entry.kind;
                self.report
                    .note(&found, &format!("is {kind}, and was left out"));
                Ok(())
            }
        }
    }

    fn copy_folder(&mut self, folder: &Found) -> Result<(), TransferError> {
        let target = self.target(folder);
        let is_new = self.destination.create_folder(&target, folder.entry.mode)?;
        let page = self.job.list_many(&folder.from, None, SCAN_MAX);
        for entry in page.map_err(describe)?.entries {
            self.copy(Found {
                from: folder.from.join(&entry.name),
                named: folder.named.join(&entry.name),
                entry,
            })?;
        }
        if is_new {
            self.flush()?;
            self.destination
                .set_folder_time(&target, folder.entry.modified)?;
        }
        Ok(())
    }

    fn copy_link(&mut self, link: Found, text: &Path) -> Result<(), TransferError> {
        let is_copied = |folder: &Path| folder.starts_with(&self.top);
        let treatment = self.links.treatment(&link.from, text, is_copied);
        match treatment.map_err(describe)? {
            Treatment::Keep { is_loose } => {
                let is_moved = self.links.is_following();
                let is_in_folder = link.from != self.top;
                check_kept(&link.from, text, is_moved, is_in_folder).map_err(describe)?;
                if is_loose {
                    self.note_loose_link(&link, text);
                }
                self.add_to_batch(link)
            }
            Treatment::Follow {
                path,
                entry,
                may_stay,
            } => {
                // A web server has no links, and neither have some file servers.
                if may_stay && link.from != self.top && self.deliver(&[&link]).is_ok() {
                    return Ok(());
                }
                self.links.enter(&link.from, &entry).map_err(describe)?;
                self.copy(Found {
                    from: path,
                    named: link.named,
                    entry,
                })?;
                self.links.leave();
                Ok(())
            }
        }
    }

    /// The target of such a link is lost with the job, unless it is on one of its volumes.
    fn note_loose_link(&mut self, link: &Found, text: &Path) {
        let note = format!(
            "is a link to {}, which is not part of the output",
            name_of(text)
        );
        self.report.note(link, &note);
        let assignment = &self.destination.transfer.assignment;
        let mut mounts = assignment.mounts.iter();
        let is_on_volume = mounts.any(|mount| text.starts_with(&mount.mount_path))
            && text.iter().all(|name| name != "..");
        if !is_on_volume && assignment.spec.protects_outputs() {
            let name = name_of(&link.named);
            let message = format!("output {name} {note}; let the job copy or remove it");
            self.report.lost_target.get_or_insert(message);
        }
    }

    fn add_to_batch(&mut self, file: Found) -> Result<(), TransferError> {
        self.batch.push(file);
        let bytes: u64 = self.batch.iter().map(|file| file.entry.size).sum();
        if self.batch.len() < BATCH_FILES_MAX && bytes < BATCH_BYTES_MAX {
            return Ok(());
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), TransferError> {
        let batch = std::mem::take(&mut self.batch);
        self.deliver(&Vec::from_iter(&batch))
    }

    /// Returns the first error.
    fn deliver(&mut self, files: &[&Found]) -> Result<(), TransferError> {
        if files.is_empty() {
            return Ok(());
        }
        let paths = Vec::from_iter(files.iter().map(|file| (&*file.from, self.target(file))));
        let deliveries = self.destination.deliver(self.http, self.job, &paths)?;
        let mut first_error = Ok(());
        for (file, delivery) in files.iter().zip(deliveries) {
            match delivery {
                Ok(Delivery::Copied) if file.entry.kind == Kind::File => {
                    self.report.record(CopiedFile {
                        output: self.index,
                        path: self.below(file).to_string_lossy().into_owned(),
                        size_bytes: file.entry.size,
                    });
                }
                Ok(Delivery::Copied) => {}
                Ok(Delivery::Withheld(reason)) => {
                    self.report.withheld += 1;
                    let note = format!("was not delivered: the task has failed, and {reason}");
                    self.report.note(file, &note);
                }
                Err(error) => first_error = first_error.and(Err(error)),
            }
        }
        first_error
    }

    /// The part of a path that follows that of the output.
    fn below<'p>(&self, found: &'p Found) -> &'p Path {
        let below = found.named.strip_prefix(&self.output.path);
        below.unwrap_or(&found.named)
    }

    /// What follows the destination of the output; may be empty.
    fn target(&self, found: &Found) -> PathBuf {
        join(self.output.appended_name().as_ref(), self.below(found))
    }
}

impl Report {
    fn record(&mut self, file: CopiedFile) {
        self.list_bytes += serde_json::to_vec(&file).map_or(0, |json| json.len() + ",".len());
        if LIST_OVERHEAD_BYTES + self.list_bytes <= COPIED_FILES_BYTES_MAX {
            self.list.files.push(file);
        } else {
            self.list.truncated = true;
        }
    }

    fn note(&mut self, found: &Found, text: &str) {
        if self.notes.len() < NOTES_MAX {
            let name = name_of(&found.named);
            self.notes.push(format!("output {name} {text}"));
        } else {
            self.more_notes += 1;
        }
    }

    fn finish(mut self, mut result: Result<(), TransferError>) -> CopiedOutputs {
        if self.more_notes > 0 {
            let more = self.more_notes;
            self.notes
                .push(format!("the same holds for {more} more outputs"));
        }
        if let Some(message) = self.lost_target {
            result = result.and(Err(message.into()));
        }
        if self.withheld > 0 {
            let message = format!(
                "a task that has failed replaces no file, so {} of its outputs stayed on its node \
                 (--output-on-failure)",
                self.withheld
            );
            self.notes.push(message.clone());
            result = result.and(Err(message.into()));
        }
        CopiedOutputs {
            notes: self.notes,
            result,
        }
    }
}

/// False if an output will make its task fail, because it is missing or is neither a file nor a
/// folder.
fn can_be_copied(search: &Search<'_>, output: &Output) -> bool {
    let top = Path::new(&output.path);
    if !search.exists(top) {
        return output.optional;
    }
    if output.pattern.is_empty() {
        return matches!(search.kind_of(top), Some(Kind::File | Kind::Directory));
    }
    let mut has_matched = false;
    let found = search.matches(top, &parse_pattern(&output.pattern), &mut |path, entry| {
        has_matched = true;
        if entry.kind == Kind::Link && search.kind_of(path) == Some(Kind::Link) {
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    });
    found.is_ok_and(|flow| flow.is_continue()) && (has_matched || output.optional)
}

fn name_of(path: &Path) -> String {
    format!("{:.200}", escape(path.as_os_str().as_bytes()))
}
