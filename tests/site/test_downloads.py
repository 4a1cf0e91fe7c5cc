"""The page "Get goctl" of a head that has the package godocker-downloads."""

import re
import shutil
import ssl
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from hosts import CACHE
from lab import PROGRAMS, Lab

WINDOWS = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0"
MAC = "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 Safari/605.1.15"
LINUX = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"
FILES = {
    WINDOWS: ["goctl-1.0-windows-amd64.exe", "godocker-1.0-py3-none-win_amd64.whl"],
    MAC: ["goctl-1.0-macos-arm64", "godocker-1.0-py3-none-macosx_11_0_arm64.whl"],
    LINUX: ["goctl-1.0-linux-amd64", "godocker-1.0-py3-none-manylinux_2_17_x86_64.whl"],
}


@pytest.fixture(scope="module")
def head():
    with tempfile.TemporaryDirectory(dir=CACHE) as prefix:
        programs = Path(prefix, "bin")
        programs.mkdir()
        shutil.copy(PROGRAMS / "goagent", programs)
        with Lab.create(programs, is_isolated=True) as site:
            site.ports["head1"] = 8323
            site.init()
            yield site


@pytest.fixture
def package(head):
    folder = head.programs.parent / "share/godocker-downloads"
    folder.mkdir(parents=True)
    for names in FILES.values():
        for name in names:
            (folder / name).write_text(name)
    yield
    shutil.rmtree(folder)


def get(head, path, agent=LINUX, is_logged_in=True):
    headers = {"User-Agent": agent}
    if is_logged_in:
        headers["Cookie"] = f"__Host-session={head.tokens['admin']}"
    request = urllib.request.Request(f"https://127.0.0.1:8323{path}", headers=headers)
    return urllib.request.urlopen(request, context=ssl._create_unverified_context())


@pytest.mark.parametrize("agent", FILES, ids=["windows", "mac", "linux"])
@pytest.mark.usefixtures("package")
def test_files_for_the_system_of_the_browser_come_first(head, agent):
    page = get(head, "/download", agent).read().decode()
    links = re.findall(r'href="/download/clients/([^"]+)"', page)
    assert links[:2] == FILES[agent]
    assert sorted(links) == sorted(name for names in FILES.values() for name in names)
    assert "goctl login https://127.0.0.1:8323 --ca-sha256" in page
    assert "godocker-downloads has the version 1.0, but" in page
    saved_names = ["goctl.exe" if agent == WINDOWS else "goctl", links[1]]
    for name, saved_name in zip(links, saved_names, strict=False):
        response = get(head, f"/download/clients/{name}")
        assert response.read().decode() == name
        assert response.headers.get_filename() == saved_name


@pytest.mark.usefixtures("package")
def test_only_files_of_the_package_are_served_and_only_after_a_login(head):
    with pytest.raises(urllib.error.HTTPError, match="404"):
        get(head, "/download/clients/..%2F..%2Fbin%2Fgoagent")
    anonymous = get(head, f"/download/clients/{FILES[MAC][0]}", is_logged_in=False)
    assert "/login" in anonymous.url


def test_page_names_the_package_that_a_head_lacks(head):
    page = get(head, "/download", WINDOWS).read().decode()
    assert "no goctl for Windows. An administrator can install the package" in page
