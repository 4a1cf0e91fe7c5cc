//! Replaces a link that leaves the requested path by its target in the working directory.
//!
//! No node follows a link. The target is requested by its own path, so it passes the same checks as
//! any file, and comes from the kept copy if that has it. Paths are escaped throughout.

use std::path::Path;

use model::AttemptId;
use model::files::kept::index::Omission;
use model::files::record::{Extent, Position, RecordQuery};
use notation::result_paths::stays_inside;

use super::reader::Reader;
use super::{Attempt, Audience, Request};
use crate::cluster::Results;
use crate::error::ReadError;
use crate::item::{Item, Kind};
use crate::paths::{LINK_DEPTH_MAX, WORK, link_target};

/// Links that are followed in one attempt. Links to folders of links multiply.
const FOLLOWED_MAX: usize = 100_000;

/// A [`Reader`] that follows links if its query has `follows_links`. A link that it cannot follow
/// stays a link, which its receiver refuses.
pub struct Follower {
    reader: Reader,
    /// The targets that are being read, each reached from the one before it.
    targets: Vec<Target>,
    resume: Option<(AttemptId, Position)>,
    /// The attempt of the last item, and the links that were followed in it.
    reading: Option<AttemptId>,
    followed: usize,
}

struct Target {
    reader: Reader,
    /// The real path of the link.
    link: String,
    /// The path at which the target is delivered.
    shown: String,
    /// Whether the link is an upload, once that has mattered.
    is_link_uploaded: Option<bool>,
    /// True once an input in it was left out.
    has_withheld: bool,
}

/// A link, and the real path of what is to be read through it.
struct Detour {
    link: String,
    target: String,
}

impl Follower {
    /// Sends no request yet.
    pub fn new(results: &Results, mut request: Request) -> Follower {
        request.query.follows_links &= below(&request.path, WORK).is_some();
        Follower {
            reader: Reader::new(results, request),
            targets: Vec::new(),
            resume: None,
            reading: None,
            followed: 0,
        }
    }

    /// See [`Reader::request`].
    pub async fn request(&mut self, attempts: &[Attempt], resumes: bool) {
        if resumes {
            let first = attempts.first().map(|attempt| attempt.id);
            self.resume = first.zip(self.reader.request.query.resume.clone());
        }
        self.reader.request(attempts, resumes).await;
    }

    /// See [`Reader::must_wait`].
    pub fn must_wait(&self, attempt: AttemptId) -> bool {
        self.innermost().must_wait(attempt)
    }

    /// See [`Reader::next`].
    pub async fn next(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        if self.reading.replace(attempt.id) != Some(attempt.id) {
            self.targets.clear();
            self.followed = 0;
        }
        loop {
            let reader = match self.targets.last_mut() {
                Some(target) => &mut target.reader,
                None => &mut self.reader,
            };
            let Some(mut item) = reader.next(attempt).await? else {
                if self.targets.pop().is_none() {
                    return Ok(None);
                }
                continue;
            };
            if !self.reader.request.query.follows_links {
                return Ok(Some(item));
            }
            let detour = match item.kind {
                Kind::Absent | Kind::Unreadable(_) => {
                    Box::pin(self.link_above(&item, attempt)).await
                }
                _ => self.leaving_link(&mut item),
            };
            match detour {
                Some(detour) if self.can_follow(&detour) => {
                    Box::pin(self.follow(detour, &item, attempt)).await
                }
                _ if self.targets.is_empty() => return Ok(Some(item)),
                // A node ends a withheld input with this, and the link is named already.
                _ if item.kind == Kind::Absent
                    && self.targets[0].has_withheld
                    && self.targets[0].is_link_uploaded == Some(false) => {}
                _ if item.is_input() && self.reader.request.query.only_written => {
                    if let Some(note) = Box::pin(self.withhold(attempt)).await? {
                        return Ok(Some(note));
                    }
                }
                _ => return Box::pin(self.deliver(item, attempt)).await.map(Some),
            }
        }
    }

    fn innermost(&self) -> &Reader {
        self.targets
            .last()
            .map_or(&self.reader, |target| &target.reader)
    }

    /// A link that leaves the folder only to enter it again is shortened instead.
    fn leaving_link(&self, item: &mut Item) -> Option<Detour> {
        // A consumer gets no inputs, so the link would lead nowhere.
        let is_loose = self.reader.request.audience == Audience::Consumer && item.leads_to_input();
        let Kind::Link(text) = &mut item.kind else {
            return None;
        };
        let top = &self.innermost().request.path;
        let depth = below(&item.path, top)?.matches('/').count();
        if !is_loose && stays_inside(Path::new(text), depth) {
            return None;
        }
        let target = link_target(&item.path, text)?;
        if !is_loose
            && depth > 0
            && let Some(rest) = below(&target, top)
        {
            *text = format!(".{}{rest}", "/..".repeat(depth - 1));
            return None;
        }
        Some(Detour {
            link: item.path.clone(),
            target,
        })
    }

