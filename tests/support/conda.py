"""Programs from conda-forge, which are installed once into the cache of the tests."""

import os
import shutil
import subprocess
from pathlib import Path

from filelock import FileLock

from tests.support import loopback
from tests.support.maven import CACHE
from tests.support.shared_data import unavailable


def installed(name: str, package: str, version: str) -> Path:
    """The conda environment with a program, which is created when it is first asked for."""
    prefix = CACHE / f"{name.lower()}-{version}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with FileLock(f"{prefix}.lock"):
        if not (prefix / "installed").exists():
            if (installer := shutil.which("micromamba") or shutil.which("conda")) is None:
                unavailable(f"{name} is installed with micromamba or conda, and there is neither")
            shutil.rmtree(prefix, ignore_errors=True)
            wanted = ["--override-channels", "--channel", "conda-forge", f"{package}={version}"]
            # The installer is not a test, and needs the network.
            environment = {name: value for name, value in os.environ.items() if name != loopback.LOG_VARIABLE}
            subprocess.run([installer, "create", "-qy", "--prefix", prefix, *wanted], check=True, env=environment)
            (prefix / "installed").touch()
    return prefix
