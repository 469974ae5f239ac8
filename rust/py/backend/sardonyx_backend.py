"""The build backend: maturin, after a step that collects the licence texts of the crates in the core.

`license-files` in pyproject.toml puts the result into the wheel. Tools such as cargo-about would have to be compiled
first on every machine that installs from source, so this reads the licence files that the crates themselves contain.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import wraps
from operator import itemgetter
from pathlib import Path
from typing import Any

import maturin
from maturin import (
    build_editable,
    build_sdist,
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    get_requires_for_build_wheel,
)

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_wheel",
]

# maturin warns if pyproject.toml names any other backend.
os.environ.setdefault("MATURIN_NO_MISSING_BUILD_BACKEND_WARNING", "1")

_NOTICES = Path("LICENSE-crates.txt")
_LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh)$)", re.IGNORECASE)
_INTRODUCTION = """\
The compiled core of Sardonyx contains code of the Rust crates below, some of them only on other platforms. Each text
follows the names of the crates that it belongs to. Where a crate offers a choice, all its texts are included, and it is
used under a permissive licence among them.
The core also contains Rust's standard library, which is used under the Apache License 2.0 in the file LICENSE.
"""


def linked_crates() -> Iterator[dict[str, Any]]:
    """Cargo's description of each third-party crate that the core depends on, apart from tests and build scripts."""
    command = ["cargo", "metadata", "--format-version=1", "--locked"]
    metadata = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)  # noqa: S603
    packages = {package["id"]: package for package in metadata["packages"]}
    dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    pending = [key for key, package in packages.items() if package["name"] == "sardonyx-py"]
    seen = set(pending)
    while pending:
        key = pending.pop()
        if packages[key]["source"] is not None:
            yield packages[key]
        for dependency in dependencies[key]:
            if dependency["pkg"] not in seen and any(use["kind"] is None for use in dependency["dep_kinds"]):
                seen.add(dependency["pkg"])
                pending.append(dependency["pkg"])


def _licence_files(crate: dict[str, Any]) -> list[Path]:
    files = sorted(Path(crate["manifest_path"]).parent.rglob("*"))
    return [file for file in files if _LICENCE_FILE.match(file.name) and file.is_file()]


def licence_texts(crate: dict[str, Any], siblings: Iterable[dict[str, Any]] = ()) -> list[str]:
    """The texts in a crate's licence files, including those of a C library that it bundles.

    A crate without such files takes those of its `siblings`, which come from its repository under the same licence.
    """
    if found := _licence_files(crate) or [file for sibling in siblings for file in _licence_files(sibling)]:
        return [file.read_text(encoding="utf-8", errors="replace").strip() for file in found]
    expression = crate["license"] or ""
    if "Apache-2.0" in expression and " AND " not in expression:
        return ["These crates have no licence file. They are used under the Apache License 2.0 in the file LICENSE."]
    raise RuntimeError(f"the crate {crate['name']} has no licence file, so a wheel with it may not be passed on")


def notices() -> str:
    """Each distinct licence text once, below the crates that have it."""
    crates_by_text: dict[str, list[str]] = defaultdict(list)
    crates = sorted(linked_crates(), key=itemgetter("name", "version"))
    origin = itemgetter("repository", "license")
    for crate in crates:
        siblings = [other for other in crates if other["repository"] and origin(other) == origin(crate)]
        for text in dict.fromkeys(licence_texts(crate, siblings)):
            crates_by_text[text].append(f"{crate['name']} {crate['version']} ({crate['license']})")
    sections = ("\n".join(["=" * 100, *names, "-" * 100, text, ""]) for text, names in crates_by_text.items())
    return "\n".join([_INTRODUCTION, *sections])


def _with_notices(hook: Callable[..., str]) -> Callable[..., str]:
    @wraps(hook)
    def run(*arguments: Any, **options: Any) -> str:
        if shutil.which("cargo") is None and not os.environ.get("MATURIN_NO_INSTALL_RUST"):
            from puccinialin import setup_rust  # maturin requires it in this case, and would do the same

            os.environ.update(setup_rust())
        _NOTICES.write_text(notices(), encoding="utf-8")
        try:
            return hook(*arguments, **options)
        finally:
            _NOTICES.unlink()

    return run


build_wheel = _with_notices(maturin.build_wheel)
prepare_metadata_for_build_wheel = _with_notices(maturin.prepare_metadata_for_build_wheel)
