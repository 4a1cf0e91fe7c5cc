"""A worker with two made-up GPUs, and with volumes in a /srv of its own."""

import shlex

from release import SOURCE
from support.processes import wait_until

NAME = "process3"
VOLUMES = {
    "local": f"--path /srv/local --rw --node {NAME}",
    "usb": "--path /srv/usb",
    "homes": "--path '/srv/homes/$USER' --rw --create-dirs --assume-shared",
}


def configure(site, has_usb_disk=False):
    """Applies to its next start."""
    (site.root / "cards").mkdir(exist_ok=True)
    script = "mount -t tmpfs -o mode=755 none /srv; mkdir /srv/local /srv/usb /srv/homes"
    if has_usb_disk:
        script += "; mount -t tmpfs none /srv/usb"
    site.launchers[NAME] = [
        *("unshare", "--mount", "sh", "-ec", f'{script}; exec env "$@"', "-"),
        f"PATH={SOURCE}/tests/site/programs/gpus:{site.env['PATH']}",
        f"CARDS={site.root}/cards",
        "GODOCKER_RUNTIME__GPUS=auto",
    ]


def join(site):
    configure(site, has_usb_disk=True)
    site.join(NAME)
    wait_until(lambda: site.api("admin", "GET", f"/nodes/{NAME}")["status"] == "ready", NAME)
    for name, options in VOLUMES.items():
        site.goctl("admin", *shlex.split(f"admin volume set {name} --mount /mnt {options}"))
    wait_until(lambda: volume(site, "usb").get("nodes") == [NAME], "the node has seen its disk")


def degrade(site):
    """One GPU is used outside, the other is faulty and drained, and the disk is gone."""
    (site.root / "cards/0.1").write_text("C 23000\n")
    (site.root / "cards/lost1").touch()
    site.goctl("admin", "admin", "node", "drain", NAME, "--gpu", "GPU-1")
    site.goctl("admin", "admin", "node", "drain", NAME, "--reason", "new fan")
    site.stop(NAME)
    configure(site)
    site.start(NAME)
    wait_until(lambda: not volume(site, "usb").get("nodes"), "the node misses its disk")
    wait_until(lambda: all("condition" in gpu for gpu in view(site)["gpus"]), "GPUs are withheld")


def volume(site, name):
    return site.api("admin", "GET", f"/volumes/{name}")


def why_missing(site, name):
    lines = volume(site, name).get("missing", [])
    return "".join(line for line in lines if line.startswith(f"{NAME}:"))


def view(site):
    node = site.api("admin", "GET", f"/nodes/{NAME}")
    seen = {key: node[key] for key in ("gpus", "drained_by", "drained_at", "retention_days")}
    for name in VOLUMES:
        seen[name] = {"nodes": volume(site, name).get("nodes"), "missing": why_missing(site, name)}
    return seen


def check_remembered_mount(site):
    """Only a stored record says that a disk belongs at this empty directory."""
    site.goctl("admin", *"admin volume set again --path /srv/usb --mount /mnt".split())
    reason = "nothing is mounted at /srv/usb"
    wait_until(lambda: reason in why_missing(site, "again"), reason, 60)
