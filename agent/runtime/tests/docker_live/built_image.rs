//! Builds images from `data/tool.c` and a shell command, and runs tasks in them.

use std::path::Path;
use std::process::Command;

use agent_core::attempt_dir::AttemptDir;
use model::jobs::attempt::{ExitStatus, StartInfo};
use model::jobs::spec::JobSpec;
use runtime::Runtime;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::fixture::{Fixture, TEST_TIMEOUT, docker, read_text, run, socket};

/// Functions for the command that fills an image, see `data/shapes.txt`.
const FUNCTIONS: &str = r#"
shell() {
    mkdir -p bin; cp "$(command -v busybox)" bin/
    chroot . /bin/busybox --install -s /bin
}
musl() { musl-gcc -o tool "$SOURCE"; mkdir -p lib; cp -L /lib/ld-musl-* lib/; }
glibc() {
    cc -o tool "$SOURCE"
    for file in $(ldd tool | grep -o '/[^ ]*'); do mkdir -p ".${file%/*}"; cp -L $file .$file; done
}
"#;
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker_live/data/tool.c");

/// Builds images that contain the static program `/tool`.
pub(crate) struct ImageBuilder(TempDir);

/// An image for one test, removed afterwards.
pub(crate) struct BuiltImage(pub(crate) String);

/// A task that has run, and is removed.
pub(crate) struct Finished {
    pub(crate) started: StartInfo,
    pub(crate) exit: ExitStatus,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl ImageBuilder {
    pub(crate) fn new() -> ImageBuilder {
        let dir = tempfile::tempdir().unwrap();
        let mut compile = Command::new("musl-gcc");
        compile.args(["-static", "-Wall", "-Werror", SOURCE, "-o"]);
        run(compile.arg(dir.path().join("tool")));
        ImageBuilder(dir)
    }

    /// Runs `command` in the root directory of a new image, and imports that with these
    /// instructions of a Dockerfile.
    pub(crate) fn build(&self, name: &str, command: &str, instructions: &[&str]) -> BuiltImage {
        let image = format!("godocker/test-{name}:{}", std::process::id());
        let script = format!(
            "{FUNCTIONS}\nmkdir {name}; cd {name}; cp ../tool .\n{command}\ntar -cf ../{name}.tar ."
        );
        let mut fill = Command::new("sh");
        fill.current_dir(self.0.path()).env("SOURCE", SOURCE);
        run(fill.args(["-ec", &script]));
        let mut import = docker(socket());
        import.arg("import");
        for instruction in instructions {
            import.args(["--change", instruction]);
        }
        let archive = self.0.path().join(name).with_extension("tar");
        run(import.args([&archive, Path::new(&image)]));
        BuiltImage(image)
    }
}

impl Drop for BuiltImage {
    fn drop(&mut self) {
        let mut remove = docker(socket());
        let _ = remove.args(["rmi", "--force", &self.0]).output();
    }
}

/// The rows of a table with this many columns, without comments. The last column may contain `|`.
pub(crate) fn rows<const N: usize>(table: &str) -> Vec<[&str; N]> {
    let lines = table.lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let columns = lines.map(|line| line.splitn(N, '|').map(str::trim).collect::<Vec<_>>());
    columns.map(|row| row.try_into().unwrap()).collect()
}

impl Fixture {
    /// The directory of a new job, which the default user can write to.
    pub(crate) fn writable_dir(&self, job: u64) -> AttemptDir {
        let attempt_dir = self.attempt_dir(job, 10);
        let (uid, gid) = self.config.default_ids;
        std::os::unix::fs::chown(attempt_dir.work(), Some(uid), Some(gid)).unwrap();
        attempt_dir
    }

    /// Runs a job and removes it.
    pub(crate) async fn run_task(&self, job: u64, spec: JobSpec) -> Finished {
        let attempt_dir = self.writable_dir(job);
        let started = self.launch(&attempt_dir, spec).await.unwrap();
        self.finish(&attempt_dir, started).await
    }

    /// Waits for the exit of an attempt and removes it.
    pub(crate) async fn finish(&self, attempt_dir: &AttemptDir, started: StartInfo) -> Finished {
        let exit = timeout(TEST_TIMEOUT, self.runtime.wait(attempt_dir)).await;
        self.runtime.remove(attempt_dir).await.unwrap();
        Finished {
            started,
            exit: exit.unwrap().unwrap(),
            stdout: read_text(&attempt_dir.stdout()),
            stderr: read_text(&attempt_dir.stderr()),
        }
    }
}
