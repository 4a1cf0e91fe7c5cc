//! The entries that a copy has for one request and one attempt, in the order of their paths.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::AttemptId;
use model::files::kept::index::{Entry, EntryKind, Omission, TaskEntry};
use model::files::record::{Extent, SCRIPT_PATH, log_name};
use model::jobs::spec::Program;
use notation::result_paths::unescape;

use super::{Audience, Request};
use crate::copy::{StoredCopy, Walk};
use crate::error::ReadError;
use crate::paths::{WORK, overlap};

pub(super) struct Selection {
    pub(super) copy: Arc<StoredCopy>,
    /// Of two entries with one path, that of the earlier list counts.
    lists: Vec<List>,
    /// True if the requested path is, or is in, a kept one.
    pub(super) is_covered: bool,
    /// True if the node may have something to add.
    pub(super) needs_node: bool,
    /// The paths whose written files the node need not send.
    pub(super) complete: Vec<String>,
    /// True if folders whose inputs are not named get an entry that says so.
    warns_of_inputs: bool,
}

pub(super) struct Selected {
    pub(super) path: PathBuf,
    pub(super) entry: Entry,
    /// False if it only describes what is around the kept paths.
    pub(super) is_kept: bool,
}

/// Entries in the order of their paths.
#[derive(Default)]
struct List {
    ready: VecDeque<Selected>,
    /// Yields further ones.
    walk: Option<Walk>,
    is_kept: bool,
}

impl Selection {
    /// `None` if the copy has nothing for this request. `is_edited` says that files were added to
    /// the job after its end.
    pub(super) async fn new(
        copy: Arc<StoredCopy>,
        attempt: AttemptId,
        request: &Request,
        is_edited: bool,
    ) -> Result<Option<Selection>, ReadError> {
        let task = copy.task(attempt.task.index).await?;
        let Some(mut task) = task.filter(|task| task.attempt == attempt.number) else {
            return Ok(None);
        };
        // Version 3 has trees inside others. These are the older and more complete ones.
        task.trees
            .sort_by_key(|(top, _)| std::cmp::Reverse(top.len()));
        let mut selection = Selection {
            copy,
            lists: Vec::new(),
            is_covered: true,
            needs_node: false,
            complete: Vec::new(),
            warns_of_inputs: request.wants_inputs() && request.audience != Audience::Copier,
        };
        if request.query.logs.is_empty() {
            selection.add_files(&task, request, is_edited).await?;
        } else {
            selection.add_logs(&task, request).await?;
        }
        Ok((!selection.lists.is_empty()).then_some(selection))
    }

