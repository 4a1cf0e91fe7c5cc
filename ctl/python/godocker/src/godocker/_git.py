"""Asks Git which files of a repository it tracks and ignores."""

import logging
import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from .errors import InputError

# The configuration of a folder must start no program. Neither command that is used runs filters.
OPTIONS = "--no-pager -c core.fsmonitor= -c core.hooksPath=/dev/null".split()
# A partial clone would fetch, with the program that its configuration names.
VARIABLES = {"GIT_NO_LAZY_FETCH": "1", "GIT_ALLOW_PROTOCOL": "", "GIT_FLUSH": "1"}
CHECK = "check-ignore --no-index --stdin -z --verbose --non-matching".split()

log = logging.getLogger("godocker")


class Repository:
    """A repository, for as long as `stack` is open."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        program = shutil.which("git")
        # Windows also searches the current directory.
        if not program or not os.path.isabs(program):
            raise OSError("it is not installed")
        git = [program, "-C", str(root), *OPTIONS]
        # A hook has variables that name its own repository.
        env = VARIABLES | {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("GIT_") or name.startswith("GIT_CONFIG")
        }

        def output(*args: str) -> str:
            done = subprocess.run([*git, *args], env=env, capture_output=True, check=False)
            if done.returncode:
                raise OSError(done.stderr.decode(errors="replace").partition("\n")[0])
            return os.fsdecode(done.stdout)

        if output("rev-parse", "--is-inside-work-tree", "--show-cdup").strip() != "true":
            raise OSError("it is not the top of a repository")
        self._root = root
        self._tracked = set[str]()
        for name in output("ls-files", "-z").split("\0"):
            while name not in self._tracked:
                self._tracked.add(name)
                name = name.rpartition("/")[0]
        pipe = subprocess.PIPE
        checker = subprocess.Popen([*git, *CHECK], 0, env=env, stdin=pipe, stdout=pipe)
        self._checker = stack.enter_context(checker)

    def tracks(self, path: Path) -> bool:
        """Returns true also for a directory with a tracked file."""
        return path.relative_to(self._root).as_posix() in self._tracked

    def rule(self, path: Path) -> str | None:
        """Returns which kind of rule ignores a path, unless it is tracked."""
        assert self._checker.stdin and self._checker.stdout
        # A leading colon would have a meaning.
        self._checker.stdin.write(os.fsencode(f"./{path.relative_to(self._root).as_posix()}\0"))
        reply = b""
        while reply.count(0) < 4:
            if not (part := self._checker.stdout.read(4096)):
                raise InputError(f"git check-ignore failed for {path}: name it in .goignore")
            reply += part
        source, _, pattern, *_ = reply.split(b"\0")
        if pattern[:1] in (b"", b"!"):
            return None
        return "by .gitignore" if source.endswith(b".gitignore") else "by the exclude files of Git"


def open_repository(root: Path, stack: ExitStack) -> Repository | None:
    """Warns if Git is missing, or refuses the repository."""
    try:
        return Repository(root, stack)
    except OSError as error:
        message = "only .gitignore and .goignore apply in %s, because git failed: %s"
        log.warning(message, root, error)
        return None
