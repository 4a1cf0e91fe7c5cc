"""An Ansible module that describes what a host has of GO-Docker. It changes nothing."""

import json
import os
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule


def read(path: Path) -> str:
    return path.read_text() if path.exists() else ""


def main() -> None:
    names = ["data_dir", "setup_dir", "backup_dir"]
    spec = {name: {"type": "path", "required": True} for name in [*names, "docker_proxy_file"]}
    module = AnsibleModule(spec, supports_check_mode=True)
    data, setup, backups = (Path(module.params[name]) for name in names)

    def output(*argv: str) -> str:
        return str(module.run_command(list(argv))[1]).strip()

    def disks(path: Path) -> set[str]:
        """The file system of a path, and the devices on which that lies."""
        nearest = next(str(above) for above in [path, *path.parents] if above.exists())
        source = output("findmnt", "-nvo", "SOURCE", "--target", nearest).splitlines()[-1]
        # Datasets of ZFS share the disks of their pool.
        pool = source.split("/")[0] or source
        return {pool, *output("lsblk", "--inverse", "-nlpo", "NAME", source).split()}

    def version(package: str) -> str:
        found = output("dpkg-query", "-Wf", "${db:Status-Status} ${Version}", package).split()
        return found[1] if found[:1] == ["installed"] else ""

    if not (module.get_bin_path("apt-get") and module.get_bin_path("systemctl")):
        module.fail_json(msg="This role needs Debian or Ubuntu with systemd: see admin/install.md.")
    host = {
        "architecture": output("dpkg", "--print-architecture"),
        "versions": [version("godocker-agent"), version("godocker-client")],
        "downloads_version": version("godocker-downloads"),
        "has_docker_snap": os.path.lexists("/snap/bin/docker"),
        "has_docker_proxy": Path(module.params["docker_proxy_file"]).exists(),
        "is_untried": (setup / "untried").exists(),
        "node": json.loads(read(data / "node.json") or "{}"),
        "is_running": output("systemctl", "is-active", "goagent") == "active",
        "config": read(Path("/etc/godocker/goagent.toml")),
        "applied": read(setup / "applied"),
        "has_password": (setup / "password").exists(),
        "has_passphrase": Path("/etc/godocker/backup.passphrase").exists(),
        "has_remains": (data / "log").exists() and not (data / "node.json").exists(),
        "has_one_disk": bool(disks(data) & disks(backups)),
    }
    module.exit_json(host=host)


if __name__ == "__main__":
    main()
