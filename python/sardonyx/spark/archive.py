"""An archive of Sardonyx and its dependencies, for executors whose Python lacks them. It needs no PySpark."""

from __future__ import annotations

import importlib.util
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sardonyx.errors import MissingExtraError, SettingsError

__all__ = ["Wheel", "write_archive"]

Version = tuple[int, int]

_OLDEST_PYTHON = (3, 15)
_WHEEL = re.compile(r"sardonyx-(?P<version>[^-]+)-(?:\d[^-]*-)?[^-]+-[^-]+-(?P<platforms>[^-]+)\.whl")
_MANYLINUX = re.compile(r"manylinux_2_(?P<glibc>\d+)_(?P<machine>\w+)")
_OLD_TAGS = {17: "manylinux2014", 12: "manylinux2010", 5: "manylinux1"}
"""By the minor version of glibc."""


@dataclass(frozen=True, slots=True)
class Wheel:
    """A wheel of Sardonyx, as its name describes it."""

    path: Path
    version: str
    platforms: tuple[str, ...]

    @classmethod
    def at(cls, path: Path) -> Wheel:
        """Raises `SettingsError` for a file of another name."""
        if (name := _WHEEL.fullmatch(path.name)) is None:
            raise SettingsError(
                f"{path} is not named like a wheel of Sardonyx, such as "
                "sardonyx-0.8.0-cp315-abi3-manylinux_2_17_x86_64.whl; pip needs the name that the wheel was built with"
            )
        return cls(path, name["version"], tuple(name["platforms"].split(".")))

    def platforms_for(self, glibc: Version) -> list[str]:
        """The platform tags that run on the wheel's kind of machine with this glibc, newest first.

        Raises `SettingsError` if the wheel itself does not run there.
        """
        tags = [found for tag in self.platforms if (found := _MANYLINUX.fullmatch(tag))]
        if not tags:
            raise SettingsError(
                f"{self.path.name} is not a manylinux wheel, so it may not run on a cluster: take a release's wheel "
                "for the executors' processor, or build one with `make wheel` on Linux"
            )
        if glibc < (needed := (2, min(int(tag["glibc"]) for tag in tags))):
            raise SettingsError(
                f"{self.path.name} needs glibc {_dotted(needed)}, but the archive is for {_dotted(glibc)}: take the "
                "wheel of a release or of `make wheel`, or give --glibc if the executors have a newer one"
            )
        names = []
        for minor in range(glibc[1], min(_OLD_TAGS) - 1, -1):  # pip does not add the older ones itself
            names += [f"manylinux_2_{minor}", *([_OLD_TAGS[minor]] if minor in _OLD_TAGS else [])]
        return [f"{name}_{tags[0]['machine']}" for name in names]


def write_archive(
    wheel: Wheel, archive: Path, python: Version, glibc: Version, requirements: Sequence[str] = ()
) -> dict[str, str]:
    """Write a tar.gz file to unpack onto the executors' `PYTHONPATH`; returns the versions of its packages by name.

    pip fetches the dependencies and `requirements` with its own configuration, as wheels for that Python and glibc.
    The file is replaced only by a complete one. Raises `SettingsError`, `MissingExtraError` and `OSError`.
    """
    if not archive.name.endswith((".tar.gz", ".tgz")):
        raise SettingsError(f"{archive} must end with .tar.gz or .tgz, by which Spark knows how to unpack it")
    if not archive.parent.is_dir():
        raise SettingsError(f"{archive} cannot be written, since the folder {archive.parent} does not exist")
    if python < _OLDEST_PYTHON:
        raise SettingsError(
            f"Sardonyx needs Python {_dotted(_OLDEST_PYTHON)} or later, not {_dotted(python)}: ship an interpreter "
            "to the executors, as docs/guides/spark-cluster.md shows"
        )
    wanted = [f"{wheel.path.absolute()}[spark-provided]", *requirements]
    with tempfile.TemporaryDirectory(prefix=".sardonyx-", dir=archive.parent) as scratch:
        packages, packed = Path(scratch) / "packages", Path(scratch) / archive.name
        _install(wanted, packages, python, wheel.platforms_for(glibc))
        with tarfile.open(packed, "w:gz", compresslevel=3) as tar:
            for each in sorted(packages.iterdir()):
                if each.name != "bin":  # its scripts name this machine's interpreter
                    tar.add(each, each.name, filter=_readable_by_all)
        os.replace(packed, archive)
        return dict(sorted(each.stem.rpartition("-")[::2] for each in packages.glob("*.dist-info")))


def _install(requirements: Sequence[str], folder: Path, python: Version, platforms: Sequence[str]) -> None:
    if importlib.util.find_spec("pip") is None:
        raise MissingExtraError(f"this needs pip, which is not installed: {sys.executable} -m ensurepip")
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-warn-conflicts"]
    command += ["--target", str(folder), "--no-compile", "--only-binary", ":all:", "--implementation", "cp"]
    command += ["--python-version", _dotted(python), *(f"--platform={each}" for each in platforms)]
    done = subprocess.run([*command, "--", *requirements], stderr=subprocess.PIPE, text=True)  # noqa: S603
    if done.returncode != 0:
        raise SettingsError(
            f"pip cannot install the packages for Python {_dotted(python)} on {platforms[0]}:\n{done.stderr.strip()}"
        )


def _readable_by_all(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Executors run as another user, whatever the umask was here."""
    mode = 0o755 if member.isdir() or member.mode & 0o100 else 0o644
    member.mode, member.uid, member.gid, member.uname, member.gname = mode, 0, 0, "", ""
    return member


def _dotted(version: Version) -> str:
    return ".".join(map(str, version))
