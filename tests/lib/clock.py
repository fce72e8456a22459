"""A wall clock of a broker's own. libfaketime moves it, and leaves the broker's timers alone."""

from pathlib import Path


class Clock:
    """`variables` go into the broker's environment."""

    def __init__(self, directory: Path):
        self._file = directory / "clock"
        self.shift(0)
        [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        self.variables = {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def shift(self, seconds: float) -> None:
        """To so many seconds ahead of the real time."""
        new = self._file.with_suffix(".new")
        new.write_text(f"{round(seconds):+}\n")
        new.rename(self._file)
