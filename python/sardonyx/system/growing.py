"""Files that are still being written when a stream finds them.

Spark reads each file once, so the other half would be lost. Object stores show whole objects only.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable

__all__ = ["is_open_for_writing", "settled", "wait_for_writer"]

SETTLED_S = 1.0
"""A file that was changed less long ago may still be being written."""
SETTLING_S = 60.0
"""The longest wait for a file that keeps changing."""
_REMOTE = ("nfs", "nfs4", "cifs", "smb3")
"""File systems that also deny a lease for reasons other than a writer."""


def wait_for_writer(path: str) -> os.stat_result:
    """The file's status once it has not been changed for a while; raises `OSError`."""
    return settled(lambda: os.stat(path), lambda status: status.st_mtime)


def is_open_for_writing(path: str | os.PathLike[str]) -> bool:
    """Whether a process is known to have a file open for writing: Linux denies the file's owner a lease then."""
    if sys.platform != "linux":
        return False
    import fcntl  # not on Windows

    try:
        with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            if _is_remote(os.fstat(file.fileno()).st_dev):
                return False
            # A writer that comes before the file is closed raises a signal, and the default one ends the process.
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _is_remote(device: int) -> bool:
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as mounts:
        own = (line for line in mounts if line.split()[2] == f"{os.major(device)}:{os.minor(device)}")
        return any(line.partition(" - ")[2].split()[0] in _REMOTE for line in own)


def settled[T](look: Callable[[], T], modified_s: Callable[[T], float]) -> T:
    """What `look` returns once its modification time is a while ago."""
    deadline = time.monotonic() + SETTLING_S
    while True:
        status = look()
        age_s = time.time() - modified_s(status)
        if not 0 <= age_s < SETTLED_S or time.monotonic() > deadline:
            return status
        time.sleep(SETTLED_S - age_s)
