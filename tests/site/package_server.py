"""An index of Python packages and a conda channel, with small packages."""

import functools
import hashlib
import http.server
import io
import json
import tarfile
import zipfile

PORT = 9100
INDEX = f"http://127.0.0.1:{PORT}/simple"
CHANNEL = f"http://127.0.0.1:{PORT}/lab"
SUBDIRS = ["noarch", "linux-64", "linux-aarch64", "osx-arm64"]


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class PackageServer(http.server.ThreadingHTTPServer):
    def __init__(self, root):
        # The tests have their own network namespace, in which jobs on the bridge connect too.
        super().__init__(("", PORT), functools.partial(Handler, directory=root))
        self.root = root
        self.records = {}

    def add_wheel(self, name, version, *requires, index="simple"):
        """Its program `name` prints name and version."""
        directory = self.root / index / name
        directory.mkdir(parents=True, exist_ok=True)
        info = f"{name}-{version}.dist-info"
        metadata = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}"]
        metadata += [f"Requires-Dist: {requirement}" for requirement in requires]
        files = {
            f"{name}.py": f"def main(): print('{name} {version}')  # from {index}",
            f"{info}/METADATA": "\n".join(metadata),
            f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any",
            f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main",
        }
        files[f"{info}/RECORD"] = "\n".join(f"{path},," for path in [*files, f"{info}/RECORD"])
        with zipfile.ZipFile(directory / f"{name}-{version}-py3-none-any.whl", "w") as wheel:
            for path, text in files.items():
                wheel.writestr(path, text + "\n")
        links = [
            f'<a href="{file.name}#sha256={sha256(file)}">{file.name}</a>'
            for file in directory.glob("*.whl")
        ]
        (directory / "index.html").write_text("\n".join(links))

    def add_conda(self, name, version, *depends, files=None):
        """Its program `name` prints name and version, unless `files` replaces it."""
        files = {f"bin/{name}": f"#!/bin/sh\necho {name} {version}\n".encode()} | (files or {})
        record = {"name": name, "version": version, "build": "0", "build_number": 0}
        record |= {"depends": depends, "subdir": "noarch", "noarch": "generic"}
        paths = [
            {"_path": path, "path_type": "hardlink", "size_in_bytes": len(content)}
            for path, content in files.items()
        ]
        files["info/paths.json"] = json.dumps({"paths": paths, "paths_version": 1}).encode()
        files["info/index.json"] = json.dumps(record).encode()
        for subdir in SUBDIRS:
            (self.root / "lab" / subdir).mkdir(parents=True, exist_ok=True)
        archive = self.root / f"lab/noarch/{name}-{version}-0.tar.bz2"
        with tarfile.open(archive, "w:bz2") as tar:
            for path, content in files.items():
                entry = tarfile.TarInfo(path)
                entry.size, entry.mode = len(content), 0o755
                tar.addfile(entry, io.BytesIO(content))
        self.records[archive.name] = record | {
            "sha256": sha256(archive),
            "size": archive.stat().st_size,
        }
        for subdir in SUBDIRS:
            packages = self.records if subdir == "noarch" else {}
            repodata = {"info": {"subdir": subdir}, "packages": packages}
            (self.root / "lab" / subdir / "repodata.json").write_text(json.dumps(repodata))


def sha256(file):
    return hashlib.sha256(file.read_bytes()).hexdigest()
