"""Files and folders that the tests may not read, whoever runs them."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_NOBODY = 65534


@contextmanager
def closed(*paths: Path) -> Iterator[None]:
    """Let nobody read these. The administrator, whom no permissions bind, is somebody else for that time."""
    former = {path: path.stat().st_mode for path in paths}
    for path in paths:
        path.chmod(0)
    is_administrator = os.geteuid() == 0
    try:
        if is_administrator:
            os.seteuid(_NOBODY)
        yield
    finally:
        if is_administrator:
            os.seteuid(0)
        for path, mode in former.items():
            path.chmod(mode)
