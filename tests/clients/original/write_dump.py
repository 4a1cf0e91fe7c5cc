"""Writes the collections on standard input, a JSON object, in the formats of MongoDB's tools.

Argument: a directory, in which it creates `bson`, `gzip` and `json`.
"""

import datetime
import gzip
import json
import sys
from pathlib import Path

import bson
from bson import json_util

FORMATS = {
    "bson": (".bson", bson.encode, bytes),
    "gzip": (".bson.gz", bson.encode, gzip.compress),
    "json": (".json", lambda it: f"{canonical(it)}\n".encode(), bytes),
}


def canonical(document: dict) -> str:
    return json_util.dumps(document, json_options=json_util.CANONICAL_JSON_OPTIONS)


collections = json.load(sys.stdin)
for name, (extension, encode, compress) in FORMATS.items():
    directory = Path(sys.argv[1], name)
    directory.mkdir()
    for collection, documents in collections.items():
        extra = {"last": datetime.datetime.now(datetime.UTC), "raw": b"\xff"}
        content = b"".join(encode({"_id": bson.ObjectId(), **it, **extra}) for it in documents)
        (directory / f"{collection}{extension}").write_bytes(compress(content))
