//! Stores listed results: from the disk of the node if that has them, and else through a head.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use model::files::lineage::{ListedResult, ResultSelection};
use model::files::upload::Digest;
use model::jobs::index_set::IndexSet;
use runtime::attempt_meta::AttemptMeta;
use safepath::{CopyOptions, PathError, Root, as_user};

use super::place::Place;
use super::response::Part;
use super::{Fetch, Input, LAYER_BYTES_MIN, Taken};
use crate::files::layers::{Layer, Layers};
use crate::files::tree_summary::summary;
use crate::staging::{TransferError, describe_fetch};

/// The missing tasks that one request names.
const REQUESTED_TASKS_MAX: usize = 1_000;
/// The job directories that one attempt has open at once.
const OPEN_SOURCES_MAX: usize = 32;

/// What a head would send for one input.
pub(super) struct List {
    pub(super) top: PathBuf,
    pub(super) results: Vec<ListedResult>,
    pub(super) taken: Taken,
}

impl List {
    /// The size of a layer with these results. Those on a volume need none.
    pub(super) fn bytes(&self) -> u64 {
        if self.results.iter().any(|result| result.published.is_some()) {
            return 0;
        }
        let sizes = self.results.iter().map(|result| result.summary.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    /// The names that the job directories of these results have on their nodes.
    pub(super) fn directories(&self) -> Vec<String> {
        let attempts = self.results.iter().map(|result| result.attempt);
        attempts.map(agent_core::attempt_dir::name).collect()
    }

    /// The key of a layer with these results, which may hide what is in their place.
    pub(super) fn key(&self, input: &Input<'_>, owner: &AttemptMeta, is_opaque: bool) -> Digest {
        let mut content = Vec::new();
        let top = self.top.as_os_str().as_bytes();
        let described = (&input.spec.path, top, &self.results, is_opaque);
        versioned::encode(&described, &mut content);
        Layers::key_of(owner, &blobs::blob_of(&content).digest)
    }
}

impl Fetch<'_> {
    /// `None` if the head sends only whole archives for this input.
    pub(super) fn list(&self, input: &Input<'_>) -> Result<Option<List>, TransferError> {
        let mut list = None;
        self.request(input, Some(ResultSelection::List), |mut response| {
            let top = match response.receive()? {
                Part::Top(top) => PathBuf::from(top),
                Part::Unlisted => return Ok(Part::Complete),
                other => return Ok(other),
            };
            io::copy(&mut response, &mut io::sink()).map_err(PathError::Reader)?;
            list = Some(List {
                top,
                results: response.listed,
                taken: response.taken,
            });
            Ok(response.end.unwrap_or(Part::Busy))
        })?;
        Ok(list)
    }

    /// Writes listed results below `work`. Returns false if they have changed since the list.
    /// Only a layer may link them, because no task writes into its files.
    pub(super) fn store(
        &self,
        input: &mut Input<'_>,
        results: &[ListedResult],
        work: &Root,
        may_link: bool,
    ) -> Result<bool, TransferError> {
        let mut unchecked = Vec::new();
        let mut missing = Vec::new();
        for some in results.chunks(OPEN_SOURCES_MAX) {
            for result in self.copy_uncovered(input, some, work, may_link)? {
                unchecked.push(result);
                let written = input.written;
                if self.copy_from_layers(input, result, work).is_none() {
                    // A copy may have failed halfway.
                    let _ = work.remove(place_of(result));
                    input.written = written;
                    missing.push(result);
                }
            }
        }
        for some in missing.chunks(REQUESTED_TASKS_MAX) {
            let indices = IndexSet::from_iter(some.iter().map(|result| result.index));
            self.fetch_tasks(input, &indices, work)?;
        }
        if unchecked.is_empty() {
            return Ok(true);
        }
        let are_as_listed = || unchecked.iter().all(|result| is_as_listed(work, result));
        as_user(work.ids(), are_as_listed).map_err(describe_fetch)
    }

    /// Undoes [`Fetch::store`].
    pub(super) fn discard(&self, list: &List, work: &Root) -> Result<(), PathError> {
        for result in &list.results {
            match work.remove(place_of(result)) {
                Ok(()) | Err(PathError::Missing(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Lets later attempts copy the large results of a layer.
    pub(super) fn remember(&self, input: &Input<'_>, list: &List, layer: &Layer) {
        for result in &list.results {
            if result.summary.bytes >= LAYER_BYTES_MIN {
                let key = self.key_of_result(input, result);
                let layers = &self.node.storage.layers;
                layers.add_result(key, layer, place_of(result).into());
            }
        }
    }

    fn fetch_tasks(
        &self,
        input: &mut Input<'_>,
        indices: &IndexSet,
        work: &Root,
    ) -> Result<(), TransferError> {
        let selection = ResultSelection::Tasks(indices.to_string());
        let written = input.written;
        self.request(&input.clone(), Some(selection), |mut response| {
            input.written = written;
            match response.receive()? {
                Part::Top(_) => self.unpack(input, &mut response, work),
                other => Ok(other),
            }
        })
    }

    /// Copies the results that the directories of their tasks have just as listed, with one change
    /// of credentials for all. Returns the others. The head has checked that the job may read them.
    fn copy_uncovered<'r>(
        &self,
        input: &mut Input<'_>,
        results: &'r [ListedResult],
        work: &Root,
        may_link: bool,
    ) -> Result<Vec<&'r ListedResult>, TransferError> {
        let from = &Path::new("work").join(&input.spec.path);
        // Neither files nor blocks can be shared through an overlay.
        let open = |result| Root::open_uncovered(&self.own_dir(result)?, work.ids().clone()).ok();
        let sources = Vec::from_iter(results.iter().map(open));
        let copy = |source: &Root, result: &ListedResult, options: &mut CopyOptions<'_>| {
            if summary(source, from) != Some(result.summary) {
                return false;
            }
            let copied = match may_link {
                true => work.link_from(source, from, place_of(result), options),
                false => work.copy_from(source, from, place_of(result), options),
            };
            copied.is_ok() && is_as_listed(work, result)
        };
        let mut written_max = input.written;
        let others = self.counted(input, |options| {
            as_user(work.ids(), || {
                let mut others = Vec::new();
                for (result, source) in results.iter().zip(sources) {
                    if source.is_some_and(|source| copy(&source, result, options)) {
                        written_max = written_max.saturating_add(result.summary.bytes);
                    } else {
                        others.push(result);
                    }
                }
                others
            })
        });
        let others = others.map_err(describe_fetch)?;
        if !others.is_empty() {
            // A copy may have failed halfway.
            input.written = input.written.min(written_max);
        }
        Ok(others)
    }

    /// Copies a result from the directory of its task with its inputs, or from the layer of an
    /// earlier consumer, if that has just the listed files.
    fn copy_from_layers(
        &self,
        input: &mut Input<'_>,
        result: &ListedResult,
        work: &Root,
    ) -> Option<()> {
        let layers = &self.node.storage.layers;
        let ids = work.ids();
        let written_at = Path::new("work").join(&input.spec.path);
        let in_layer = layers.find_result(self.key_of_result(input, result));
        let mut copy = |source: &Root, from: &Path| {
            if summary(source, from)? != result.summary {
                return None;
            }
            let to = place_of(result);
            let copied = self.counted(input, |options| work.copy_from(source, from, to, options));
            copied.ok()
        };
        if let Some(dir) = self.own_dir(result)
            && let Ok(view) = layers.open(&dir, ids.clone(), false)
            && copy(&view.root, &written_at).is_some()
        {
            return Some(());
        }
        let (layer, place) = in_layer?;
        // A link would show in the other layer, which has no stub for it.
        copy(&layer.open(ids.clone()).ok()?, &place)
    }

    /// The job directory with a result, if this node has it for the same user.
    fn own_dir(&self, result: &ListedResult) -> Option<PathBuf> {
        let storage = self.node.storage;
        let meta = storage.read_meta(result.attempt).ok()??;
        let is_own = meta.is_owned_by(&self.transfer.assignment.owner);
        is_own.then(|| storage.dir_of(result.attempt, &meta))
    }

    fn key_of_result(&self, input: &Input<'_>, result: &ListedResult) -> Digest {
        let mut content = Vec::new();
        let owner = &self.transfer.assignment.owner;
        let described = (owner, result.attempt, &input.spec.path, result.summary);
        versioned::encode(&described, &mut content);
        blobs::blob_of(&content).digest
    }
}

impl Place {
    pub(super) fn new(input: &Input<'_>, top: PathBuf) -> Place {
        Place {
            position: input.position,
            is_shared: top != Path::new(&input.spec.to),
            top,
        }
    }
}

fn is_as_listed(work: &Root, result: &ListedResult) -> bool {
    summary(work, place_of(result)) == Some(result.summary)
}

pub(super) fn place_of(result: &ListedResult) -> &Path {
    OsStr::from_bytes(&result.place).as_ref()
}
