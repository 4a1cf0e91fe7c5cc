//! Merges the entries of a copy with the items of a node, for one attempt.
//!
//! What is kept comes from the copy, and all else from the node. Without the node, the copy names
//! what is missing.

use std::cmp::Ordering;
use std::path::PathBuf;

use model::files::kept::index::EntryKind;
use model::files::record::{Extent, SECTION_BYTES_MAX, allowed_by_folder, private_mode};
use notation::result_paths::unescape;

use super::content::{Content, Source};
use super::selection::{Selected, Selection};
use super::streams::Streams;
use super::{Attempt, Audience, Request};
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};

pub(super) struct Merge {
    attempt: Attempt,
    request: Request,
    pub(super) selection: Selection,
    next_of_copy: Option<Selected>,
    node: Node,
    next_of_node: Option<(PathBuf, Item)>,
    /// The last path that the node has shown.
    shown: Option<PathBuf>,
    /// The last file or link of the copy. What the node has there is left out.
    replaced: Option<PathBuf>,
    /// The kept file that is being sent, and its next section without bytes.
    sending: Option<(Source, Item)>,
    /// The folders above the last item, with the permissions that each allows.
    folders: Vec<(PathBuf, u32)>,
    /// The path of the last item.
    pub(super) last: Option<String>,
}

enum Node {
    NotAsked,
    Asked,
    Sending,
    Done,
    /// The node has failed before it sent any item.
    Failed(ReadError),
}

/// Why a merge cannot go on.
pub(super) enum Interruption {
    /// The index of the copy cannot be read.
    Index(ReadError),
    Other(ReadError),
}

impl Merge {
    pub(super) fn new(attempt: Attempt, request: Request, selection: Selection) -> Merge {
        Merge {
            attempt,
            request,
            node: if selection.needs_node {
                Node::Asked
            } else {
                Node::NotAsked
            },
            selection,
            next_of_copy: None,
            next_of_node: None,
            shown: None,
            replaced: None,
            sending: None,
            folders: Vec::new(),
            last: None,
        }
    }

    pub(super) fn request(&self) -> &Request {
        &self.request
    }

    /// Why the node adds nothing, once the first item has been read.
    pub(super) fn node_failure(&self) -> Option<&ReadError> {
        match &self.node {
            Node::Failed(error) => Some(error),
            Node::NotAsked | Node::Asked | Node::Sending | Node::Done => None,
        }
    }

    /// The next item; `None` at the end.
    pub(super) async fn next(
        &mut self,
        nodes: &mut Streams,
        content: &mut Content,
    ) -> Result<Option<Item>, Interruption> {
        loop {
            if let Some((source, item)) = self.sending.take() {
                return Ok(Some(self.section(source, item, content).await?));
            }
            if self.next_of_copy.is_none() {
                self.next_of_copy = self.selection.next().await.map_err(Interruption::Index)?;
            }
            self.receive(nodes).await?;
            let order = match (&self.next_of_copy, &self.next_of_node) {
                (Some(kept), Some((path, _))) => kept.path.cmp(path),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Ok(self.end()),
            };
            let of_copy = if order.is_le() {
                self.next_of_copy.take()
            } else {
                None
            };
            let mut of_node = None;
            if order.is_ge()
                && let Some((path, item)) = self.next_of_node.take()
            {
                self.shown = Some(path);
                of_node = Some(item);
            }
            let item = match (of_copy, of_node) {
                (Some(kept), of_node) if self.uses(&kept) => {
                    self.begin(kept, of_node, content).await?
                }
                (_, of_node) => of_node,
            };
            if let Some(item) = item {
                return Ok(Some(self.finish(item)));
            }
        }
    }

    /// Looks at the next item of the node.
    async fn receive(&mut self, nodes: &mut Streams) -> Result<(), ReadError> {
        while self.next_of_node.is_none() && matches!(self.node, Node::Asked | Node::Sending) {
            match nodes.next(self.attempt).await {
                Ok(Some(item)) => {
                    self.node = Node::Sending;
                    let path = unescape(&item.path);
                    let is_replaced = self
                        .replaced
                        .as_ref()
                        .is_some_and(|top| path.starts_with(top));
                    if item.kind != Kind::Absent && !is_replaced {
                        self.next_of_node = Some((path, item));
                    }
                }
                Ok(None) => self.node = Node::Done,
                Err(error) => {
                    let can_do_without =
                        self.selection.is_covered || self.request.audience != Audience::Copier;
                    // Once the node has sent items, the copy can no longer name all the files that
                    // only the node has.
                    if matches!(self.node, Node::Sending)
                        || error.kind == ErrorKind::NodeBusy
                        || !can_do_without
                    {
                        return Err(error);
                    }
                    self.node = Node::Failed(error);
                }
            }
        }
        Ok(())
    }

