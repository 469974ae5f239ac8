"""Starts Python processes by forking a server that has imported Sardonyx, which saves seconds at each start.

The new process is a child of the caller, and gets signals and ends like any other. Tests of imports, of start-up and of
a process's total memory use `subprocess` instead.
"""

from __future__ import annotations

import atexit
import ctypes
import gc
import importlib
import json
import os
import runpy
import socket
import subprocess
import sys
import threading
import time
import types
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

_PRELOADED = (
    "sardonyx.routing.kafka.worker",
    "sardonyx.service.operations.server",
    "alembic.script",
    "pandas",  # PyArrow imports it when it first converts a list
    "psycopg",
)
_READ_AT_START = ("PYTHON", "LOOPBACK_", "SSL_", "OTEL_", "ARROW_", "MIMALLOC_", "LANG", "LC_", "TZ")
"""Prefixes of the environment variables that Python or a library reads once. Each choice of them has its own server."""
_PR_SET_CHILD_SUBREAPER = 36
_MESSAGE_BYTES = 1 << 18

_starting = threading.Lock()


class Popen(subprocess.Popen):
    """`subprocess.Popen` for `[sys.executable, "-m" or "-c", ...]`.

    Of its options, the three streams, `text`, `cwd`, `env` and `start_new_session` apply.
    """

    def __init__(self, words: list[Any], **options: Any) -> None:
        assert words[0] == sys.executable and words[1] in ("-m", "-c"), words
        assert "sys.path" not in words[2], "Sardonyx is imported already; use subprocess to run another release"
        self._request = {
            "arguments": [os.fspath(each) for each in words[1:]],
            "folder": os.path.abspath(options.get("cwd") or "."),
            "environment": dict(options.get("env") or os.environ),
            "has_session": options.get("start_new_session", False),
        }
        super().__init__(words, **options)

    def _execute_child(self, *arguments: Any) -> None:
        pipes = arguments[10:16]  # for each stream, the end to read from and the end to write to
        streams = [number if end == -1 else end for number, end in enumerate((pipes[0], pipes[3], pipes[5]))]
        self.pid, self._child_created = _fork(self._request, streams), True
        self._close_pipe_fds(*pipes)


def command(*arguments: str, constants: Mapping[str, object] | None = None) -> list[str]:
    """The command line of `sardonyx`. `constants`, by dotted name, get other values first, such as shorter waits."""
    if not constants:
        return [sys.executable, "-m", "sardonyx", *arguments]
    patches = [f"patch({name!r}, {value!r}).start()" for name, value in constants.items()]
    program = "; ".join(["from unittest.mock import patch; from sardonyx.cli import main", *patches, "main()"])
    return [sys.executable, "-c", program, *arguments]


def _fork(request: dict[str, Any], streams: list[int]) -> int:
    """The id of the new process. The server forks twice, so that it is an orphan, which this process adopts."""
    fixed = frozenset(each for each in request["environment"].items() if each[0].startswith(_READ_AT_START))
    prctl = ctypes.CDLL(None).prctl
    with _starting:
        server = _server(fixed)
        prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        try:
            socket.send_fds(server, [json.dumps(request).encode()], streams)
            return int(server.recv(_MESSAGE_BYTES))
        finally:
            prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@cache
def _server(fixed: frozenset[tuple[str, str]]) -> socket.socket:
    """The connection to a new server with these variables, once it is ready. The server ends with the connection."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    others = {name: value for name, value in os.environ.items() if not name.startswith(_READ_AT_START)}
    with theirs:
        # Python chooses the buffering of its streams now, so they must be of the kind that children get.
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.forking", str(theirs.fileno())],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, pass_fds=[theirs.fileno()],
            cwd=Path(__file__).parents[2], env=others | dict(fixed),
        )  # fmt: skip
    assert ours.recv(_MESSAGE_BYTES), process.communicate()[0].decode()
    atexit.register(lambda: (ours.close(), process.communicate()))
    return ours


def _serve(connection: socket.socket) -> list[str]:
    """Answer requests. It returns only in a new process, with the arguments for Python."""
    for name in _PRELOADED:
        importlib.import_module(name)
    list(importlib.import_module("sardonyx.cli").main.commands.values())  # imports each command
    gc.freeze()
    connection.send(b"ready")
    while True:
        message, streams, _, _ = socket.recv_fds(connection, _MESSAGE_BYTES, 3)
        if not message:
            os._exit(0)
        reading, writing = os.pipe()
        if not (parent := os.fork()):
            parent = os.getpid()
            if os.fork():
                os._exit(0)
            while os.getppid() == parent:
                time.sleep(0.001)
            request = json.loads(message)
            if request["has_session"]:
                os.setsid()
            os.write(writing, str(os.getpid()).encode())
            for number, stream in enumerate(streams):
                os.dup2(stream, number)
            for descriptor in (connection.detach(), reading, writing, *streams):
                os.close(descriptor)
            os.chdir(request["folder"])
            os.environ.clear()
            os.environ.update(request["environment"])
            return request["arguments"]
        os.waitpid(parent, 0)
        for descriptor in (writing, *streams):
            os.close(descriptor)
        connection.send(os.read(reading, _MESSAGE_BYTES))
        os.close(reading)


def _run(option: str, program: str, *arguments: str) -> None:
    """Do what `python -m` or `python -c` does."""
    sys.argv[:] = [option, *arguments]
    sys.path[0] = os.getcwd()
    if option == "-m":
        runpy.run_module(program, run_name="__main__", alter_sys=True)
    else:
        sys.modules["__main__"] = main = types.ModuleType("__main__")
        exec(program, vars(main))


if __name__ == "__main__":
    _run(*_serve(socket.socket(fileno=int(sys.argv[1]))))
