"""Files that are still being written when a stream finds them.

Spark reads each file once, so the other half would be lost. Object stores show whole objects only.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from typing import TypeVar

__all__ = ["settled", "wait_for_writer"]

SETTLED_S = 1.0
"""A file that was changed less long ago may still be being written."""
SETTLING_S = 60.0
"""The longest wait for a file that keeps changing."""
_T = TypeVar("_T")


def wait_for_writer(path: str) -> os.stat_result:
    """The file's status once it has not been changed for a while; raises `OSError`."""
    return settled(lambda: os.stat(path), lambda status: status.st_mtime)


def settled(look: Callable[[], _T], modified_s: Callable[[_T], float]) -> _T:
    """What `look` returns once its modification time is a while ago."""
    deadline = time.monotonic() + SETTLING_S
    while True:
        status = look()
        age_s = time.time() - modified_s(status)
        if not 0 <= age_s < SETTLED_S or time.monotonic() > deadline:
            return status
        time.sleep(SETTLED_S - age_s)
