"""Build hook that generates the modules which README.md lists."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import unasync
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The generator supports neither WebSockets nor server-sent events.
STREAM_PATHS = ("/api/v1/jobs/{id}/session", "/api/v1/jobs/{id}/usage/stream", "/api/v1/events")
SESSION_SCHEMAS = ("ClientMessage", "ServerMessage", "SessionRequest")
# `submit` has parameters of its own for these fields, with wider types.
SUBMIT_PARAMETERS = ("uploads", "environment", "rows")
REST_SETTINGS = {"literal_enums": True, "post_hooks": []}
FIELDS_OPTIONS = """
    --input-file-type openapi --output-model-type typing.TypedDict --no-use-closed-typed-dict
    --target-python-version 3.11 --use-field-description --disable-timestamp --formatters builtin
"""
SYNC_NAMES = {
    "AsyncBaseTransport": "BaseTransport",
    "AsyncClient": "Client",
    "AsyncCluster": "Cluster",
    "AsyncHTTPTransport": "HTTPTransport",
    "AsyncJob": "Job",
    "AsyncPlan": "Plan",
    "AsyncRun": "Run",
    "aclose": "close",
    "aiter_bytes": "iter_bytes",
    "anext": "next",
    "aread": "read",
    "asyncio": "time",
    "asyncio_detailed": "sync_detailed",
    "handle_async_request": "handle_request",
    "set_async_httpx_client": "set_httpx_client",
}


class GenerateHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            raise RuntimeError("godocker has generated modules: install it without --editable")
        # A source distribution has a copy of the document.
        document = Path(self.root, "openapi.json")
        if not document.exists():
            document = Path(self.root, "../../../docs/openapi.json").resolve()
        self._temporary = tempfile.TemporaryDirectory()
        if self.target_name == "sdist":
            build_data["force_include"][str(document)] = "openapi.json"
            return
        work = Path(self._temporary.name)
        package = work / "godocker"
        package.mkdir()
        generate_rest(document, work, package)
        generate_sync(Path(self.root, "src/godocker/_async"), package / "_sync")
        build_data["force_include"][str(package)] = "godocker"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._temporary.cleanup()


def generate_rest(document: Path, work: Path, package: Path) -> None:
    api = json.loads(document.read_text(), object_hook=declare_bytes)
    for path in STREAM_PATHS:
        del api["paths"][path]
    for name in SESSION_SCHEMAS:
        del api["components"]["schemas"][name]
    source, settings = work / "openapi.json", work / "settings.json"
    source.write_text(json.dumps(api))
    settings.write_text(json.dumps(REST_SETTINGS))
    options = ["--path", source, "--config", settings, "--output-path", package / "rest"]
    run("openapi_python_client", "generate", "--meta", "none", "--fail-on-warning", *options)
    for name in SUBMIT_PARAMETERS:
        del api["components"]["schemas"]["JobRequest"]["properties"][name]
    source.write_text(json.dumps(api))
    options = ["--input", source, "--output", package / "fields.py"]
    run("datamodel_code_generator", *FIELDS_OPTIONS.split(), *options)


def declare_bytes(node: dict[str, Any]) -> dict[str, Any]:
    """Gives binary content the schema by which the generator recognizes it."""
    if "application/octet-stream" in node:
        node["application/octet-stream"] = {"schema": {"type": "string", "format": "binary"}}
    return node


def generate_sync(source: Path, target: Path) -> None:
    rule = unasync.Rule(str(source), str(target), SYNC_NAMES)
    unasync.unasync_files([str(file) for file in source.glob("*.py")], [rule])


def run(module: str, *args: str | Path) -> None:
    subprocess.run([sys.executable, "-m", module, *args], check=True)
