"""The bar of a transfer, in a terminal or a notebook."""

import sys
from time import monotonic

# A shorter call shows nothing.
DELAY_SECONDS = 1.0
BAR_CHARS = 30


class Progress:
    """One line on the standard error, which each `show` replaces."""

    def __init__(self) -> None:
        is_notebook = "ipykernel" in sys.modules
        self._is_visible = sys.stderr is not None and (is_notebook or sys.stderr.isatty())
        self._began = monotonic()
        self._chars = 0

    def show(self, text: str, done: int, total: int | None) -> None:
        """Draws a bar if the total is known."""
        if not self._is_visible or monotonic() - self._began < DELAY_SECONDS:
            return
        if total:
            filled = "#" * (BAR_CHARS * min(done, total) // total)
            text = f"[{filled:{BAR_CHARS}}] {text}"
        print(f"\r{text:{self._chars}}", end="", file=sys.stderr, flush=True)
        self._chars = len(text)

    def clear(self) -> None:
        """Removes the line, so that a message can take its place."""
        if self._chars:
            print(f"\r{' ' * self._chars}\r", end="", file=sys.stderr, flush=True)
        self._chars = 0