    /// False if the node knows better than this entry of the copy, or nobody asks for it.
    fn uses(&self, kept: &Selected) -> bool {
        let has_node = matches!(self.node, Node::Sending | Node::Done);
        let is_on_node = self.shown.as_ref() == Some(&kept.path);
        match kept.entry.kind {
            EntryKind::NotKept(omission) => {
                let names_inputs =
                    self.request.wants_inputs() || self.request.audience == Audience::Consumer;
                !has_node && (names_inputs || !omission.is_input())
            }
            EntryKind::Unreadable(_) if !kept.is_kept => !has_node,
            // A folder above the kept paths.
            _ if !kept.is_kept => !is_on_node,
            // A folder of inputs, which its owner may have removed.
            EntryKind::Directory if kept.entry.is_uploaded => is_on_node || !has_node,
            EntryKind::Unreadable(_) => !is_on_node,
            EntryKind::File(_) | EntryKind::Directory | EntryKind::Link(_) => true,
        }
    }

    /// The first item for an entry of the copy. `of_node` is what the node has at its path.
    async fn begin(
        &mut self,
        kept: Selected,
        of_node: Option<Item>,
        content: &mut Content,
    ) -> Result<Option<Item>, ReadError> {
        let kind = kept.entry.kind.clone();
        let cause = self
            .node_failure()
            .map_or("only its node may have it", |error| &error.message);
        let mut item = Item::of_entry(kept.entry, cause);
        item.details.is_uploaded &= self.request.query.marks_uploads;
        if item.attributes.is_none() {
            item.take_attributes_of(of_node);
        }
        if matches!(kind, EntryKind::File(_) | EntryKind::Link(_)) {
            self.replaced = Some(kept.path.clone());
        }
        let (EntryKind::File(file), Kind::File(section)) = (kind, &mut item.kind) else {
            return Ok(Some(item));
        };
        let query = &self.request.query;
        let is_log = !query.logs.is_empty();
        if is_log {
            item.details.mode = None;
        } else if let Some(attributes) = &item.attributes {
            let above = self
                .folders
                .iter()
                .filter(|(folder, _)| kept.path.starts_with(folder));
            let mode = above.fold(attributes.mode, |mode, (_, allowed)| mode & allowed);
            item.details.mode = private_mode(mode);
        }
        if query.extent != Extent::Content {
            return Ok(Some(item));
        }
        let mut on_node = self.request.file_of(self.attempt);
        on_node.path.clone_from(&item.path);
        let source = Source {
            copy: self.selection.copy.clone(),
            file,
            on_node,
        };
        section.offset = match (&query.resume, query.tail) {
            (Some(at), _) if unescape(&at.path) == kept.path => at.offset.min(file.size),
            (_, Some(tail)) => content.start_of_tail(&source, tail).await?,
            (_, None) => 0,
        };
        if is_log && section.offset == file.size && !query.with_attributes {
            return Ok(None);
        }
        self.section(source, item, content).await.map(Some)
    }

    /// Adds its bytes to the item of a section.
    async fn section(
        &mut self,
        source: Source,
        mut item: Item,
        content: &mut Content,
    ) -> Result<Item, ReadError> {
        let Kind::File(section) = &mut item.kind else {
            return Ok(item);
        };
        let end = section.size.min(section.offset + SECTION_BYTES_MAX as u64);
        item.content = match content.read(&source, section.offset..end).await {
            Err(error)
                if error.is_damage()
                    && matches!(self.request.audience, Audience::User | Audience::Guest) =>
            {
                return Ok(Item::new(item.path, Kind::Damaged(error.message)));
            }
            read => read?,
        };
        section.length = item.content.len();
        if end < section.size {
            let mut rest = *section;
            rest.offset = end;
            let mut next = Item::new(&item.path, Kind::File(rest));
            next.details.is_uploaded = item.details.is_uploaded;
            self.sending = Some((source, next));
        }
        Ok(item)
    }

    /// Records an item as the last one, and removes its attributes unless the query asks for them.
    fn finish(&mut self, mut item: Item) -> Item {
        if let (Kind::Directory, Some(attributes)) = (&item.kind, &item.attributes) {
            let path = unescape(&item.path);
            self.folders.retain(|(folder, _)| path.starts_with(folder));
            // The permissions of the working directory are not the choice of the job.
            if path.components().count() > 1 {
                self.folders
                    .push((path, allowed_by_folder(attributes.mode)));
            }
        }
        if !self.request.query.with_attributes {
            item.attributes = None;
        }
        self.last = Some(item.path.clone());
        item
    }

    fn end(&mut self) -> Option<Item> {
        if self.last.is_some() || !self.request.query.logs.is_empty() {
            return None;
        }
        Some(self.finish(Item::new(&self.request.path, Kind::Absent)))
    }
}

impl Item {
    /// Completes an item of a copy that has no attributes, if the node has the same at its path.
    fn take_attributes_of(&mut self, of_node: Option<Item>) {
        let Some(Item {
            kind,
            attributes: Some(attributes),
            ..
        }) = of_node
        else {
            return;
        };
        let is_same = match &self.kind {
            Kind::File(section) => {
                attributes.kind == primitives::FileKind::File && attributes.size == section.size
            }
            other => *other == kind,
        };
        if is_same {
            self.attributes = Some(attributes);
        }
    }
}

impl From<ReadError> for Interruption {
    fn from(error: ReadError) -> Interruption {
        Interruption::Other(error)
    }
}
