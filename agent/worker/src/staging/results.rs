//! Fetches the results that an attempt takes from earlier jobs (ADR 59).
//!
//! A head first lists them. Large ones become input layers, which all tasks of the node share, and
//! the others are copied into the working directory (ADR 66).

mod in_place;
mod listed;
mod place;
mod response;

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::io::{ErrorKind, Read};
use std::path::{Component, Path, PathBuf};

use model::files::lineage::{ResultInput, ResultSelection};
use model::files::record::Origin;
use model::{AttemptId, FencingToken};
use runtime::attempt_meta::AttemptMeta;
use safepath::{CopyOptions, PathError, Root};
use transport::message::CallRequest;

use self::listed::List;
use self::place::{Place, Places, clear};
use self::response::{Part, Response};
use super::{InputStorage, TRANSFER_BYTES_MAX, Transfer, TransferError, about, describe_fetch};
use crate::calls::CallClient;
use crate::files::layers::{Link, RESULT_LAYERS_MAX};
use crate::uploads::AttemptUploads;

/// Smaller results are copied faster than a layer is mounted.
const LAYER_BYTES_MIN: u64 = 256 << 10;

const TOO_LARGE: &str = "with their holes, they exceed the limit of inputs; raise --disk-limit";

/// What is known of fetched results besides their files.
#[derive(Default)]
pub(super) struct Taken {
    /// What was left out or replaced.
    pub(super) notes: Vec<String>,
    /// The files that the job passes on, by their paths in the working directory.
    pub(super) origins: Vec<(PathBuf, Origin)>,
    /// What is still to be mounted over its placeholders.
    pub(super) mounts: Vec<in_place::Mounts>,
}

/// The transfer of all results of one attempt.
struct Fetch<'a> {
    transfer: &'a Transfer,
    node: &'a InputStorage<'a>,
    calls: &'a CallClient,
    uploads: AttemptUploads,
    temporary_name: &'a str,
    /// How many more files and folders the attempt may mount.
    mounts_left: Cell<usize>,
    reserve: RefCell<&'a mut (dyn FnMut(u64) -> std::io::Result<()> + Send)>,
}

/// One of the results that a job takes.
#[derive(Clone)]
struct Input<'a> {
    position: u32,
    spec: &'a ResultInput,
    /// A repeated request writes the same files again, which are reserved only once.
    written: u64,
    reserved: u64,
}

/// How far an input is.
enum Progress {
    Unlisted,
    Listed(List),
    Stored(Taken),
}

/// Why a layer was not created.
enum Unstored {
    /// The results have changed since they were listed.
    Changed,
    Failed(TransferError),
}

impl Transfer {
    /// Puts all results into the working directory, and mounts its layers. Blocks.
    pub(super) fn fetch_results(
        &self,
        node: &InputStorage<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<Taken, TransferError> {
        let fetch = Fetch {
            transfer: self,
            node,
            calls: node.calls.ok_or("this node cannot fetch results")?,
            uploads: self.uploads(node.cache)?,
            temporary_name: options.temporary_name,
            mounts_left: Cell::new(self.mounts_max(node)),
            reserve: RefCell::new(&mut *options.reserve),
        };
        let lineage = self.assignment.spec.attachments().lineage();
        let mut inputs = Vec::new();
        for (position, spec) in (0..).zip(&lineage.inputs) {
            let input = Input {
                position,
                spec,
                written: 0,
                reserved: 0,
            };
            let list = fetch.list(&input).map_err(input.failure())?;
            inputs.push((input, list.map_or(Progress::Unlisted, Progress::Listed)));
        }
        let mut places = Places::default();
        // The files that a job passes on are its results, which belong into its own directory.
        if let Some(owner) = node.layer_owner
            && !lineage.passes_on
        {
            fetch.link_layers(&mut inputs, owner, &mut places)?;
        }
        self.mount(node.storage).map_err(about("inputs"))?;
        let mut all = Taken::default();
        for (mut input, progress) in inputs {
            let mut taken = fetch
                .copy(&mut input, progress, &mut places)
                .map_err(input.failure())?;
            let note = |note| format!("results of {}: {note}", input.spec);
            all.notes.extend(taken.notes.iter().map(note));
            all.origins.append(&mut taken.origins);
            all.mounts.append(&mut taken.mounts);
        }
        all.notes.splice(..0, places.notes);
        Ok(all)
    }
}

impl Input<'_> {
    fn failure(&self) -> impl Fn(TransferError) -> TransferError + use<> {
        let subject = format!("results of {}", self.spec);
        move |cause| TransferError {
            message: format!("{subject}: {}", cause.message),
            ..cause
        }
    }
}