    /// The link among the folders of a requested path that could not be read.
    async fn link_above(&mut self, item: &Item, attempt: Attempt) -> Option<Detour> {
        if item.path != self.innermost().request.path {
            return None;
        }
        for (end, _) in item.path.match_indices('/').skip(1) {
            let (folder, rest) = item.path.split_at(end);
            match self.look_at(folder, attempt).await.ok()?.kind {
                Kind::Directory => {}
                Kind::Link(text) => {
                    return Some(Detour {
                        link: folder.into(),
                        target: link_target(folder, &text)? + rest,
                    });
                }
                _ => break,
            }
        }
        None
    }

    async fn look_at(&mut self, path: &str, attempt: Attempt) -> Result<Item, ReadError> {
        let query = RecordQuery {
            extent: Extent::Children,
            marks_uploads: true,
            follows_links: true,
            ..RecordQuery::default()
        };
        let request = Request {
            path: path.into(),
            query,
            ..self.reader.request.clone()
        };
        self.reader.for_target(request).first(attempt).await
    }

    /// False beyond the limits, and for a folder that would contain itself.
    fn can_follow(&self, detour: &Detour) -> bool {
        let mut links = self
            .targets
            .iter()
            .map(|target| &target.link)
            .chain([&detour.link]);
        self.targets.len() < LINK_DEPTH_MAX
            && self.followed < FOLLOWED_MAX
            && links.all(|link| below(link, &detour.target).is_none())
    }

    /// Begins to read a target in place of an item.
    async fn follow(&mut self, detour: Detour, item: &Item, attempt: Attempt) {
        let shown = self.shown(&item.path);
        let mut request = Request {
            path: detour.target,
            ..self.reader.request.clone()
        };
        request.query.names_inputs = request.query.only_written;
        if request.audience == Audience::Consumer {
            // It needs the bytes of inputs too.
            request.audience = Audience::User;
        }
        if let Some((resumed, at)) = &self.resume
            && *resumed == attempt.id
            && let Some(rest) = below(&at.path, &shown)
        {
            request.query.resume = Some(Position {
                path: format!("{}{rest}", request.path),
                offset: at.offset,
            });
        }
        let mut reader = self.reader.for_target(request);
        reader.request(&[attempt], true).await;
        self.followed += 1;
        self.targets.push(Target {
            reader,
            link: detour.link,
            shown,
            is_link_uploaded: None,
            has_withheld: false,
        });
    }

    /// Says once for a link of the job that it leads to inputs. Guests must not learn their names.
    async fn withhold(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        let is_said = std::mem::replace(&mut self.targets[0].has_withheld, true);
        if is_said || self.is_link_uploaded(attempt).await? {
            return Ok(None);
        }
        let shown = &self.targets[0].shown;
        let reason = format!("{shown} is a link to inputs of the job, which are left out");
        Ok(Some(Item::new(shown, Kind::Unreadable(reason))))
    }

    /// Moves an item of a target to the place of its link.
    async fn deliver(&mut self, mut item: Item, attempt: Attempt) -> Result<Item, ReadError> {
        let shown = self.shown(&item.path);
        let top = &self.innermost().request.path;
        let depth = below(&item.path, top)
            .unwrap_or_default()
            .matches('/')
            .count();
        match &item.kind {
            Kind::Absent => {
                let reason = format!("{shown} is a link to {top}, which the job has not written");
                item.kind = Kind::Unreadable(reason);
            }
            // At its new place, it could lead to another file.
            Kind::Link(text) if !stays_inside(Path::new(text), depth) => {
                let reason = format!("{shown}: this link leads out of the folder, to {text:.200}");
                item.kind = Kind::Unreadable(reason);
            }
            _ => {}
        }
        // A job that links an input into its results wants it there, as if it had copied it.
        if item.is_input() && !self.is_link_uploaded(attempt).await? {
            item.details.is_input = false;
            if let Kind::NotKept(omission, _) = &mut item.kind {
                *omission = Omission::Other;
            }
        }
        item.path = shown;
        Ok(item)
    }

    /// True if the job has not made the first of the links that are being followed.
    async fn is_link_uploaded(&mut self, attempt: Attempt) -> Result<bool, ReadError> {
        if let Some(known) = self.targets[0].is_link_uploaded {
            return Ok(known);
        }
        let path = self.targets[0].link.clone();
        let link = self.look_at(&path, attempt).await?;
        self.targets[0].is_link_uploaded = Some(link.details.is_uploaded);
        Ok(link.details.is_uploaded)
    }

    /// Where a path of the innermost reader is delivered.
    fn shown(&self, path: &str) -> String {
        let Some(target) = self.targets.last() else {
            return path.into();
        };
        let rest = below(path, &target.reader.request.path).unwrap_or_default();
        format!("{}{rest}", target.shown)
    }
}

/// What follows `top` in a path that is, or is in, it: nothing, or a slash and names.
fn below<'a>(path: &'a str, top: &str) -> Option<&'a str> {
    path.strip_prefix(top)
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
}
