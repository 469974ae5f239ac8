"""The parts of Sardonyx that do not run on every operating system."""

from __future__ import annotations

import sys

from sardonyx.errors import MissingExtraError

__all__ = ["require_posix"]


def require_posix(part: str) -> None:
    """Raise `MissingExtraError` on Windows. `part` is the subject of the message, such as "the service"."""
    if sys.platform == "win32":
        raise MissingExtraError(
            f"{part} needs Linux, macOS or WSL. On Windows itself, the library and commands such as match and convert "
            "work. To get WSL, run: wsl --install"
        )
