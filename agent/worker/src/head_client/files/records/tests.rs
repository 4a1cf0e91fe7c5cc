//! Keeping changes no answer: for random trees with uploads, what a head makes of a copy and of the
//! records of this node equals the node's own lists, files and archives. Needs root.

mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Result, ensure};
use futures_util::TryStreamExt;
use model::files::FileEntry;
use model::files::kept::index::Omission;
use model::files::kept::{KeepStatus, paths_error};
use model::files::record::{Extent, Position, RecordQuery, Tail};
use model::users::FileRoot;
use results::node::FileRef;
use results::read::{Answer, Attempt, Audience, Follower, Request};
use results::store::{Memory, Stores};
use results::{ErrorKind, Item, Kind, Log, Results};
use safepath::{Format, escape};
use simulation::memory_log::{MemoryLog, OWNER, spec};
use simulation::rng::Rng;
use simulation::seeds::for_each_seed;
use transport::message::{ArchiveKind, LogStream};

use self::node::{Connection, Node};
use super::parse_path;
use crate::head_client::files::{download, to_file_entry};

/// Small, so that lists have several pages.
const PAGE: usize = 3;

struct Case {
    rng: Rng,
    node: Arc<Node>,
    log: Arc<MemoryLog>,
    store: Arc<Memory>,
    attempt: Attempt,
    /// The paths that are requested.
    paths: BTreeSet<String>,
    /// Where streams resume.
    resume: Position,
}

#[derive(PartialEq, Debug)]
enum Reply {
    Items(Vec<Item>),
    List(Vec<FileEntry>),
    File(u64, Vec<u8>),
    Archive(Vec<u8>),
    Refused(String),
}

/// By path and way of reading.
type Replies = BTreeMap<(String, &'static str), Reply>;

#[test]
fn keeping_changes_no_answer_and_what_is_not_kept_is_named() {
    run(120, 4, async |mut case| {
        let before = case.read_all().await;
        for _ in 0..2 {
            case.keep().await?;
            compare(&before, &case.read_all().await)?;
        }
        case.node.is_down.store(true, Ordering::Relaxed);
        for path in &case.paths {
            case.check_without_node(path, &before).await?;
        }
        Ok(())
    });
}

#[test]
fn damaged_copy_changes_no_answer_and_is_repaired() {
    run(60, 4, async |mut case| {
        let before = case.read_all().await;
        case.keep().await?;
        let intact = case.store.contents().clone();
        let key = case.rng.pick(&Vec::from_iter(intact.keys())).unwrap();
        case.store.contents().insert(key.clone(), "damaged".into());
        compare(&before, &case.read_all().await)?;
        case.head().settle(case.attempt.id.task.job).await?;
        ensure!(*case.store.contents() == intact, "{key} is not repaired");
        Ok(())
    });
}

fn run(cases: u64, version: u8, property: impl AsyncFn(Case) -> Result<()> + Sync) {
    for_each_seed("worker", cases, |seed| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()?;
        runtime.block_on(property(Case::new(seed, version)))
    });
}

fn compare(before: &Replies, after: &Replies) -> Result<()> {
    for (way, reply) in before {
        if after[way] != *reply {
            let [old, new] = [reply, &after[way]].map(|reply| match reply {
                Reply::Archive(bytes) => bytes.escape_ascii().to_string().replace("\\x00", ""),
                other => format!("{other:?}"),
            });
            let equal = old
                .chars()
                .zip(new.chars())
                .take_while(|(one, other)| one == other)
                .count();
            let [old, new] = [old, new].map(|text| {
                String::from_iter(text.chars().skip(equal.saturating_sub(300)).take(700))
            });
            anyhow::bail!("{way:?} was\n{old}\nand is\n{new}");
        }
    }
    Ok(())
}

impl Case {
    fn new(seed: u64, version: u8) -> Case {
        let mut rng = Rng::new(seed);
        let node = Node::new(&mut rng);
        let log = MemoryLog::new(version);
        let attempt = Attempt {
            is_published: false,
            node: log.add_node("n1"),
            id: log.submit(spec()).task_at(0).attempt(1),
        };
        assert!(log.run(attempt.id.task, attempt.node));
        let mut any = || escape(rng.pick(&node.paths).unwrap().as_os_str().as_bytes());
        let paths = [
            String::new(),
            "work".into(),
            "work/out".into(),
            any(),
            any(),
            any(),
            any() + "/a",
        ]
        .into();
        let resume = Position {
            path: any(),
            offset: 3,
        };
        Case {
            rng,
            node: Arc::new(node),
            log,
            store: Arc::default(),
            attempt,
            paths,
            resume,
        }
    }

