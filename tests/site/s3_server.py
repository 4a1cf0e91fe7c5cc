"""MinIO on port 9000, with an empty bucket."""

import contextlib
import hashlib
import os
import subprocess
from pathlib import Path

import pytest

from lab import server
from support.processes import wait_until

MINIO = Path(os.environ["GODOCKER_CACHE"], "conda/minio-server/bin/minio")
ACCOUNT = "tester:made-up-password"


def put(path, content=b""):
    argv = ["curl", "-fsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:lab:s3", "-u", ACCOUNT]
    argv += ["-H", f"x-amz-content-sha256: {hashlib.sha256(content).hexdigest()}"]
    argv += ["-X", "PUT", "--data-binary", "@-", f"http://127.0.0.1:9000/{path}"]
    return subprocess.run(argv, input=content).returncode == 0


@contextlib.contextmanager
def minio(lab):
    if not MINIO.exists():
        pytest.skip("needs minio-server from conda-forge")
    user, password = ACCOUNT.split(":")
    env = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_SITE_REGION": "lab"}
    env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "HOME": str(lab.root)}
    with server([MINIO, "server", "--address", "127.0.0.1:9000", lab.root / "s3"], 9000, **env):
        wait_until(lambda: put("bucket"), "the bucket", 60)
        yield lab.root / "s3/bucket"
