"""Files that are still being written when a stream finds them.

Spark reads each file once, so the other half would be lost. Object stores show whole objects only: this is about local
and mounted files.
"""

from __future__ import annotations

import os
import time

__all__ = ["wait_for_writer"]

SETTLED_S = 1.0
"""A file that was changed less long ago may still be being written."""
SETTLING_S = 60.0
"""The longest wait for a file that keeps changing."""


def wait_for_writer(path: str) -> os.stat_result:
    """The file's status once it has not been changed for a while; raises `OSError`."""
    deadline = time.monotonic() + SETTLING_S
    while True:
        status = os.stat(path)
        age_s = time.time() - status.st_mtime
        if not 0 <= age_s < SETTLED_S or time.monotonic() > deadline:
            return status
        time.sleep(SETTLED_S - age_s)
