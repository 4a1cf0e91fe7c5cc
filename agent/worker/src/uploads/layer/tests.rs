//! A layer on top of a base shows what the archive alone would show.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

use model::ClusterId;
use safepath::{Format, Kind};

use super::*;
use crate::files::uploaded::all_below;

const LARGE_BYTES: usize = 2 << 20;
const BLOB_BYTES_MAX: usize = 300 << 10;

/// Heads in memory, which count the bytes that they send.
#[derive(Default)]
struct Heads {
    blobs: BTreeMap<Blob, Bytes>,
    sent: Mutex<BTreeSet<Blob>>,
}

impl Source for Heads {
    fn blob(&self, blob: Blob) -> io::Result<Bytes> {
        self.sent.lock().unwrap().insert(blob);
        Ok(self.blobs[&blob].clone())
    }

    fn stream(&self, blobs: Vec<Blob>) -> impl Read + Send {
        let bytes = blobs.into_iter().flat_map(|blob| self.blob(blob).unwrap());
        io::Cursor::new(Vec::from_iter(bytes))
    }
}

struct Node {
    dir: tempfile::TempDir,
    storage: AttemptDirs,
    meta: AttemptMeta,
    heads: Heads,
    jobs: u64,
    seed: u64,
}

impl Node {
    fn new(seed: u64) -> Node {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("folder")).unwrap();
        Node {
            storage: AttemptDirs::new(dir.path().join("attempts"), ClusterId([7; 16])),
            meta: AttemptMeta {
                owner: "ada".into(),
                uid: 4_000,
                gid: 4_000,
                groups: Vec::new(),
                project: String::new(),
                bytes: None,
                disk_limit: None,
                closed: false,
                shared: None,
            },
            dir,
            heads: Heads::default(),
            jobs: 0,
            seed,
        }
    }

    fn below(&mut self, count: u64) -> u64 {
        self.seed = self
            .seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.seed >> 33) % count
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("folder").join(name)
    }

    fn write(&mut self, name: &str, size: usize) {
        let content = Vec::from_iter((0..size / 8).flat_map(|_| self.below(1 << 30).to_le_bytes()));
        fs::write(self.path(name), content).unwrap();
    }

    /// Replaces, removes or changes one entry. Names can change their kind.
    fn edit(&mut self) {
        let depth = 1 + self.below(3);
        let names = Vec::from_iter((0..depth).map(|_| format!("n{}", self.below(3))));
        let name = names.join("/");
        let path = self.path(&name);
        if !path.parent().unwrap().is_dir() {
            return;
        }
        let choice = self.below(8);
        if choice < 6 {
            let _ = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
        }
        match choice {
            0 | 1 => fs::create_dir(path).unwrap(),
            2 | 3 => {
                let size = usize::try_from(self.below(400 << 10)).unwrap();
                self.write(&name, size);
            }
            4 => symlink("nowhere", path).unwrap(),
            5 => {}
            6 => drop(fs::set_permissions(path, PermissionsExt::from_mode(0o705))),
            _ => {
                let time = UNIX_EPOCH + Duration::from_secs(self.below(1 << 30));
                let _ = fs::File::open(path).map(|file| file.set_modified(time));
            }
        }
    }

    /// Archives the folder. Like those of clients, some cuts lie around the content of files.
    fn upload(&mut self) -> Layout {
        let folder = Root::open(&self.path(""), self.meta.ids().unwrap()).unwrap();
        let mut archive = Vec::new();
        folder
            .archive("".as_ref(), Format::Tar, &mut archive, u64::MAX)
            .unwrap();
        let mut cuts = vec![0];
        let mut start = 0;
        let mut header = Vec::new();
        while let Some(member) =
            safepath::MemberHeader::read(&archive[start..], &mut header).unwrap()
        {
            let content = start + std::mem::take(&mut header).len();
            start = content + usize::try_from(member.content_bytes).unwrap();
            if member.content_bytes > 200 << 10 {
                cuts.extend([content, start]);
            }
        }
        cuts.push(archive.len());
        let mut blobs = Vec::new();
        for [from, to] in cuts.array_windows() {
            for bytes in archive[*from..*to].chunks(BLOB_BYTES_MAX) {
                blobs.push(blobs::blob_of(bytes));
                self.heads
                    .blobs
                    .insert(blobs::blob_of(bytes), Bytes::copy_from_slice(bytes));
            }
        }
        Layout::new(blobs)
    }

    /// Returns the directory of a new job with this upload.
    fn unpack(&mut self, layout: &Layout, may_have_base: bool) -> PathBuf {
        self.jobs += 1;
        let dir = self.dir.path().join(format!("attempts/{}-0-1", self.jobs));
        fs::create_dir_all(&dir).unwrap();
        let layers = &self.storage.layers;
        // Layers without a base belong to other projects, so that they become none.
        let mut meta = self.meta.clone();
        if !may_have_base {
            meta.project = self.jobs.to_string();
        }
        let key = Layers::key_of(&meta, &self.jobs);
        let layer = layers.link(&dir, Link::Uploads, key).unwrap();
        let layouts = std::slice::from_ref(layout);
        let base = best_base(layers, &meta, layouts);
        let mut options = CopyOptions {
            temporary_name: "temporary",
            is_durable: false,
            makes_holes: true,
            opens_to_group: false,
            reserve: &mut |_| Ok(()),
        };
        let target = (&layer, base);
        create(
            &self.heads,
            &self.storage,
            target,
            &meta,
            layouts,
            &mut options,
        )
        .unwrap();
        dir
    }

    /// All that a job and its guests can learn of its inputs.
    fn seen(&self, dir: &Path) -> (BTreeMap<PathBuf, String>, Vec<u8>) {
        let layers = &self.storage.layers;
        let view = layers.open(dir, self.meta.ids().unwrap(), false).unwrap();
        let mut seen = BTreeMap::new();
        all_below(&view.root, "work".as_ref(), |path, entry| {
            let mut text = format!("{:?} {:o} {:?}", entry.kind, entry.mode, entry.target);
            if entry.kind == Kind::File {
                let mut content = Vec::new();
                let mut file = view.root.open_file(path)?.file;
                file.read_to_end(&mut content).unwrap();
                text += &format!(" {:?} {}", entry.modified, blobs::blob_of(&content).digest);
            }
            seen.insert(path.into(), text);
            Ok(true)
        })
        .unwrap();
        (seen, fs::read(layers.linked(dir).unwrap().list()).unwrap())
    }
}

