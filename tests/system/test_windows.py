"""The first steps of a user under those rules of Python on Windows that Linux can imitate."""

import io
import re
import subprocess
import sys
from pathlib import Path

import pytest

from sardonyx.cli import main
from sardonyx.system.locations import local_path

AS_ON_WINDOWS = """
import errno, fcntl, mmap, os, sys, zoneinfo
import filelock, pyarrow.parquet, pydantic_settings, rich.console  # they would believe it, and load Windows' libraries
from tests.versions import first_steps

def open_no_folder(path, *arguments, real=os.open, **options):
    is_cleanup = sys._getframe(1).f_globals["__name__"] == "shutil"  # which has another way on Windows
    if os.path.isdir(path) and not is_cleanup:
        raise PermissionError(errno.EACCES, "Permission denied", str(path))
    return real(path, *arguments, **options)

def sync_only_for_writers(descriptor, real=os.fsync):
    if fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
        raise OSError(errno.EBADF, "Bad file descriptor")
    real(descriptor)

zoneinfo.reset_tzpath([])
del os.readv, mmap.MAP_PRIVATE, mmap.PROT_READ
sys.modules["resource"] = None
os.open = open_no_folder
os.fsync = sync_only_for_writers
sys.platform = "win32"
first_steps.run_all()
"""


def test_the_first_steps(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    done = subprocess.run([sys.executable, "-c", AS_ON_WINDOWS], cwd=repository, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert done.stdout.endswith("ask_for_the_service_and_spark: passed\n")


def test_a_file_uri_may_name_a_drive(monkeypatch: pytest.MonkeyPatch) -> None:
    assert local_path("file:///C:/my%20data", "it").as_posix() == "/C:/my data"
    monkeypatch.setattr(sys, "platform", "win32")
    assert local_path("file:///C:/my%20data", "it").as_posix() == "C:/my data"


def test_redirected_output_is_utf8(monkeypatch: pytest.MonkeyPatch) -> None:
    redirected = io.TextIOWrapper(io.BytesIO(), "cp1252")
    monkeypatch.delenv("PYTHONIOENCODING", raising=False)
    monkeypatch.setattr(sys, "stdout", redirected)
    monkeypatch.setattr(sys, "platform", "win32")
    with pytest.raises(SystemExit):
        main(["--version"])
    assert redirected.encoding == "utf-8"


def test_only_the_service_has_date_formats_that_windows_lacks(repository: Path) -> None:
    package = repository / "python" / "sardonyx"
    files = (file for file in package.rglob("*.py") if not file.is_relative_to(package / "service"))
    assert [file for file in files if re.search(r"%-[a-zA-Z]", file.read_text(encoding="utf-8"))] == []
