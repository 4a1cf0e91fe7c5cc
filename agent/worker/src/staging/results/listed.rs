//! Stores listed results: from the disk of the node if that has them, and else through a head.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use model::FencingToken;
use model::files::lineage::{ListedResult, ResultSelection};
use model::files::tree_summary::{TreeEntry, TreeSummary};
use model::files::upload::Digest;
use model::jobs::index_set::IndexSet;
use runtime::attempt_meta::AttemptMeta;
use safepath::{Entry, Kind, PathError, Root, as_user};

use super::place::Place;
use super::response::Part;
use super::{Fetch, Input, LAYER_BYTES_MIN, Taken};
use crate::files::layers::{Layer, Layers};
use crate::files::uploaded::all_below;
use crate::staging::TransferError;

/// With more ranges of missing tasks, all tasks are requested.
const MISSING_RANGES_MAX: usize = 1_000;

/// What a head would send for one input.
pub(super) struct List {
    pub(super) top: PathBuf,
    results: Vec<ListedResult>,
    pub(super) taken: Taken,
}

impl List {
    pub(super) fn bytes(&self) -> u64 {
        let sizes = self.results.iter().map(|result| result.summary.bytes);
        sizes.fold(0, u64::saturating_add)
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
    pub(super) fn store(
        &self,
        input: &mut Input<'_>,
        list: &List,
        work: &Root,
    ) -> Result<bool, TransferError> {
        let mut missing = Vec::new();
        for result in &list.results {
            let written = input.written;
            if self.copy_local(input, result, work).is_none() {
                // A copy may have failed halfway.
                let _ = work.remove(place_of(result));
                input.written = written;
                missing.push(result);
            }
        }
        if !missing.is_empty() {
            let mut indices = IndexSet::from_iter(missing.iter().map(|result| result.index));
            if indices.range_count() > MISSING_RANGES_MAX {
                indices = IndexSet::from_iter(list.results.iter().map(|result| result.index));
                input.written = 0;
            }
            self.fetch_tasks(input, &indices, work)?;
        }
        let is_as_listed =
            |result: &ListedResult| summary(work, place_of(result)) == Some(result.summary);
        Ok(list.results.iter().all(is_as_listed))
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
    fn copy_local(&self, input: &mut Input<'_>, result: &ListedResult, work: &Root) -> Option<()> {
        let storage = self.node.storage;
        let ids = &self.transfer.ids;
        let written_at = Path::new("work").join(&input.spec.path);
        let in_layer = storage
            .layers
            .find_result(self.key_of_result(input, result));
        let mut copy = |source: &Root, from: &Path| {
            if summary(source, from)? != result.summary {
                return None;
            }
            let to = place_of(result);
            self.counted(input, |options| work.copy_from(source, from, to, options))
                .ok()
        };
        let meta = storage.read_meta(result.attempt).ok().flatten();
        if meta.is_some_and(|meta| meta.is_owned_by(&self.transfer.assignment.owner)) {
            let dir = storage.attempt_dir(result.attempt, FencingToken(0)).dir;
            if let Ok(view) = storage.layers.open(&dir, ids.clone(), false)
                && copy(&view.root, &written_at).is_some()
            {
                tracing::debug!(attempt = %result.attempt, "copying results on this node");
                return Some(());
            }
        }
        let (layer, place) = in_layer?;
        copy(&layer.open(ids.clone()).ok()?, &place)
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

fn place_of(result: &ListedResult) -> &Path {
    OsStr::from_bytes(&result.place).as_ref()
}

/// `None` if there is anything at or below the path that a head would not send as it is.
fn summary(root: &Root, top: &Path) -> Option<TreeSummary> {
    let mut summary = TreeSummary::default();
    let mut add = |path: &Path, entry: &Entry| {
        let Some(counted) = tree_entry(entry) else {
            return Ok(false);
        };
        let below = path.strip_prefix(top).unwrap_or(path);
        let sha256 = |text: &[u8]| blobs::blob_of(text).digest;
        summary.add(below.as_os_str().as_bytes(), counted, sha256);
        Ok(true)
    };
    let is_plain = as_user(root.ids(), || {
        let entry = root.metadata(top)?;
        let is_plain = add(top, &entry)?;
        if entry.kind == Kind::Directory {
            return all_below(root, top, add);
        }
        Ok(is_plain)
    });
    is_plain.ok()?.ok()?.then_some(summary)
}

fn tree_entry(entry: &Entry) -> Option<TreeEntry<'_>> {
    match entry.kind {
        Kind::File => {
            let modified = entry
                .modified
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            Some(TreeEntry::File {
                size: entry.size,
                modified_ms: u64::try_from(modified.as_millis()).unwrap_or(0),
            })
        }
        Kind::Directory => Some(TreeEntry::Directory),
        Kind::Link => Some(TreeEntry::Link(entry.target.as_ref()?.as_bytes())),
        Kind::Other => None,
    }
}
