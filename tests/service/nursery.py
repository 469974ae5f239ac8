"""Starts services fast: a process that has imported everything becomes two for each start.

python -m tests.service.nursery reads names of configuration files, a line each, and starts `sardonyx serve` with each.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import yaml

ENDED = "ended\n"


class Nursery:
    """Starts the service of one folder again and again."""

    def __init__(self, folder: Path, **settings: object) -> None:
        folder.mkdir(exist_ok=True)
        self._config = folder / "service.yaml"
        self._data = folder / "data"
        given = {"data": str(self._data), "port": 0, "allowed_networks": ["127.0.0.0/8"], **settings}
        self._config.write_text(yaml.safe_dump(given))
        self._errors = open(folder / "errors", "ab")  # noqa: SIM115  closed by `close`
        self._parent = subprocess.Popen(
            [sys.executable, "-m", "tests.service.nursery"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True,
        )  # fmt: skip
        self._child = 0
        self.url = ""
        self.headers: dict[str, str] = {}

    def start(self) -> None:
        """Start the service, and wait until it listens."""
        assert self._parent.stdin is not None
        assert self._parent.stdout is not None
        self._parent.stdin.write(f"{self._config}\n")
        self._parent.stdin.flush()
        self._child = int(self._parent.stdout.readline())
        said = self._parent.stdout.readline()
        if not said.startswith("Sardonyx listens at "):
            self._child = 0
            raise RuntimeError(f"the service did not start: {said} {Path(self._errors.name).read_text()[-2000:]}")
        self.url = said.split()[-1]
        self._parent.stdout.readline()
        self._parent.stdout.readline()
        self.headers = {"Authorization": f"Bearer {(self._data / 'key').read_text().strip()}"}

    def kill(self) -> None:
        """End the service at once, whatever it is doing."""
        if self._child:
            os.kill(self._child, signal.SIGKILL)
            self._child = 0
            assert self._parent.stdout is not None
            assert self._parent.stdout.readline() == ENDED

    def close(self) -> None:
        """End everything."""
        self.kill()
        self._parent.communicate()
        self._errors.close()


def main() -> None:
    """Start a service for each line of the input."""
    import sardonyx.service.operations.server  # noqa: F401  what takes long
    from sardonyx.cli import main as command

    for line in sys.stdin:
        child = os.fork()
        if not child:
            print(os.getpid(), flush=True)
            command(["serve", "--config", line.strip()])
        os.waitpid(child, 0)
        print(ENDED, end="", flush=True)


if __name__ == "__main__":
    main()
