"""Two nodes, each with a disk of its own at the same path."""

import os
import subprocess

import pytest

from lab import PASSWORD, PROGRAMS, UID, Lab
from support.processes import wait_until

NODES = ["process1", "process2"]


class Workstations(Lab):
    def on(self, node, script):
        """Runs a script with the mounts of a node, in the directory of its disk."""
        enter = ["nsenter", "-m", "-t", (self.root / f"{node}.pid").read_text().strip()]
        return subprocess.check_output(
            [*enter, "sh", "-ec", f"cd {self.disk}; {script}"], text=True
        )

    def volume(self, name, *options, nodes=NODES, below=""):
        for node in nodes:
            self.on(node, f"mkdir -p {name}" if below else f"install -d -o {UID} {name}")
        self.admin(
            "volume",
            "set",
            name,
            "--path",
            f"{self.disk}/{name}{below}",
            "--mount",
            "/mnt",
            *options,
        )

    def wait_volume(self, name, **expected):
        wait_until(
            lambda: expected.items() <= self.api("alice", "GET", f"/volumes/{name}").items(),
            str(expected),
        )

    def run(self, *args, code=0):
        return self.goctl("alice", "run", "--mem", "64M", *args, code=code)


@pytest.fixture(scope="module")
def site():
    with Workstations.create(PROGRAMS, is_isolated=True) as site:
        site.disk = site.root / "disk"
        site.disk.mkdir()
        site.init()
        for node in NODES:
            own = site.root / f"{node}.disk"
            own.mkdir()
            script = f'mount --bind {own} {site.disk}; echo $$ >{site.root}/{node}.pid; exec "$@"'
            site.launchers[node] = ["unshare", "-m", "sh", "-ec", script, "-"]
            site.join(node)
        site.add_alice()
        site.wait_ready()
        yield site


def test_transfers_get_the_new_file_or_a_refusal(site):
    site.volume("results", "--rw")
    site.on("process1", "echo old >results/n")
    write = ["--output", "n:results/", "--wrap", "echo new >n"]
    read = ["--input", "results/n", "--", "cat", "n"]
    assert "--node NODE" in site.goctl("alice", "cp", "results:n", "got", code=9)
    for job in write, read:
        assert "--node NODE" in site.run(*job, code=2)
    site.admin("volume", "set", "results", "--node", "process2")
    site.run(*write)
    assert site.run(*read) == "new"
    assert "can never start" in site.run("--only-nodes", "process1", *read, code=125)
    assert site.run("--only-nodes", "process1", "-v", "results", "--", "cat", "/mnt/n") == "old"
    site.goctl("alice", "cp", "results:n", "got")
    assert (site.root / "got").read_text() == "new\n"
    site.stop("process2")
    site.admin("volume", "set", "results", "--node", "")
    site.admin("volume", "rescan", "results")
    assert "not yet known" in site.goctl("alice", "cp", "results:n", "stale", code=9)
    site.start("process2")
    site.admin("volume", "set", "results", "--node", "process2", "--ro")
    assert site.run(*read) == "new"


def test_jobs_wait_for_a_node_with_their_volume(site):
    site.volume("images", nodes=[])
    job = site.goctl("alice", "submit", "-q", "-v", "images", "--array", "1-20", "--", "ls", "/mnt")
    wait_until(lambda: "images is missing" in site.goctl("alice", "why", job), "it waits")
    site.on("process2", "mkdir -p new/cat; mv new images")
    assert site.goctl("alice", "logs", "-f", "-q", job).split() == ["cat"] * 20


def test_empty_mount_point_is_not_used(site):
    mount = "mount -t tmpfs none usb; echo 7 >usb/n"
    site.on("process1", f"mkdir usb; {mount}")
    site.volume("usb", nodes=[])
    site.wait_volume("usb", nodes=["process1"])
    site.on("process1", "umount -l usb")
    job = site.goctl("alice", "submit", "-q", "--no-requeue", "-v", "usb", "--", "ls", "/mnt")
    site.wait_finding("node_degraded", "nothing is mounted at")
    site.admin("volume", "set", "usb", "--path", f"{site.disk}/usb/")
    site.goctl("alice", "files", "ls", "usb:", code=3)
    site.on("process1", mount)
    assert site.goctl("alice", "logs", "-f", "-q", job) == "n"
    site.on("process1", "umount -l usb; touch usb/moved")
    site.admin("volume", "rescan", "usb", "--unmounted", site.disk / "usb")
    assert site.run("-v", "usb", "--", "ls", "/mnt") == "moved"


