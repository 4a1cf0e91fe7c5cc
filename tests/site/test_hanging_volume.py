"""A volume whose file server hangs delays only its own jobs and requests."""

import contextlib
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

from keeping import small_site
from lab import UID
from study import Study
from support.processes import wait_until

# The file requests of one user that a node serves at once.
REQUESTS_MAX = 16


@contextlib.contextmanager
def file_server(top):
    source, mount = top / "source", top / "mount"
    source.mkdir(parents=True)
    mount.mkdir()
    with subprocess.Popen(["bindfs", "-f", source, mount]) as server:
        try:
            wait_until(mount.is_mount, "the export is mounted")
            yield server, mount
        finally:
            server.send_signal(signal.SIGCONT)
            server.terminate()


def test_other_volume_serves_jobs_and_files_meanwhile(tmp_path):
    with (
        small_site() as site,
        ThreadPoolExecutor(2 * REQUESTS_MAX) as pool,
        file_server(site.root / "nas") as (server, mount),
    ):
        study = Study(site, tmp_path)
        (site.root / "disk").mkdir()
        for name, path in ("nas", mount), ("disk", site.root / "disk"):
            os.chown(path, UID, UID)
            site.admin("volume", "set", name, "--path", path, "--mount", path, "--rw")
        (site.root / "disk/reads").write_text("ACGT\n")
        script = f"until [ -e {site.root}/disk/go ]; do sleep 0.1; done\n"
        script += "echo late >out; touch -d @1000000000 out"
        stuck = study.submit("-v", "disk", "--keep=out", "--keep-on=nas/study", "--wrap", script)
        wait_until(lambda: site.job(stuck)["state"] not in ("pending", "starting"), "it has begun")
        assert site.job(stuck)["state"] == "running", site.job(stuck)["message"]

        server.send_signal(signal.SIGSTOP)
        (site.root / "disk/go").touch()

        def list_files(volume):
            return site.request("head1", "alice", "GET", f"/volumes/{volume}/files")

        listings = [pool.submit(list_files, "nas") for _ in range(REQUESTS_MAX + 1)]
        refused = wait_until(lambda: [it for it in listings if it.done()], "one is refused")
        assert "already serves" in str(refused[0].result())

        status, listed = list_files("disk")
        assert status == 200, f"it waits for another volume: {listed}"
        options = ["--input=disk/reads", "--keep=out", "--keep-on=disk/study", "--download=out"]
        study.run(*options, "--wrap", "cp reads out")
        assert (tmp_path / "out").read_text() == "ACGT\n"
        assert site.job(stuck)["state"] == "running"

        server.send_signal(signal.SIGCONT)
        study.goctl("wait", stuck)
        assert (mount / f"study/{stuck}/out").read_text() == "late\n"
        assert (mount / f"study/{stuck}/out").stat().st_mtime == 1_000_000_000
