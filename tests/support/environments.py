"""New virtual environments with a wheel of the checkout and nothing else."""

from __future__ import annotations

import os
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import dedent

from tests.support.loopback import LOG_VARIABLE

_REPOSITORY = Path(__file__).parents[2]


def _tool(*arguments: str | Path) -> None:
    """Run a module of the development environment, which may reach the package index."""
    variables = {name: value for name, value in os.environ.items() if name != LOG_VARIABLE}
    subprocess.run([sys.executable, "-m", *arguments], cwd=_REPOSITORY, env=variables | {"CFLAGS": "-O0"}, check=True)


def packed_wheel(folder: Path) -> Path:
    """A wheel with maturin's metadata and the extension that is built already."""
    _tool("maturin", "pep517", "write-dist-info", "--metadata-directory", folder, "--interpreter", sys.executable)
    (metadata,) = folder.glob("*.dist-info")
    (metadata / "RECORD").touch()
    wheel = folder / f"{metadata.stem}-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for top in (_REPOSITORY / "python" / "sardonyx", metadata):
            for file in top.rglob("*"):
                if file.is_file() and "__pycache__" not in file.parts:
                    archive.write(file, file.relative_to(top.parent))
    return wheel


class Environment:
    """A virtual environment in a folder, where its commands run."""

    def __init__(self, folder: Path, *requirements: str) -> None:
        """The `requirements` get their locked versions."""
        self.folder, programs = folder, folder / "venv" / "bin"
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", programs.parent], check=True)
        if requirements:
            self.uv_install("-c", "constraints.txt", *requirements)
        self._variables = {name: value for name, value in os.environ.items() if "SPARK" not in name}
        self._variables |= {"PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "SPARK_LOCAL_IP": "127.0.0.1"}

    def uv_install(self, *arguments: str | Path) -> None:
        uncompressed = "--config-settings-package=pyspark:--build-option=--compression=stored"  # as in the Makefile
        python = self.folder / "venv" / "bin" / "python"
        _tool("uv", "pip", "install", "--quiet", "--python", python, uncompressed, *arguments)

    def run(self, *command: str | Path, cwd: Path | None = None) -> str:
        """The output of a command, which must succeed."""
        done = subprocess.run(command, cwd=cwd or self.folder, env=self._variables, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout[-30_000:] + done.stderr[-3000:]
        return done.stdout.strip()

    def sardonyx(self, arguments: str) -> str:
        return self.run("sardonyx", *arguments.split())

    def python(self, program: str) -> str:
        return self.run("python", "-c", dedent(program))

    @contextmanager
    def running(self, arguments: str) -> Iterator[subprocess.Popen[str]]:
        """A command of `sardonyx`, which is killed at the end."""
        # For EHLO, smtplib would ask DNS.
        program = "import socket; socket.getfqdn = lambda: 'client.example.org'; from sardonyx.cli import main; main()"
        command, variables = ["python", "-c", program, *arguments.split()], self._variables | {"PYTHONUNBUFFERED": "1"}
        with subprocess.Popen(command, cwd=self.folder, env=variables, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()