    /// A head with an empty cache.
    fn head(&self) -> Results {
        let stores = Stores {
            heads: self.store.clone(),
            bucket: None,
        };
        Results::new(
            self.log.clone(),
            Arc::new(Connection(self.node.clone())),
            stores,
        )
    }

    async fn keep(&mut self) -> Result<()> {
        let job = self.attempt.id.task.job;
        let any = escape(
            self.rng
                .pick(&self.node.paths)
                .unwrap()
                .as_os_str()
                .as_bytes(),
        );
        let any = any
            .strip_prefix("work/")
            .filter(|path| paths_error(&[path.to_string()]).is_none());
        let paths = [
            self.rng.choose([".", "out", "out", "a"]),
            any.unwrap_or("in"),
        ];
        ensure!(self.log.keep(job, &paths.map(String::from).into()));
        self.head().settle(job).await?;
        let kept = self.log.state().kept_job(job).unwrap().clone();
        ensure!(kept.status == KeepStatus::Done, "{kept:?}");
        Ok(())
    }

    /// Whatever was delivered before is delivered again, or is named.
    async fn check_without_node(&self, path: &str, before: &Replies) -> Result<()> {
        let state = self.log.state();
        let kept = state.kept_job(self.attempt.id.task.job).unwrap();
        let is_covered = results::paths::covers(kept, path);
        let Reply::Items(all) = &before[&(path.into(), "download")] else {
            unreachable!("a download has items");
        };
        let after = match self
            .items(path, RecordQuery::default(), Audience::User)
            .await
        {
            Err(error) if !is_covered && error.kind == ErrorKind::NodeUnavailable => return Ok(()),
            read => read?,
        };
        let mut is_input = false;
        let mut lacks_any = false;
        for item in all
            .iter()
            .filter(|item| item.problem().is_none() && item.kind != Kind::Absent)
        {
            if !matches!(item.kind, Kind::File(section) if section.offset > 0) {
                is_input = item.details.is_input || item.path == "work/cmd.sh";
            }
            let is_same = |other: &Item| {
                (&other.path, &other.kind, &other.content)
                    == (&item.path, &item.kind, &item.content)
            };
            let names_it = |other: &Item| match other.kind {
                Kind::NotKept(Omission::OthersBelow, _) if other.path.is_empty() => {
                    !item.path.starts_with("work/")
                }
                Kind::NotKept(..) => Path::new(&item.path).starts_with(&other.path),
                _ => false,
            };
            if !after.iter().any(is_same) {
                lacks_any = true;
                // A link that is itself a kept path is refused, and makes the copy incomplete.
                let is_refused = matches!(item.kind, Kind::Link(_))
                    && after
                        .iter()
                        .any(|other| other.path == item.path && other.problem().is_some());
                let is_kept = !is_input && results::paths::covers(kept, &item.path);
                ensure!(
                    is_refused || !is_kept && after.iter().any(names_it),
                    "{path}: {} is missing silently of {:?}",
                    item.path,
                    kept.request.paths
                );
            }
        }
        if all[0].kind == Kind::Directory && all.get(1).is_none_or(|second| second.path != path) {
            let Reply::Archive(tar) = self.archive(path, ArchiveKind::Tar).await else {
                anyhow::bail!("{path} has no archive");
            };
            if lacks_any {
                ensure!(
                    tar.windows(12).any(|name| name == b"god.left-out"),
                    "the archive of {path} looks complete"
                );
            } else if is_covered {
                ensure!(
                    Reply::Archive(tar) == before[&(path.into(), "tar")],
                    "the archive of {path} differs"
                );
                ensure!(
                    self.list(path).await == before[&(path.into(), "list")],
                    "the list of {path} differs"
                );
            }
        }
        Ok(())
    }