@pytest.mark.parametrize("is_shared", [True, False])
def test_probe_tells_an_export_from_a_copy_and_only_if_it_may_write(site, is_shared):
    name = f"export{is_shared:d}"
    exported = site.root / "process1.disk" / name
    site.on("process1", f"install -d -o {UID} {name}; cp -a {name} {name}.copy")
    site.on("process2", f"mkdir {name}; bindfs {exported}{'' if is_shared else '.copy'} {name}")
    try:
        before = exported.stat().st_mtime_ns
        site.volume(name, nodes=[])
        for node in NODES:
            site.run("--only-nodes", node, "-v", name, "--", "true")
        assert "(not compared)" in site.goctl("alice", "volumes")
        assert exported.stat().st_mtime_ns == before
        site.admin("volume", "set", name, "--rw")
        site.wait_volume(name, shared=is_shared)
        wait_until(lambda: not os.listdir(exported), "the probe files are removed")
        site.run("--output", f"n:{name}/", "--", "touch", "n", code=0 if is_shared else 2)
    finally:
        site.admin("volume", "rm", "-y", name)
        site.on("process2", f"umount -l {name}")


@pytest.mark.parametrize(
    "name, cause", [("fuse", "does not record each write"), ("copies", "different copies")]
)
def test_study_refuses_a_volume_that_cannot_tell_each_change(site, name, cause):
    nodes = NODES if name == "copies" else NODES[:1]

    def on_all(script):
        for node in nodes:
            site.on(node, f"cd {name}; {script}")

    def study(path, *options, code=0):
        step = ["--study", f"{name}-{path}", "--watch", "none", "--input", f"{name}/{path}"]
        return site.run(*step, *options, "--", "tail", "-n1", path, code=code)

    if name == "fuse":
        site.on("process1", "mkdir fuse fuse.real; bindfs fuse.real fuse")
    try:
        site.volume(name, nodes=nodes)
        site.wait_volume(name, nodes=nodes)
        on_all("echo one > small; seq 60000 > large; touch -d 2020-01-01 small large")
        refusal = study("large", code=125)
        assert cause in refusal and f"volume set {name} --trust-times" in refusal
        plain = ["-q", "--mem", "64M", "--wait", "--input", f"{name}/large", "--", "true"]
        job = site.goctl("alice", "submit", *plain)
        assert cause in site.goctl("alice", "rerun", "--changed", job, code=9)
        site.goctl("alice", "rerun", "--changed", "--accept", job)

        site.admin("volume", "set", name, "--trust-times")
        assert study("small").endswith("one")
        on_all("echo two > small; touch -d 2020-01-01 small")
        assert study("small").endswith("two")
        assert study("large").endswith("60000")
        jobs = site.goctl("alice", "ps", "--all", "-q")
        on_all("chmod 444 large; touch other")
        study("large")
        assert site.goctl("alice", "ps", "--all", "-q") == jobs
        on_all("seq 60001 > large")
        assert study("large").endswith("60001")
    finally:
        site.admin("volume", "rm", "-y", name)
        site.on("process1", f"! mountpoint -q {name} || umount -l {name}")


def test_what_was_trusted_is_compared_once_the_trust_ends(site):
    def study():
        step = ["--study", "trust", "--watch", "none", "--input", "trust/large"]
        return site.run(*step, "--", "head", "-c1", "large")[-1]

    site.volume("trust", "--trust-times", nodes=["process1"])
    site.wait_volume("trust", nodes=["process1"])
    fill = "yes {} | head -c 300k > trust/large; touch -d 2020-01-01 trust/large"
    site.on("process1", fill.format("a"))
    assert study() == "a"
    site.on("process1", fill.format("b"))
    assert study() == "a"
    site.admin("volume", "set", "trust", "--trust-times=no")
    assert study() == "b"


@pytest.mark.parametrize("swapped", ["loose", "strict"])
def test_swapped_output_folder_is_noticed_beside_a_trusted_volume(site, swapped):
    def study(text):
        outputs = ["--output", f"n:loose/{swapped}/n", "--output", f"n:strict/{swapped}/n"]
        site.run("--study", swapped, "--watch", "none", *outputs, "--wrap", f"echo {text} >n")
        return site.on("process1", f"cat {folder}/n").strip()

    folder = f"{swapped}/{swapped}"
    site.volume("loose", "--rw", "--trust-times", nodes=["process1"])
    site.volume("strict", "--rw", nodes=["process1"])
    for name in "loose", "strict":
        site.wait_volume(name, nodes=["process1"])
    assert study("old") == "old"
    site.on("process1", f"mv {folder} {folder}.old")
    assert study("new") == "new"
    jobs = site.goctl("alice", "ps", "--all", "-q")
    site.on("process1", f"touch {swapped}/other")
    assert study("new") == "new"
    assert site.goctl("alice", "ps", "--all", "-q") == jobs
    site.on("process1", f"rm -r {folder}; mv {folder}.old {folder}")
    assert study("new") == "new"


