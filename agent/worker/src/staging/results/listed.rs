//! Stores listed results: from the disk of the node if that has them, and else through a head.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use model::FencingToken;
use model::files::lineage::{ListedResult, ResultSelection};
use model::files::upload::Digest;
use model::jobs::index_set::IndexSet;
use runtime::attempt_meta::AttemptMeta;
use safepath::{PathError, Root};

use super::place::Place;
use super::response::Part;
use super::{Fetch, Input, LAYER_BYTES_MIN, Taken};
use crate::files::layers::{Layer, Layers};
use crate::files::tree_summary::summary;
use crate::staging::TransferError;

/// The missing tasks that one request names.
const REQUESTED_TASKS_MAX: usize = 1_000;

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
        let mut missing = Vec::new();
        for result in results {
            let written = input.written;
            if self.copy_local(input, result, work, may_link).is_none() {
                // A copy may have failed halfway.
                let _ = work.remove(place_of(result));
                input.written = written;
                missing.push(result);
            }
        }
        for some in missing.chunks(REQUESTED_TASKS_MAX) {
            let indices = IndexSet::from_iter(some.iter().map(|result| result.index));
            self.fetch_tasks(input, &indices, work)?;
        }
        let is_as_listed =
            |result: &ListedResult| summary(work, place_of(result)) == Some(result.summary);
        Ok(results.iter().all(is_as_listed))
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

    /// Copies a result from the directory of its task or from a layer, if that has just the listed
    /// files. The head has checked that the job may read these.
    fn copy_local(
        &self,
        input: &mut Input<'_>,
        result: &ListedResult,
        work: &Root,
        may_link: bool,
    ) -> Option<()> {
        let storage = self.node.storage;
        let ids = &self.transfer.ids;
        let written_at = Path::new("work").join(&input.spec.path);
        let in_layer = storage
            .layers
            .find_result(self.key_of_result(input, result));
        let mut copy = |source: &Root, from: &Path, is_linked: bool| {
            if summary(source, from)? != result.summary {
                return None;
            }
            let to = place_of(result);
            let copied = self.counted(input, |options| {
                if is_linked {
                    work.link_from(source, from, to, options)
                } else {
                    work.copy_from(source, from, to, options)
                }
            });
            copied.ok()
        };
        let meta = storage.read_meta(result.attempt).ok().flatten();
        if meta.is_some_and(|meta| meta.is_owned_by(&self.transfer.assignment.owner)) {
            let dir = storage.attempt_dir(result.attempt, FencingToken(0)).dir;
            // Neither files nor blocks can be shared through an overlay.
            let uncovered = Root::open_uncovered(&dir, ids.clone());
            let with_inputs = || storage.layers.open(&dir, ids.clone(), false);
            if uncovered.is_ok_and(|root| copy(&root, &written_at, may_link).is_some())
                || with_inputs().is_ok_and(|view| copy(&view.root, &written_at, false).is_some())
            {
                tracing::debug!(attempt = %result.attempt, "copying results on this node");
                return Some(());
            }
        }
        let (layer, place) = in_layer?;
        // A link would show in the other layer, which has no stub for it.
        copy(&layer.open(ids.clone()).ok()?, &place, false)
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

pub(super) fn place_of(result: &ListedResult) -> &Path {
    OsStr::from_bytes(&result.place).as_ref()
}
