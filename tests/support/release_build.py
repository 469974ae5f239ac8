"""An earlier release, built from the git history, for tests that run it beside today's code."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from tests.support.maven import CACHE

LAST_RELEASE = "30c70b4"
_REPOSITORY = Path(__file__).parents[2]


def built(commit: str) -> Path:
    """A folder for `PYTHONPATH` with that release's package; an unoptimised build takes minutes, and is cached."""
    folder = CACHE / f"sardonyx-{commit}"
    if not folder.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            archive = subprocess.run(["git", "archive", commit], cwd=_REPOSITORY, check=True, capture_output=True)
            subprocess.run(["tar", "-x", "-C", work], input=archive.stdout, check=True)
            command = [sys.executable, "-m", "maturin", "build", "--locked", "--profile", "dev", "--out", "dist"]
            # Integers wrap around, as they do in the released wheels.
            options = {"OPT_LEVEL": "0", "DEBUG": "0", "OVERFLOW_CHECKS": "false"}
            unoptimised = {f"CARGO_PROFILE_DEV_{name}": value for name, value in options.items()}
            path = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
            subprocess.run(command, cwd=work, check=True, env=os.environ | unoptimised | path)
            (wheel,) = Path(work, "dist").iterdir()
            with zipfile.ZipFile(wheel) as opened:
                opened.extractall(Path(work, "site"))
            Path(work, "site").rename(folder)
    return folder