def test_tasks_on_fuse_need_destinations_of_their_own(site):
    def study(folder, text, code=0):
        step = ["--study", "fuse-out", "--watch", "none", "--each-row", sheet]
        for kind in "bam", "bai":
            step += ["--output", f"{{row.sample}}*.{kind}:fuse-out/top/{folder}/"]
        return site.run(*step, "--wrap", f"echo {text} | tee $sample.bam >$sample.bai", code=code)

    sheet = site.root / "fuse.csv"
    sheet.write_text("sample,n\na,1\nb,2\n")
    site.on("process1", "mkdir fuse-out fuse-out.real; bindfs fuse-out.real fuse-out")
    try:
        site.volume("fuse-out", "--rw", "--trust-times", nodes=["process1"])
        site.wait_volume("fuse-out", nodes=["process1"])
        assert "a destination of its own" in study("all", "old", code=2)
        assert site.on("process1", "ls fuse-out") == ""
        study("{row.sample}", "old")
        site.on("process1", "mv fuse-out/top fuse-out/old")
        study("{row.sample}", "newer")
        jobs = site.goctl("alice", "ps", "--all", "-q")
        study("{row.sample}", "newer")
        assert site.goctl("alice", "ps", "--all", "-q") == jobs
        site.on("process1", "cd fuse-out; rm -r top; mv old top")
        study("{row.sample}", "newer")
        assert site.on("process1", "cat fuse-out/top/*/*") == 4 * "newer\n"
    finally:
        site.admin("volume", "rm", "-y", "fuse-out")
        site.on("process1", "umount -l fuse-out")


def test_nodes_create_the_directory_of_each_user(site):
    site.volume("cache", "--rw", "--create-dirs", below="/$USER/models")
    site.run("--only-nodes", "process1", "-v", "cache", "--", "touch", "/mnt/n")
    site.goctl("alice", "cp", "--node", "process2", "passphrase", "cache:")
    for node in NODES:
        assert site.on(node, "stat -c %u:%a cache/* cache/*/*").split() == [f"{UID}:700"] * 2
    use = ["--only-nodes", "process1", "-v", "cache", "--", "true"]
    for change in "chmod 777 cache", "chmod 1777 cache; chown 7 cache":
        site.on("process1", change)
        assert "another user could rename it" in site.run(*use, code=126)
    site.on("process1", "chown 0 cache")
    site.run(*use)
    site.on("process1", "chmod 777 cache/alice")
    for mode, uid in (1777, 7), (755, 7), (755, 0):
        site.on("process1", f"chmod {mode} cache; chown {uid} cache/alice")
        assert f"user ID {uid}: an administrator can rename" in site.run(*use, code=126)


def test_accounts_without_a_user_id_get_no_directory(site):
    def advice():
        return str(site.api("admin", "GET", "/health").get("advice"))

    site.api("admin", "PUT", "/users/bob", {"shared_uid": True})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")
    site.volume("notes", "--rw", "--create-dirs", nodes=["process1"], below="/$USER/new")
    site.wait_volume("notes", nodes=["process1"])
    run = ["run", "-q", "--mem", "64M", "--only-nodes", "process1"]
    write = [*run, "-v", "notes", "--wrap", "echo secret >/mnt/n"]
    output = [*run, "--output", "n:notes/m", "--", "touch", "n"]
    copy = ["cp", "passphrase", "notes:"]
    remedy = "goctl admin user set bob --uid"
    for command, code in (write, 125), (output, 125), (copy, 5):
        assert remedy in site.goctl("bob", *command, code=code)
    assert "which these lack: bob" in advice()

    # Only the node knows the ID of the accounts that have none.
    site.admin("user", "set", "bob", "--uid", 65534, "--gid", 7, "--shared-uid")
    for command, code in (write, 126), (output, 126), (copy, 1):
        assert remedy in site.goctl("bob", *command, code=code)
    assert site.on("process1", "ls notes") == ""

    site.admin("user", "set", "bob", "--uid", 7, "--gid", 7)
    assert "which these lack" not in advice()
    for command in write, output, copy:
        site.goctl("bob", *command)
    # Jobs have a /tmp of their own.
    site.on("process1", "mount --bind notes /srv")
    read = [*run, "--", "cat", "/srv/bob/new/n"]
    assert site.goctl("bob", *read) == "secret"
    for other in "alice", "admin":
        assert "Permission denied" in site.goctl(other, *read, code=1)
    site.on("process1", "umount /srv")

    missing = [*run, "--input", "notes/missing", "--", "true"]
    assert "notes/missing" in site.goctl("bob", *missing, code=125)

    for ids in (2**32 - 1, 7), (7, 2**32 - 1):
        change = "admin user set bob --uid {} --gid {}".format(*ids).split()
        assert "must be below" in site.goctl("admin", *change, code=2)
    site.admin("user", "set", "bob", "--uid", UID, "--gid", 7, "--shared-uid")
    assert f"alice and bob both have the user ID {UID}" in advice()
    site.admin("user", "set", "bob", "--uid", 8, "--gid", 8)
    assert "chown -R 8:8" in site.goctl("bob", *write, code=126)