fn can_mount() -> bool {
    nix::unistd::geteuid().is_root()
}

#[test]
fn layer_on_a_base_equals_the_whole_archive() {
    if !can_mount() {
        return;
    }
    let mut depths = BTreeSet::new();
    for seed in 0..4 {
        let mut node = Node::new(seed);
        node.write("n1.large", LARGE_BYTES);
        for round in 0..8 {
            for _ in 0..12 {
                node.edit();
            }
            if round == 4 {
                node.write("second", 3 * LARGE_BYTES);
            }
            let layout = node.upload();
            let stacked = node.unpack(&layout, true);
            let whole = node.unpack(&layout, false);
            assert_eq!(
                node.seen(&stacked),
                node.seen(&whole),
                "seed {seed}, round {round}"
            );
            depths.insert(node.storage.layers.of(&stacked).unwrap().0.len());
        }
    }
    assert!(depths.contains(&2) && depths.contains(&3), "{depths:?}");
}

#[test]
fn edited_script_costs_only_the_script() {
    if !can_mount() {
        return;
    }
    let mut node = Node::new(1);
    node.write("data", LARGE_BYTES);
    for version in 0..8 {
        node.write("a.sh", 100 + 600 * version);
        let layout = node.upload();
        node.heads.sent.lock().unwrap().clear();
        let dir = node.unpack(&layout, true);
        let sent: u32 = node
            .heads
            .sent
            .lock()
            .unwrap()
            .iter()
            .map(|blob| blob.size)
            .sum();
        let stored = node.storage.layers.linked(&dir).unwrap().bytes();
        let is_small = sent < 20_000 && stored < 40_000;
        assert_eq!(is_small, version > 0, "version {version}: {sent}, {stored}");
    }
}

#[test]
fn corrected_data_is_stored_once() {
    if !can_mount() {
        return;
    }
    let mut node = Node::new(1);
    node.write("reference", 4 * LARGE_BYTES);
    for version in 0..9 {
        let corrects_data = version % 4 == 0 && version < 8;
        if corrects_data {
            node.write("data", LARGE_BYTES / 2);
        }
        node.write("a.sh", 100 + 600 * version);
        let layout = node.upload();
        let dir = node.unpack(&layout, true);
        let stored = node.storage.layers.linked(&dir).unwrap().bytes();
        assert_eq!(
            stored > 40_000,
            corrects_data,
            "version {version}: {stored}"
        );
    }
}