impl Fetch<'_> {
    /// Gives the job directory a layer for each of the largest inputs.
    fn link_layers(
        &self,
        inputs: &mut [(Input<'_>, Progress)],
        owner: &AttemptMeta,
        places: &mut Places,
    ) -> Result<(), TransferError> {
        let layers = &self.node.storage.layers;
        let dir = &self.transfer.attempt_dir.dir;
        let failed = |error| about("inputs")(PathError::Reader(error));
        // An earlier try may have had other results.
        layers.unmount(dir).map_err(failed)?;
        layers.unlink_results(dir, 0).map_err(failed)?;
        let bytes = |progress: &Progress| match progress {
            Progress::Listed(list) => list.bytes(),
            Progress::Unlisted | Progress::Stored(_) => 0,
        };
        let mut large = Vec::from_iter(inputs.iter_mut());
        large.retain(|(_, progress)| bytes(progress) >= LAYER_BYTES_MIN);
        large.sort_by_key(|(_, progress)| Reverse(bytes(progress)));
        let mut count = 0;
        for (input, progress) in large.into_iter().take(RESULT_LAYERS_MAX) {
            let Progress::Listed(list) = std::mem::replace(progress, Progress::Unlisted) else {
                continue;
            };
            match self.link_layer(input, &list, (owner, count), places) {
                Ok(()) => {
                    *progress = Progress::Stored(list.taken);
                    count += 1;
                }
                Err(unstored) => {
                    layers.unlink_results(dir, count).map_err(failed)?;
                    if let Unstored::Failed(error) = unstored {
                        return Err(input.failure()(error));
                    }
                }
            }
        }
        Ok(())
    }

    fn link_layer(
        &self,
        input: &mut Input<'_>,
        list: &List,
        (owner, number): (&AttemptMeta, usize),
        places: &mut Places,
    ) -> Result<(), Unstored> {
        let failed = |error| Unstored::Failed(describe_fetch(error));
        let layers = &self.node.storage.layers;
        let dir = &self.transfer.attempt_dir.dir;
        let ids = &self.transfer.ids;
        let place = Place::new(input, list.top.clone());
        let is_free = places.is_free(&place).map_err(Unstored::refused)?;
        // What an earlier try has copied there would cover the layer.
        Root::open(dir, ids.clone())
            .and_then(|job| clear(&job, &list.top))
            .map_err(failed)?;
        let before = layers.open(dir, ids.clone(), false).map_err(failed)?;

        let found = before.root.metadata(&Path::new("work").join(&list.top));
        let is_opaque = is_free && !matches!(found, Err(PathError::Missing(_)));
        // The overlay of stubs would not pass on that a directory is opaque.
        let may_link = !is_opaque && layers.may_link();

        let key = list.key(input, owner, is_opaque);
        let layer = layers.link(dir, Link::Results(number), key);
        let layer = layer.map_err(PathError::Reader).map_err(failed)?;
        let _storing = self.uploads.lock(key).map_err(failed)?;
        if layer.is_complete() {
            let fits = self.transfer.check_size(layer.bytes());
            fits.map_err(|error| Unstored::refused(error.to_string()))?;
        } else {
            layer.create(owner, failed, |work| {
                if may_link {
                    let recorded = layer.record_sources(&list.directories());
                    recorded.map_err(PathError::Reader).map_err(failed)?;
                }
                if !self
                    .store(input, &list.results, work, may_link)
                    .map_err(Unstored::Failed)?
                {
                    return Err(Unstored::Changed);
                }
                if is_opaque {
                    work.make_opaque(&list.top).map_err(failed)?;
                }
                Ok(())
            })?;
        }
        self.remember(input, list, &layer);
        if is_free {
            places.take(place, &before.root);
        }
        Ok(())
    }

    /// Copies the results into the working directory, unless a layer has them.
    fn copy(
        &self,
        input: &mut Input<'_>,
        progress: Progress,
        places: &mut Places,
    ) -> Result<Taken, TransferError> {
        let work = self.transfer.work()?;
        match progress {
            Progress::Stored(taken) => return Ok(taken),
            Progress::Listed(mut list) => {
                let place = Place::new(input, list.top.clone());
                self.prepare(place, places).map_err(describe_fetch)??;
                let others = self.take_from_volumes(input, &mut list, &work)?;
                if self.store(input, &others, &work, false)? {
                    return Ok(list.taken);
                }
                self.discard(&list, &work).map_err(describe_fetch)?;
            }
            Progress::Unlisted => {}
        }
        let mut taken = Taken::default();
        self.request(&input.clone(), None, |mut response| {
            input.written = 0;
            let (top, local) = match response.receive()? {
                Part::Top(top) => (PathBuf::from(top), None),
                Part::Local(attempt) => (PathBuf::from(&input.spec.to), Some(attempt)),
                other => return Ok(other),
            };
            if let Err(reason) = self.prepare(Place::new(input, top), places)? {
                return Ok(Part::Refused(reason));
            }
            if let Some(attempt) = local {
                return self.copy_attempt(input, attempt, &work);
            }
            let last = self.unpack(input, &mut response, &work)?;
            taken = response.taken;
            Ok(last)
        })?;
        Ok(taken)
    }

    /// Removes what an upload has in a place, such as older results. The inner error says why the
    /// place cannot be used.
    fn prepare(&self, place: Place, places: &mut Places) -> Result<Result<(), String>, PathError> {
        match places.is_free(&place) {
            Ok(true) if self.lacks_top_of(&place) => {
                places.take_empty(place);
                Ok(Ok(()))
            }
            Ok(true) => {
                let job = Root::open(&self.transfer.attempt_dir.dir, self.transfer.ids.clone())?;
                let top = place.top.clone();
                places.take(place, &job);
                clear(&job, &top).map(Ok)
            }
            Ok(false) => Ok(Ok(())),
            Err(reason) => Ok(Err(reason)),
        }
    }

    /// Looks only at the first name of the place, so that the daemon follows no link of the user.
    fn lacks_top_of(&self, place: &Place) -> bool {
        let Some(Component::Normal(name)) = place.top.components().next() else {
            return false;
        };
        let found = self
            .transfer
            .attempt_dir
            .work()
            .join(name)
            .symlink_metadata();
        found.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    fn copy_attempt(
        &self,
        input: &mut Input<'_>,
        attempt: AttemptId,
        work: &Root,
    ) -> Result<Part, PathError> {
        tracing::debug!(%attempt, "copying results on this node");
        let storage = self.node.storage;
        let dir = storage.attempt_dir(attempt, FencingToken(0)).dir;
        let source = storage
            .layers
            .open(&dir, self.transfer.ids.clone(), false)?;
        let spec = input.spec;
        let from = Path::new("work").join(&spec.path);
        self.counted(input, |options| {
            work.copy_from(&source.root, &from, spec.to.as_ref(), options)
        })?;
        Ok(Part::Complete)
    }

    /// Unpacks the archive of a response, and returns how that has ended.
    fn unpack(
        &self,
        input: &mut Input<'_>,
        response: &mut Response<'_>,
        work: &Root,
    ) -> Result<Part, PathError> {
        // Holes need no room, but pass the head as zeros.
        let disk_limit = self.transfer.assignment.spec.disk_limit;
        let limit = disk_limit.unwrap_or_default().max(TRANSFER_BYTES_MAX);
        let mut limited = response.take(limit.0);
        let unpacked = self.counted(input, |options| {
            work.unpack(&mut limited, "".as_ref(), options)
        });
        if limited.limit() == 0 {
            return Ok(Part::Refused(TOO_LARGE.into()));
        }
        match limited.into_inner().end.take() {
            None | Some(Part::Complete) => unpacked.map(|()| Part::Complete),
            Some(failure) => Ok(failure),
        }
    }

    fn request(
        &self,
        input: &Input<'_>,
        selection: Option<ResultSelection>,
        read: impl FnMut(Response<'_>) -> Result<Part, PathError>,
    ) -> Result<(), TransferError> {
        let attempt = self.transfer.assignment.attempt_ref();
        let request = match selection {
            Some(selection) => CallRequest::SelectedResults(attempt, input.position, selection),
            None => CallRequest::Results(attempt, input.position),
        };
        response::request(self.calls, &self.uploads, &request, read)
    }

    /// Runs a copy whose bytes count for this input.
    fn counted<T>(&self, input: &mut Input<'_>, copy: impl FnOnce(&mut CopyOptions<'_>) -> T) -> T {
        let mut reserve = self.reserve.borrow_mut();
        let reserve = &mut **reserve;
        copy(&mut CopyOptions {
            makes_holes: true,
            opens_to_group: false,
            temporary_name: self.temporary_name,
            is_durable: false,
            reserve: &mut |bytes| {
                input.written = input.written.saturating_add(bytes);
                let more = input.written.saturating_sub(input.reserved);
                input.reserved += more;
                reserve(more)
            },
        })
    }
}

impl Unstored {
    fn refused(reason: String) -> Unstored {
        Unstored::Failed(reason.into())
    }
}
