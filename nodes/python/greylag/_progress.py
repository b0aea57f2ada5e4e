"""Shows at a terminal or in a notebook that a call is still at work."""

import sys
import threading
from typing import TextIO


def find_screen() -> TextIO | None:
    if threading.current_thread() is not threading.main_thread():
        return None
    # A notebook shows standard error as a failure.
    if type(sys.stdout).__module__.startswith("ipykernel"):
        return sys.stdout
    return sys.stderr if hasattr(sys.stderr, "isatty") and sys.stderr.isatty() else None


class Progress:
    def __init__(self) -> None:
        self._screen = find_screen()
        self._line = ""

    def show(self, seconds: int) -> None:
        line = f"greylag: running for {seconds} s, an interrupt stops"
        if self._screen and line != self._line:
            print(f"\r{line}", end="", file=self._screen, flush=True)
        self._line = line

    def clear(self) -> None:
        if self._screen:
            print(f"\r{' ' * len(self._line)}\r", end="", file=self._screen, flush=True)
