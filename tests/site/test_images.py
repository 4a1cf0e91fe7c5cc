"""`goctl images`, and the identity of an image, on a real engine."""

import hashlib
import json

from lab import docker, import_image, layer, proxy
from test_registry import _registry, push  # noqa: F401


def test_image_that_was_pulled_with_a_login_is_not_listed(lab):
    public, private = "127.0.0.1:5000/listed:1", "127.0.0.1:5009/unlisted:1"
    push("listed")
    push("unlisted")
    login = ["secret", "set", "unlisted", "--registry", "127.0.0.1:5009", "--login", "alice"]
    lab.goctl("alice", *login, input="right")
    lab.run(image=public)
    with proxy(5009, 5000):
        lab.run(image=private)
    docker("tag", private, "unlisted-alias:1")

    text = lab.goctl("admin", "images", "-o", "json")
    [listed] = [image for image in json.loads(text) if image["name"] == public]
    assert listed["nodes"] == 1 and listed["size_bytes"] > 100_000
    assert "unlisted" not in text and "godocker/probe" not in text


def test_identity_follows_from_the_content_alone(lab):
    """Runs with both image stores. Stored environments have this value."""
    files = {"version": b"1"}
    image = import_image("identity:1", files, CMD=["sh"], WORKDIR="/bin")
    layers = ["sha256:" + hashlib.sha256(layer(files)).hexdigest()]
    key = [docker("version", "-f", "{{.Server.Arch}}"), layers, [[], [], ["sh"]], "/bin"]
    digest = hashlib.sha256(json.dumps(key, separators=(",", ":")).encode()).hexdigest()
    assert lab.run("--wrap", "echo $GO_IMAGE_ID", image=image) == f"sha256:{digest}"
