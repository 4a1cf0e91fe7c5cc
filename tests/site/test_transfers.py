"""Inputs and outputs with MinIO, behind a proxy that fails."""

import hashlib
import random

import pytest

from lab import proxy
from s3_server import ACCOUNT, minio, put

CONTENT = random.Random(1).randbytes(1 << 20)


@pytest.fixture(scope="module")
def s3(lab):
    """Returns the URL of a key, through the proxy."""
    with minio(lab):
        lab.goctl("alice", "secret", "set", "s3", input=f"{ACCOUNT} region=lab")
        yield lambda key: f"s3+http://127.0.0.1:9001/bucket/{key}?secret=s3"


def test_every_request_is_repeated(lab, s3):
    def fail_every_other(exchange):
        exchange.send_error(503) if len(requests) % 2 else exchange.forward()

    with proxy(9001, 9000, fail_every_other) as requests:
        script = "seq 9 >big; truncate -s 65M big; seq 9 >>big; md5sum <big"
        written = lab.run("--output", f"big:{s3('out/')}", "--wrap", script)
        assert lab.run("--input", s3("out/"), "--wrap", "md5sum <out/big") == written
    assert sum("partNumber=2" in request.path for request in requests) == 2


@pytest.mark.parametrize("has_ranges", [True, False])
@pytest.mark.parametrize("changes", [False, True])
def test_download_resumes_only_the_same_file(lab, s3, has_ranges, changes):
    def cut_first(exchange):
        if not has_ranges:
            del exchange.headers["Range"]
        body = exchange.begin()
        assert not changes or put("bucket/cut", CONTENT[::-1])
        exchange.wfile.write(body[:300_000] if len(requests) == 1 else body)

    assert put("bucket/cut", CONTENT)
    with proxy(9001, 9000, cut_first) as requests:
        output = lab.run("--input", s3("cut"), "--", "md5sum", "cut", code=125 if changes else 0)
    assert ("has changed on the server" if changes else hashlib.md5(CONTENT).hexdigest()) in output
    assert requests[1].headers["Range"] == ("bytes=300000-" if has_ranges else None)


def test_error_has_the_cause(lab, s3):
    with proxy(9001, 9000) as requests:
        assert "NoSuchKey" in lab.run("--input", s3("missing"), "--", "true", code=125)
        assert "region=lab" in lab.run("--input", s3("a") + "&region=other", "--", "true", code=125)
    assert len(requests) == 2


def test_name_time_and_query_of_a_url(lab):
    def echo(exchange):
        exchange.send_response(200)
        exchange.send_header("Last-Modified", "Sun, 09 Sep 2001 01:46:40 GMT")
        exchange.end_headers()
        exchange.wfile.write(exchange.path.encode())

    path = "/my%20reads.fq?region=chr1:100-200"
    script = "stat -c %Y 'my reads.fq'; cat *.fq"
    with proxy(9002, None, echo):
        output = lab.run("--input", f"http://127.0.0.1:9002{path}:", "--wrap", script)
    assert output.split() == ["1000000000", path]
