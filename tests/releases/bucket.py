"""A bucket in MinIO, for heads whose clock shows the time of a recording.

MinIO would refuse their signatures as expired. So the bucket is public, and a proxy removes them.
"""

import contextlib
import http.client
import json
import zipfile
from urllib.parse import quote
from xml.etree import ElementTree

from lab import proxy
from s3_server import ACCOUNT, minio, put

MINIO_PORT = 9000
PROXY_PORT = 9001
PUBLIC = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:*",
    "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"],
}


@contextlib.contextmanager
def serve(site):
    with minio(site), proxy(PROXY_PORT, MINIO_PORT, forward_unsigned):
        policy = {"Version": "2012-10-17", "Statement": [PUBLIC]}
        assert put("bucket?policy=", json.dumps(policy).encode())
        yield


def forward_unsigned(exchange):
    path, _, query = exchange.path.partition("?")
    parameters = [pair for pair in query.split("&") if not pair.startswith("X-Amz-")]
    exchange.path = f"{path}?{'&'.join(parameters)}"
    exchange.forward()


def configure(site):
    """Applies to the heads that are started next."""
    (site.root / "credentials").write_text(ACCOUNT)
    site.more_config = f"""[bucket]
        url = "http://127.0.0.1:{PROXY_PORT}/bucket"
        region = "lab"
        credentials_file = "{site.root}/credentials"
    """


def get(path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", MINIO_PORT)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200, path
        return response.read()


def object_names():
    listing = ElementTree.fromstring(get("/bucket?list-type=2"))
    return [key.text for key in listing.iterfind(".//{*}Key")]


def save(file):
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for key in object_names():
            archive.writestr(key, get(f"/bucket/{quote(key)}"))


def restore(file):
    with zipfile.ZipFile(file) as archive:
        for key in archive.namelist():
            assert put(f"bucket/{quote(key)}", archive.read(key))