def test_mount_of_fstab_below_the_path_is_required(site):
    table = f"none {site.disk}/link/sub tmpfs nofail"
    site.on("process1", f"mkdir -p tree/sub; ln -s tree link; echo {table} >fstab")
    site.on("process1", "mount --bind fstab /etc/fstab")
    site.volume("tree", nodes=[])
    wait_until(lambda: "fstab names" in site.goctl("admin", "volumes", "-o", "wide"), "a refusal")
    site.on("process1", "mount -t tmpfs none tree/sub")
    site.wait_volume("tree", nodes=["process1"])


def test_output_fails_if_its_volume_has_moved(site):
    site.volume("old", "--rw", nodes=["process1"])
    wait = ["--wrap", "until [ -e /mnt/go ]; do sleep 0.1; done; touch n"]
    job = site.goctl("alice", "submit", "-q", "-v", "old", "--output", "n:old/", *wait)
    wait_until(lambda: site.job(job)["state"] == "running", "it runs")
    site.on("process1", "mkdir other")
    site.admin("volume", "set", "old", "--path", site.disk / "other")
    site.wait_volume("old", nodes=["process1"])
    site.on("process1", "touch old/go")
    site.goctl("alice", "wait", job, code=125)
    assert "another path" in site.job(job)["message"]


def test_lost_mount_below_the_path_is_noticed_under_any_path(site):
    beneath = "mkdir -p deep/disk/sub deep/closed/own; chmod 700 deep/closed"
    site.on("process1", f"{beneath}; for d in disk closed/own; do mount -t tmpfs x deep/$d; done")
    site.volume("deep", nodes=[])
    site.wait_volume("deep", nodes=["process1"])
    site.on("process1", "umount -l deep/closed/own")
    site.run("-v", "deep", "--", "true")
    site.on("process1", "umount -l deep/disk")
    for path in "deep", "deep/disk/sub", "deep":
        site.admin("volume", "set", "deep", "--path", site.disk / path)
        site.goctl("alice", "files", "ls", "deep:", code=3)
    site.admin("volume", "rescan", "deep")
    site.goctl("alice", "files", "ls", "deep:", code=3)
    site.admin("volume", "rescan", "deep", "--unmounted", site.disk / "deep")
    site.run("-v", "deep", "--", "true")


def test_lost_mount_of_one_user_stops_only_that_user(site):
    site.on("process1", "for u in alice bob; do mkdir -p own/$u; mount -t tmpfs x own/$u; done")
    site.volume("own", nodes=[], below="/$USER")
    site.wait_volume("own", nodes=["process1"])
    site.on("process1", "umount -l own/bob")
    site.run("-v", "own", "--", "true")
    site.on("process1", "umount -l own/alice; echo old >own/alice/n")
    for use in ["-v", "own"], ["--input", "own/n"]:
        assert "nothing is mounted at" in site.run(*use, "--", "true", code=126)
    assert "nothing is mounted at" in site.goctl("alice", "cp", "own:n", "beneath", code=1)
    rescan = ["admin", "admin", "volume", "rescan", "own", "--unmounted"]
    for wrong in [site.disk / "own/al"], [site.disk / "own/alice", "--node", "process2"]:
        assert "is remembered" in site.goctl(*rescan, *wrong, code=2)
    site.goctl(*rescan, site.disk / "own/bob")
    site.admin("volume", "rm", "-y", "own")
    site.volume("own", nodes=[], below="/$USER")
    assert "nothing is mounted at" in site.run("--input", "own/n", "--", "true", code=126)
    site.on("process1", "mkdir own/alice/work; echo old >own/alice/work/n")
    site.admin("volume", "set", "own", "--path", site.disk / "own/$USER/work")
    assert "nothing is mounted at" in site.goctl("alice", "cp", "own:n", "beneath", code=1)
    site.goctl(*rescan, site.disk / "own/alice", "--node", "process1")
    assert site.run("--input", "own/n", "--", "cat", "n") == "old"