    /// The next entry; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Selected>, ReadError> {
        for list in &mut self.lists {
            list.fill(&self.copy).await?;
        }
        let fronts = self.lists.iter().enumerate().filter_map(|(place, list)| {
            let next = list.ready.front()?;
            Some((
                &next.path,
                matches!(next.entry.kind, EntryKind::Unreadable(_)),
                place,
            ))
        });
        let Some((.., chosen)) = fronts.min() else {
            return Ok(None);
        };
        let Some(mut next) = self.lists[chosen].ready.pop_front() else {
            return Ok(None);
        };
        for (place, list) in self.lists.iter_mut().enumerate() {
            if place != chosen
                && let Some(other) = list.ready.pop_front_if(|other| other.path == next.path)
                && !next.is_kept
            {
                next.entry.attributes = next.entry.attributes.or(other.entry.attributes);
            }
        }
        let is_bare = next.entry.kind == EntryKind::Directory && next.entry.attributes.is_none();
        if is_bare && self.warns_of_inputs {
            self.warn_of_inputs(chosen, &next);
        }
        Ok(Some(next))
    }

    async fn add_logs(&mut self, task: &TaskEntry, request: &Request) -> Result<(), ReadError> {
        let names = Vec::from_iter(request.query.logs.iter().map(|log| log_name(*log)));
        let resumed = request.query.resume.as_ref().map(|at| at.path.as_str());
        let first = names.iter().position(|name| Some(*name) == resumed);
        let mut logs = List::default();
        for name in &names[first.unwrap_or(0)..] {
            let Some((_, tree)) = task.trees.iter().find(|(top, _)| top == name) else {
                return Ok(());
            };
            if let Some((path, entry)) = Walk::new(*tree, Path::new(name)).next(&self.copy).await? {
                // Two logs are not in the order of their paths, which a merge needs.
                self.needs_node =
                    names.len() == 1 && matches!(entry.kind, EntryKind::Unreadable(_));
                logs.ready.push_back(Selected {
                    path,
                    entry,
                    is_kept: true,
                });
            }
        }
        self.lists.push(logs);
        Ok(())
    }

    async fn add_files(
        &mut self,
        task: &TaskEntry,
        request: &Request,
        is_edited: bool,
    ) -> Result<(), ReadError> {
        let path = unescape(&request.path);
        let has_gap = self.copy.summary.gap.is_some();
        let mut folders = BTreeSet::new();
        let mut refused = Vec::new();
        self.is_covered = false;
        self.needs_node = true;
        for (name, tree) in &task.trees {
            let top = Path::new(name);
            if !overlap(&path, top) {
                continue;
            }
            if !has_gap && request.query.extent == Extent::Content {
                self.complete.push(name.clone());
            }
            let first = Walk::new(*tree, &path).next(&self.copy).await?;
            let first = first.map(|(_, entry)| entry.kind);
            let mut list = List::of_tree(*tree, request, true);
            if !path.starts_with(top) {
                match first {
                    // Neither it nor the folders above it need exist.
                    Some(EntryKind::Unreadable(_)) => {
                        refused.push(List::of_tree(*tree, request, false))
                    }
                    Some(_) => {
                        folders.extend(top.ancestors().skip(1));
                        self.lists.push(list);
                    }
                    None => {}
                }
                continue;
            }
            let is_partial = task
                .partial
                .as_ref()
                .is_none_or(|partial| partial.iter().any(|part| overlap(&path, &unescape(part))));
            self.is_covered = true;
            self.needs_node = match first {
                Some(EntryKind::File(_)) => false,
                Some(EntryKind::Link(_)) if request.query.follows_links => false,
                Some(EntryKind::Link(_)) => {
                    let reason = format!("`{}` is a symbolic link", request.path);
                    list = List::default();
                    list.ready.push_back(Selected {
                        is_kept: true,
                        ..note(&request.path, EntryKind::Unreadable(reason))
                    });
                    true
                }
                // The node tells a missing path from one that is invalid or leads through a link.
                None if path != top => true,
                Some(_) | None => is_partial && (request.wants_inputs() || has_gap),
            };
            self.lists.push(list);
            return Ok(());
        }
        if !self.lists.is_empty() {
            self.lists.extend(refused);
            self.add_folders(&folders, request, task.outline.is_some() && !is_edited);
            self.lists
                .extend(task.outline.map(|tree| List::of_tree(tree, request, false)));
        }
        Ok(())
    }

    /// Adds the folders between the requested path and the kept ones.
    fn add_folders(&mut self, folders: &BTreeSet<&Path>, request: &Request, is_outlined: bool) {
        let top = unescape(&request.path);
        let from = resumed_path(request);
        let mut list = List::default();
        for folder in folders {
            let Ok(below) = folder.strip_prefix(&top) else {
                continue;
            };
            let depth = below.components().count();
            if depth > depth_max(request) || *folder < from && !from.starts_with(folder) {
                continue;
            }
            let name = folder.to_string_lossy();
            list.ready.push_back(note(&name, EntryKind::Directory));
            if depth < depth_max(request) && !(is_outlined && name == WORK) {
                list.ready
                    .push_back(note(&name, EntryKind::NotKept(Omission::OthersBelow)));
            }
        }
        self.lists.push(list);
    }

    /// Copies of version 3, and those of tasks that have written nothing, do not name inputs.
    fn warn_of_inputs(&mut self, list: usize, folder: &Selected) {
        let spec = &self.copy.manifest.job.spec;
        let given = spec.attachments();
        let has_inputs = !given.files.is_empty() || !given.lineage().inputs.is_empty();
        let is_work = folder.is_kept && folder.entry.path == WORK;
        if folder.entry.is_uploaded || is_work && has_inputs {
            let warning = note(
                &folder.entry.path,
                EntryKind::NotKept(Omission::InputsBelow),
            );
            self.lists[list].ready.push_front(warning);
        }
        if is_work && matches!(spec.program, Program::Script { .. }) {
            self.lists.push(List {
                ready: [note(SCRIPT_PATH, EntryKind::NotKept(Omission::Script))].into(),
                ..List::default()
            });
        }
    }
}

impl List {
    fn of_tree(tree: u64, request: &Request, is_kept: bool) -> List {
        let mut walk = Walk::new(tree, &unescape(&request.path));
        walk.from = resumed_path(request);
        walk.depth_max = depth_max(request);
        List {
            ready: VecDeque::new(),
            walk: Some(walk),
            is_kept,
        }
    }

    async fn fill(&mut self, copy: &StoredCopy) -> Result<(), ReadError> {
        if self.ready.is_empty()
            && let Some(walk) = &mut self.walk
        {
            let is_kept = self.is_kept;
            match walk.next(copy).await? {
                Some((path, entry)) => self.ready.push_back(Selected {
                    path,
                    entry,
                    is_kept,
                }),
                None => self.walk = None,
            }
        }
        Ok(())
    }
}

/// An entry that is not stored.
fn note(path: &str, kind: EntryKind) -> Selected {
    Selected {
        path: unescape(path),
        entry: Entry {
            tree: 0,
            path: path.into(),
            kind,
            is_uploaded: false,
            attributes: None,
        },
        is_kept: false,
    }
}

fn resumed_path(request: &Request) -> PathBuf {
    let resume = request.query.resume.as_ref();
    resume.map(|at| unescape(&at.path)).unwrap_or_default()
}

fn depth_max(request: &Request) -> usize {
    match request.query.extent {
        Extent::Children => 1,
        Extent::Content | Extent::Names => usize::MAX,
    }
}
