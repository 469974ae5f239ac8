"""What a wheel needs so that it loads on Alpine, and may be passed on."""

import importlib
import re
import shutil
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from sardonyx import _core
from tests.support.shared_data import unavailable


@pytest.fixture
def backend(repository: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.chdir(repository)
    monkeypatch.syspath_prepend(repository / "rust" / "py" / "backend")
    return importlib.import_module("sardonyx_backend")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this flag")
def test_the_core_needs_no_static_thread_local_storage() -> None:
    """musl refuses to load such a library, and glibc has room only for a few."""
    if shutil.which("readelf") is None:
        unavailable("readelf is missing")
    dynamic_section = subprocess.check_output(["readelf", "--dynamic", _core.__file__], text=True)
    assert "(NEEDED)" in dynamic_section
    assert "STATIC_TLS" not in dynamic_section


def test_the_metadata_has_the_licences_of_the_linked_crates(
    backend: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")
    metadata = tmp_path / backend.prepare_metadata_for_build_wheel(str(tmp_path))
    assert "License-File: LICENSE-crates.txt" in (metadata / "METADATA").read_text(encoding="utf-8")
    notices = (metadata / "licenses" / "LICENSE-crates.txt").read_text(encoding="utf-8")
    crates = set(re.findall(r"^([\w-]+) \d\S* \(.*\)$", notices, re.MULTILINE))
    assert {"arrow-array", "mimalloc", "quick-xml", "zstd-sys"} <= crates
    assert crates.isdisjoint({"proptest", "sardonyx-core"})
    # These hold the copyright of the C libraries inside the crates.
    assert "Microsoft Corporation, Daan Leijen" in notices
    assert "Meta Platforms" in notices


def test_a_crate_without_a_usable_licence_stops_the_build(backend: ModuleType, tmp_path: Path) -> None:
    crate = {"name": "bare", "manifest_path": str(tmp_path / "Cargo.toml")}
    assert "Apache License" in backend.licence_texts(crate | {"license": "MIT OR Apache-2.0"})[0]
    with pytest.raises(RuntimeError, match="bare has no licence file"):
        backend.licence_texts(crate | {"license": "MIT"})
