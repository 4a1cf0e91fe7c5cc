//! A node with the directory of one attempt, which has random uploads and results.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use model::files::record::{RecordKind, RecordQuery, log_name};
use results::node::{FileRef, Frames, Nodes};
use results::{ErrorKind, ReadError};
use safepath::{Credentials, Root, as_user};
use simulation::rng::Rng;
use tokio::sync::mpsc;

use super::super::{Writer, parse_path};
use crate::files::given::Given;
use crate::files::uploaded::Uploaded;

const USER: u32 = 65_534;
/// Names whose order differs once they are escaped, or that an archive must encode.
const NAMES: [&[u8]; 12] = [
    b"out",
    b"in",
    b"a",
    b"a.b",
    b"a b",
    b"a\nb",
    b"a\\b",
    b"\xff",
    b"10%FBS.csv",
    b"C:",
    b"\xc3\xbc",
    &[b'n'; 120],
];

pub(super) struct Node {
    pub(super) is_down: AtomicBool,
    /// All that is below the directory of the attempt.
    pub(super) paths: Vec<PathBuf>,
    dir: tempfile::TempDir,
    given: Vec<u8>,
}

pub(super) struct Connection(pub(super) Arc<Node>);

impl Node {
    pub(super) fn new(rng: &mut Rng) -> Node {
        let mut node = Node {
            is_down: AtomicBool::new(false),
            paths: Vec::new(),
            dir: tempfile::tempdir().unwrap(),
            given: Vec::new(),
        };
        fs::create_dir_all(node.path("work".as_ref())).unwrap();
        node.finish("work".into(), 0o700);
        node.fill(rng, "work".as_ref(), false);
        let work = Root::open(&node.path("work".as_ref()), ids()).unwrap();
        Uploaded::record(&work, &node.dir.path().join("uploaded")).unwrap();
        Given::record(
            &node.root(),
            &node.dir.path().join("given"),
            crate::files::Durability::Now,
        )
        .unwrap();
        node.given = fs::read(node.dir.path().join("given")).unwrap();
        for name in ["work/cmd.sh", "stdout.log", "stderr.log", "summary.json"] {
            fs::write(node.path(name.as_ref()), "line\n".repeat(rng.index(4))).unwrap();
            node.finish(name.into(), 0o640);
        }
        node.fill(rng, "work".as_ref(), true);
        node
    }

    pub(super) fn root(&self) -> Root {
        Root::open(&self.path("".as_ref()), ids()).unwrap()
    }

    pub(super) fn path(&self, path: &Path) -> PathBuf {
        self.dir.path().join("attempt").join(path)
    }

    /// Uploads have nothing that their owner cannot read.
    fn fill(&mut self, rng: &mut Rng, dir: &Path, is_job: bool) {
        for _ in 0..rng.index(9_usize.saturating_sub(2 * dir.iter().count())) + 1 {
            let names = if rng.chance(40) { &NAMES[..3] } else { &NAMES };
            let path = dir.join(OsStr::from_bytes(rng.pick(names).unwrap()));
            let real = self.path(&path);
            let mut mode = rng.choose([0o644, 0o644, 0o600, 0o755, 0o4750]);
            match (real.symlink_metadata(), rng.below(100)) {
                (Ok(found), _) if found.is_dir() => {
                    self.fill(rng, &path, is_job);
                    continue;
                }
                (Ok(found), _) if !found.is_file() => continue,
                (Err(_), 0..40) => {
                    fs::create_dir(&real).unwrap();
                    mode = rng.choose([0o755, 0o700, 0o750, 0o2775]);
                    if rng.chance(85) {
                        self.fill(rng, &path, is_job);
                    }
                }
                (Err(_), 40..48) => symlink(
                    rng.choose(["a", "../in", "/etc", "/mnt/go-docker/out"]),
                    &real,
                )
                .unwrap(),
                (Err(_), 48) if is_job => {
                    nix::unistd::mkfifo(&real, nix::sys::stat::Mode::S_IRWXU).unwrap()
                }
                _ => write_file(rng, &real),
            }
            self.finish(path, if is_job && rng.chance(2) { 0 } else { mode });
        }
    }

    fn finish(&mut self, path: PathBuf, mode: u32) {
        let real = self.path(&path);
        lchown(&real, Some(USER), Some(USER)).unwrap();
        if !real.is_symlink() {
            fs::set_permissions(&real, Permissions::from_mode(mode)).unwrap();
        }
        self.paths.push(path);
    }

    fn send(&self, mut writer: Writer, path: &Path) {
        let query = writer.query.clone();
        writer.given = Some(Given::of_list(self.given.clone()));
        if query.marks_uploads {
            writer.uploaded = Uploaded::open(&self.dir.path().join("uploaded")).unwrap();
        }
        let root = self.root();
        let sent = if query.logs.is_empty() {
            as_user(&ids(), || {
                writer.tree(&root, path, &["/mnt/go-docker".into()])
            })
            .unwrap()
        } else {
            let open = |log| File::open(self.path(log_name(log).as_ref())).map(Some);
            writer.logs(&query, true, open).unwrap()
        };
        // The reader may need no more.
        let _ = sent
            .and_then(|()| writer.push("".as_ref(), RecordKind::End))
            .and_then(|()| writer.flush());
    }
}

#[async_trait::async_trait]
impl Nodes for Connection {
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Frames, ReadError> {
        if self.0.is_down.load(Ordering::Relaxed) {
            return Err(ErrorKind::NodeUnavailable.because("it is down"));
        }
        let (frames, mut queue) = mpsc::channel(1);
        let node = self.0.clone();
        tokio::task::spawn_blocking(move || {
            node.send(Writer::new(frames, query), &parse_path(&at.path).unwrap())
        });
        Ok(Box::pin(futures_util::stream::poll_fn(move |context| {
            queue
                .poll_recv(context)
                .map(|frame| frame.map(|frame| Ok(frame.into())))
        })))
    }
}

/// A few files have several sections or blobs, and some have equal bytes.
fn write_file(rng: &mut Rng, path: &Path) {
    let count = match rng.below(200) {
        0 => 700_000,
        1..5 => 40_000,
        _ => rng.index(4),
    };
    let line = format!("{:06}\n", rng.below(8));
    fs::write(path, line.repeat(count)).unwrap();
    let modified = UNIX_EPOCH + Duration::from_millis(rng.below(1 << 41));
    File::open(path).unwrap().set_modified(modified).unwrap();
}

fn ids() -> Credentials {
    Credentials::new(USER, USER, Vec::new()).unwrap()
}
