"""`sardonyx serve` as a process of its own, which can be killed."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from tests.support import forking


class Process:
    """A running service. Only a `fresh` one imports everything itself, so that its memory can be measured."""

    def __init__(
        self,
        folder: Path,
        *options: str,
        fresh: bool = False,
        constants: dict[str, object] | None = None,
        **settings: Any,
    ) -> None:
        folder.mkdir(exist_ok=True)
        config = folder / "service.yaml"
        networks = {"allowed_networks": ["127.0.0.0/8"], "tenant_networks": ["127.0.0.0/8"]}
        given = {"data": str(folder / "data"), "port": 0, **networks, **settings}
        config.write_text(yaml.safe_dump(given))
        self._errors = open(folder / "errors", "ab")  # noqa: SIM115  closed by `end`
        command = forking.command("serve", "--config", str(config), *options, constants=constants)
        self.process = (subprocess if fresh else forking).Popen(
            command, stdout=subprocess.PIPE, stderr=self._errors, text=True, env={**os.environ, "PYTHONUNBUFFERED": "1"}
        )
        assert self.process.stdout is not None
        is_json = "json" in options
        lines = (json.loads(line)["message"] if is_json else line for line in iter(self.process.stdout.readline, ""))
        first = next(lines, "")
        if not first.startswith("Sardonyx listens at "):
            self.end(signal.SIGKILL)
            raise RuntimeError(f"the service did not start: {(folder / 'errors').read_text()[-2000:]}")
        self.url = first.removeprefix("Sardonyx listens at ").strip()
        self.sign_in = next(lines).split()[-1]
        self.headers = {"Authorization": f"Bearer {(folder / 'data' / 'key').read_text().strip()}"}

    def end(self, kind: signal.Signals = signal.SIGINT) -> int:
        """Send a signal and wait; returns the exit code."""
        self.process.send_signal(kind)
        code = self.process.wait(30)
        assert self.process.stdout is not None
        self.process.stdout.close()
        self._errors.close()
        return code


@contextmanager
def serving(folder: Path, *options: str, **settings: Any) -> Iterator[Process]:
    """A service for a while, with more options of the command line."""
    process = Process(folder, *options, **settings)
    try:
        yield process
    finally:
        if process.process.poll() is None:
            process.end(signal.SIGKILL)
