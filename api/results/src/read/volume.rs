//! Merges what an attempt has published with the rest of its directory.
//!
//! Published paths come only from the volume, even while the node still has them. So a changed
//! file is always refused, and the permissions of the volume always apply.

use std::collections::VecDeque;
use std::path::Path;

use model::files::kept::index::Omission;
use model::files::record::Extent;
use notation::result_paths::unescape;

use super::{Attempt, Audience, Request};
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::paths::overlap;
use crate::published::{Published, VolumeItems};

pub(super) struct VolumeMerge {
    published: Published,
    attempt: Attempt,
    request: Request,
    /// True if the requested path is, or is in, a published one.
    pub(super) is_covered: bool,
    volume: Volume,
    of_volume: VecDeque<Item>,
    rest: Rest,
    of_rest: VecDeque<Item>,
    has_sent: bool,
}

enum Volume {
    NotAsked,
    Sending(Box<VolumeItems>),
    Done,
}

/// The node and the kept copy.
enum Rest {
    Asked,
    Sending,
    Done,
    /// They have sent nothing.
    Failed(ReadError),
}

impl VolumeMerge {
    /// `None` if nothing at or below the requested path is published.
    pub(super) fn new(
        published: Published,
        attempt: Attempt,
        request: &Request,
    ) -> Option<VolumeMerge> {
        let path = unescape(&request.path);
        if !published.tops.iter().any(|top| overlap(top, &path)) {
            return None;
        }
        let is_covered = published.covers(&path);
        Some(VolumeMerge {
            published,
            attempt,
            request: request.clone(),
            is_covered,
            volume: Volume::NotAsked,
            of_volume: VecDeque::new(),
            rest: if is_covered { Rest::Done } else { Rest::Asked },
            of_rest: VecDeque::new(),
            has_sent: false,
        })
    }

    pub(super) fn node_failure(&self) -> Option<&ReadError> {
        match &self.rest {
            Rest::Failed(error) => Some(error),
            Rest::Asked | Rest::Sending | Rest::Done => None,
        }
    }

    /// True if [`VolumeMerge::put_rest`] must be called before the next item.
    pub(super) fn needs_rest(&self) -> bool {
        self.of_rest.is_empty() && matches!(self.rest, Rest::Asked | Rest::Sending)
    }

    /// Takes the next item of the node and the kept copy.
    pub(super) fn put_rest(
        &mut self,
        next: Result<Option<Item>, ReadError>,
    ) -> Result<(), ReadError> {
        match next {
            Ok(Some(item)) => {
                self.rest = Rest::Sending;
                if item.kind != Kind::Absent && !self.published.covers(&unescape(&item.path)) {
                    self.of_rest.push_back(item);
                }
            }
            Ok(None) => self.rest = Rest::Done,
            Err(error)
                if matches!(self.rest, Rest::Sending) || error.kind == ErrorKind::NodeBusy =>
            {
                return Err(error);
            }
            Err(error) => {
                let missing = Kind::NotKept(Omission::OthersBelow, error.message.clone());
                for kind in [Kind::Directory, missing] {
                    self.of_rest.push_back(Item::new(&self.request.path, kind));
                }
                self.rest = Rest::Failed(error);
            }
        }
        Ok(())
    }

    /// The next item; `None` at the end.
    pub(super) async fn next(&mut self, results: &Results) -> Result<Option<Item>, ReadError> {
        self.receive(results).await?;
        let path_of = |item: &Item| unescape(&item.path);
        let next = match (
            self.of_volume.front().map(path_of),
            self.of_rest.front().map(path_of),
        ) {
            (Some(published), Some(other)) if published == other => {
                // A folder above the published paths, which the node may have as a link.
                self.of_rest
                    .pop_front_if(|item| matches!(item.kind, Kind::Directory | Kind::Link(_)));
                self.of_volume.pop_front()
            }
            (Some(published), Some(other)) if published > other => self.of_rest.pop_front(),
            (Some(_), _) => self.of_volume.pop_front(),
            (None, None) if !self.has_sent => Some(Item::new(&self.request.path, Kind::Absent)),
            (None, _) => self.of_rest.pop_front(),
        };
        self.has_sent = true;
        Ok(next)
    }

    async fn receive(&mut self, results: &Results) -> Result<(), ReadError> {
        if let Volume::NotAsked = self.volume {
            let file = self.request.file_of(self.attempt);
            let query = self.request.query.clone();
            let is_guest = self.request.audience == Audience::Guest;
            match Box::pin(results.read_published(&self.published, file, query, is_guest)).await {
                Ok(items) => self.volume = Volume::Sending(items.into()),
                // The other files of the job can be listed without the volume.
                Err(error) if !self.is_covered && self.request.query.extent == Extent::Children => {
                    self.volume = Volume::Done;
                    self.name_missing(&unescape(&self.request.path), &error.message);
                }
                Err(error) => return Err(error),
            }
        }
        while self.of_volume.is_empty()
            && let Volume::Sending(items) = &mut self.volume
        {
            let Some(mut item) = items.next().await? else {
                self.volume = Volume::Done;
                break;
            };
            let path = unescape(&item.path);
            match &item.kind {
                Kind::Absent => {}
                Kind::Damaged(reason) | Kind::Unreadable(reason)
                    if !self.published.covers(&path) =>
                {
                    self.name_missing(&path, reason);
                }
                // A guest would be told that the job has not written the path.
                Kind::Unreadable(reason)
                    if self.request.audience == Audience::Guest && !item.is_special() =>
                {
                    item.kind = Kind::Damaged(reason.clone());
                    self.of_volume.push_back(item);
                }
                _ => self.of_volume.push_back(item),
            }
        }
        Ok(())
    }

    /// Names the published paths in a folder that cannot be read on the volume.
    fn name_missing(&mut self, folder: &Path, reason: &str) {
        let requested = unescape(&self.request.path);
        let is_shallow = self.request.query.extent == Extent::Children;
        for top in &self.published.tops {
            if top.starts_with(folder) && (!is_shallow || top.parent() == Some(&requested)) {
                let kind = Kind::Damaged(reason.into());
                self.of_volume
                    .push_back(Item::new(top.to_string_lossy(), kind));
            }
        }
    }
}