    async fn read_all(&self) -> Replies {
        let plain = RecordQuery::default;
        let following = || RecordQuery {
            follows_links: true,
            ..plain()
        };
        let mut replies = Replies::new();
        for path in &self.paths {
            let mut streams = vec![
                ("download", plain(), Audience::User),
                ("guest", plain(), Audience::Guest),
                ("followed", following(), Audience::User),
                ("followed for a guest", following(), Audience::Guest),
                (
                    "written",
                    RecordQuery {
                        only_written: true,
                        extent: Extent::Names,
                        ..plain()
                    },
                    Audience::User,
                ),
            ];
            if Path::new(&self.resume.path).starts_with(path) {
                streams.push((
                    "resumed",
                    RecordQuery {
                        resume: Some(self.resume.clone()),
                        ..plain()
                    },
                    Audience::User,
                ));
            }
            if path.is_empty() {
                let logs = vec![LogStream::Stdout, LogStream::Stderr];
                streams.push((
                    "logs",
                    RecordQuery {
                        logs,
                        tail: Some(Tail {
                            lines: 2,
                            bytes: 99,
                        }),
                        ..plain()
                    },
                    Audience::User,
                ));
            }
            let mut put = |way, reply| replies.insert((path.clone(), way), reply);
            for (way, query, audience) in streams {
                put(
                    way,
                    Reply::Items(self.items(path, query, audience).await.unwrap()),
                );
            }
            put("list", self.list(path).await);
            put("file", self.open(path).await);
            put("tar", self.archive(path, ArchiveKind::Tar).await);
            put("zip", self.archive(path, ArchiveKind::Zip).await);
        }
        replies
    }

    async fn items(
        &self,
        path: &str,
        query: RecordQuery,
        audience: Audience,
    ) -> Result<Vec<Item>, results::ReadError> {
        let request = Request {
            requester: OWNER.into(),
            owner: OWNER.into(),
            path: path.into(),
            query,
            audience,
        };
        let mut reader = Follower::new(&self.head(), request);
        reader.request(&[self.attempt], true).await;
        let mut items = Vec::new();
        while let Some(item) = reader.next(self.attempt).await? {
            items.push(item);
        }
        Ok(items)
    }

    async fn list(&self, path: &str) -> Reply {
        let mut entries = Vec::<FileEntry>::new();
        loop {
            let after = entries.last().map(|last| last.name.as_str());
            let Answer::Found(page) = self
                .head()
                .list(&self.file(path), Audience::User, after, PAGE)
                .await
                .unwrap()
            else {
                return self.ask_node(path, |root, path| {
                    Ok(Reply::List(
                        root.list(path, None, 99)?
                            .entries
                            .iter()
                            .map(to_file_entry)
                            .collect(),
                    ))
                });
            };
            assert_eq!(page.missing, [""; 0], "a list lacks files");
            entries.extend(page.entries);
            if !page.more {
                return Reply::List(entries);
            }
        }
    }

    async fn open(&self, path: &str) -> Reply {
        match self.head().open(&self.file(path), Audience::User).await {
            Ok(Answer::Found(file)) => Reply::File(
                file.version,
                file.read(0, u64::MAX)
                    .try_collect::<Vec<_>>()
                    .await
                    .unwrap()
                    .concat(),
            ),
            Ok(Answer::AskNode(_)) => self.ask_node(path, |root, path| {
                let mut file = root.open_file(path)?.file;
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes).unwrap();
                Ok(Reply::File(
                    download::version(&file.metadata().unwrap()),
                    bytes,
                ))
            }),
            Err(error) => Reply::Refused(error.message),
        }
    }

    async fn archive(&self, path: &str, kind: ArchiveKind) -> Reply {
        match self.head().archive(&self.file(path), kind).await.unwrap() {
            Answer::Found(archive) => Reply::Archive(
                archive
                    .into_stream()
                    .try_collect::<Vec<_>>()
                    .await
                    .unwrap()
                    .concat(),
            ),
            Answer::AskNode(_) => self.ask_node(path, |root, path| {
                let format = if kind == ArchiveKind::Zip {
                    Format::Zip
                } else {
                    Format::Tar
                };
                let mut bytes = Vec::new();
                root.archive(path, format, &mut bytes, u64::MAX)?;
                Ok(Reply::Archive(bytes))
            }),
        }
    }

    fn ask_node(
        &self,
        path: &str,
        ask: impl Fn(&safepath::Root, &Path) -> Result<Reply, safepath::PathError>,
    ) -> Reply {
        if self.node.is_down.load(Ordering::Relaxed) {
            return Reply::Refused("it is down".into());
        }
        let reply = ask(&self.node.root(), &parse_path(path).unwrap());
        reply.unwrap_or_else(|error| Reply::Refused(error.to_string()))
    }

    fn file(&self, path: &str) -> FileRef {
        FileRef {
            is_published: false,
            requester: OWNER.into(),
            attempt: self.attempt.id,
            node: self.attempt.node,
            owner: OWNER.into(),
            path: path.into(),
            root: FileRoot::Attempt,
        }
    }
}