def test_rescan_does_not_replace_a_lost_disk_by_another_copy(site):
    site.on("process2", "mkdir gone; mount -t tmpfs x gone; echo new >gone/n")
    site.volume("gone", "--rw")
    site.on("process1", "echo old >gone/n")
    site.wait_volume("gone", shared=False)
    site.on("process2", "umount -l gone")
    site.admin("volume", "rescan", "gone")
    site.wait_volume("gone", nodes=["process1"])
    site.wait_finding("node_degraded", "volume gone")
    site.goctl("admin", "admin", "volume", "rescan", "gone", "--unmounted", "/typo", code=2)
    assert "not yet known" in site.goctl("alice", "cp", "gone:n", "other", code=9)
    site.on("process2", "rmdir gone")
    site.admin("volume", "rescan", "gone", "--unmounted", site.disk / "gone")
    assert site.run("--input", "gone/n", "--", "cat", "n") == "old"


def test_retired_disk_is_forgotten_for_all_its_volumes(site):
    site.on("process1", "mkdir -p old1/x old1/y; mount -t tmpfs x old1; mkdir old1/x old1/y")
    for name in "x", "y":
        site.admin("volume", "set", name, "--path", site.disk / "old1" / name, "--mount", "/mnt")
        site.wait_volume(name, nodes=["process1"])
    site.on("process1", "umount -l old1; touch old1/y/moved")
    site.goctl("alice", "files", "ls", "y:", code=3)
    site.admin("volume", "rescan", "x", "--unmounted", site.disk / "old1")
    assert site.run("-v", "y", "--", "ls", "/mnt") == "moved"


def test_job_follows_a_new_path_at_once(site):
    site.on("process2", "mkdir only; touch only/n")
    for _ in range(3):
        site.volume("both")
        site.run("-v", "both", "--", "true")
        site.admin("volume", "set", "both", "--path", site.disk / "only")
        assert site.run("-v", "both", "--", "ls", "/mnt") == "n"


def test_cp_notices_a_second_copy_at_once(site):
    site.volume("twice", "--rw", nodes=["process1"])
    site.on("process1", "echo old >twice/n")
    site.goctl("alice", "cp", "twice:n", "first")
    site.on("process2", "mkdir twice; echo new >twice/n")
    site.goctl("alice", "cp", "twice:n", "second", code=9)


@pytest.mark.parametrize("first", ["job", "cp"])
def test_lost_mount_behind_the_link_of_a_user_is_noticed(site, first):
    disk = f"{first}.disk"
    site.on("process1", f"mkdir -p {first}/alice {disk}; ln -s ../../{disk} {first}/alice/data")
    site.on("process1", f"mount -t tmpfs x {disk}")
    site.volume(first, nodes=[], below="/$USER/data")
    site.wait_volume(first, nodes=["process1"])
    use = ["run", "-v", first, "--", "true"] if first == "job" else ["files", "ls", f"{first}:"]
    site.goctl("alice", *use)
    site.on("process1", f"umount -l {disk}")
    assert "nothing is mounted at" in site.run("-v", first, "--", "true", code=126)


def test_lost_mount_in_a_directory_that_users_cannot_list_is_noticed(site):
    site.on("process1", "mkdir -p top/home/a; chmod 711 top/home; mount -t tmpfs x top/home/a")
    site.volume("top", nodes=[])
    site.run("-v", "top", "--", "true")
    site.on("process1", "umount -l top/home/a")
    site.goctl("alice", "files", "ls", "top:", code=3)


def test_node_remembers_many_mounts_and_refuses_more(site):
    deep = "/".join(["many/wide", *["d" * 250] * 12])
    mount = f"for n in $(seq %s); do mkdir -p {deep}/$n; mount -t tmpfs x {deep}/$n; done"
    site.on("process1", f"mkdir -p many/wide; mount --bind many/wide many/wide; {mount % 40}")
    try:
        site.volume("many", nodes=[])
        site.run("-v", "many", "--", "true")
        site.on("process1", f"umount -l {deep}/9")
        site.goctl("alice", "files", "ls", "many:", code=3)
        site.on("process1", mount % 9 + "; " + mount % "41 90")
        listed = ["admin", "volumes", "-o", "wide"]
        wait_until(lambda: "too many file systems" in site.goctl(*listed), "a refusal")
    finally:
        site.on("process1", "umount -l many/wide")
