"""The service as people start and stop it."""

from __future__ import annotations

import asyncio
import json
import os
import platform
import signal
import socket
import subprocess
import sys
import threading
from datetime import UTC, datetime
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest
import requests
from click.testing import CliRunner

from sardonyx import __version__
from sardonyx.cli import main
from sardonyx.store.db.schema import _known_revisions
from tests.service.conftest import soon
from tests.service.process import serving
from tests.support import forking


def test_it_signs_in_once_and_stops_with_open_streams(tmp_path: Path) -> None:
    """The link works once; an open event stream does not hold up the end."""
    with serving(tmp_path, fresh=True) as process:
        browser = requests.Session()
        assert browser.get(f"{process.url}/v1/documents").status_code == 401
        assert browser.get(process.sign_in, allow_redirects=False).status_code == 303
        assert browser.get(f"{process.url}/v1/documents").json() == []
        assert requests.get(process.sign_in, allow_redirects=False).status_code == 403
        url = f"{process.url}/v1/streams/s/documents/1"
        assert browser.put(url, b"<a/>").status_code == 403, "pages of other sites may not publish"
        stream = requests.get(f"{process.url}/v1/events", headers=process.headers, stream=True)
        lines: list[bytes] = []
        reader = threading.Thread(target=lambda: lines.extend(stream.iter_lines()))
        reader.start()
        assert requests.put(url, b"<a/>", headers=process.headers).json()["notifications"] == 0
        assert process.end() == 0
        reader.join(60)
        assert not reader.is_alive()


@pytest.mark.private_server
def test_it_stops_while_the_database_does_not_answer(tmp_path: Path, server: str, database: str) -> None:
    """An endpoint and a feed that do not answer hold it up no longer."""
    folder = Path(server.partition("host=")[2])
    postmaster = int((folder / "data" / "postmaster.pid").read_text().split()[0])
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"http://127.0.0.1:{silent.getsockname()[1]}/"
        streams = {"news": {"sources": [{"feed": address}]}}
        sooner = {"sardonyx.service.operations.server._END_SECONDS": 1}
        with serving(tmp_path, constants=sooner, store=database, streams=streams) as process:

            def put(path: str, **content: Any) -> None:
                requests.put(f"{process.url}/v1/{path}", headers=process.headers, **content).raise_for_status()

            put("endpoints/e", json={"url": address})
            put("subscriptions/s", json={"query": "/a", "endpoint": "e"})
            put("streams/s/documents/1", data=b"<a/>")
            stopped = [postmaster, *children(postmaster)]
            try:
                for each in stopped:
                    os.kill(each, signal.SIGSTOP)
                with pytest.raises(requests.Timeout):
                    requests.get(f"{process.url}/v1/documents", headers=process.headers, timeout=2)
                assert process.end(signal.SIGTERM) == 0
            finally:
                for each in stopped:
                    os.kill(each, signal.SIGCONT)


def children(parent: int) -> list[int]:
    """The processes that another one has started."""
    return [int(name) for name in Path(f"/proc/{parent}/task/{parent}/children").read_text().split()]


def test_what_keeps_it_from_starting(tmp_path: Path) -> None:
    """It is said in one line: a port that is taken, a database that is not there."""

    def errors(*arguments: str) -> str:
        done = CliRunner().invoke(main, ["serve", "--data", str(tmp_path), *arguments])
        assert done.exit_code == 2
        assert done.output.count("\n") <= 3
        return done.output

    with socket.create_server(("127.0.0.1", 0)) as taken:
        said = errors("--port", str(taken.getsockname()[1]))
        assert "in use" in said and "choose another port with --port" in said
    config = tmp_path / "service.yaml"
    config.write_text("store: postgresql://nobody@127.0.0.1:1/nothing\n")
    assert "the store cannot be opened" in errors("--port", "0", "--config", str(config))


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_the_log_has_times_and_levels_and_names_each_notice(tmp_path: Path, log_format: str) -> None:
    full = {"sardonyx.service.watching.ROOM_BYTES": 2**62}
    with serving(tmp_path, "--log-format", log_format, constants=full) as process:
        with socket.create_connection(("127.0.0.1", int(process.url.rpartition(":")[2]))) as connection:
            connection.sendall(b"no request\r\n\r\n")
            connection.recv(1)
        asyncio.run(soon(lambda: "notice" in (tmp_path / "errors").read_text()))
        assert process.end() == 0
    lines = (tmp_path / "errors").read_text().splitlines()
    fields = itemgetter("time", "level", "message")
    found = [fields(json.loads(each)) if log_format == "json" else tuple(each.split(" ", 2)) for each in lines]
    assert {each[1:] for each in found} == {
        (
            "INFO",
            f"Sardonyx {__version__} is starting (process {process.process.pid}, Python {platform.python_version()})",
        ),
        ("INFO", f"created a store with the schema {_known_revisions()[-1]}"),
        ("INFO", f"serving on 127.0.0.1, port {process.url.rpartition(':')[2]}"),
        ("INFO", "stopping on SIGINT"),
        ("INFO", f"Sardonyx {__version__} has stopped"),
        ("WARNING", "Invalid HTTP request received."),
        ("INFO", "notice: The disk is full"),
    }
    assert {datetime.fromisoformat(each[0]).tzinfo for each in found} == {UTC}


def test_the_host_option_and_the_metrics_of_the_process(tmp_path: Path) -> None:
    with serving(tmp_path, "--host", "127.0.0.2", host="127.0.0.1") as process:
        assert process.url.startswith("http://127.0.0.2:")
        with requests.Session() as session:
            session.trust_env = False  # a proxy's exceptions rarely have this address
            lines = session.get(f"{process.url}/metrics", headers=process.headers).text.splitlines()
        assert process.end(signal.SIGTERM) == 0
    metrics = dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    assert metrics[f'sardonyx_build_info{{version="{__version__}"}}'] == "1.0"
    for name in ("resident_memory_bytes", "cpu_seconds_total", "open_fds", "start_time_seconds"):
        assert float(metrics[f"process_{name}"]) > 0
    assert "stopping on SIGTERM" in (tmp_path / "errors").read_text()


@pytest.mark.parametrize(
    ("settings", "option", "message"),
    [("prot: 1", "--log-format=json", "prot"), ("log_format: json", "--standby", "--standby needs")],
)
def test_a_json_log_has_the_error_that_ends_the_command(
    tmp_path: Path, settings: str, option: str, message: str
) -> None:
    (config := tmp_path / "service.yaml").write_text(settings)
    command = forking.command("serve", "--config", str(config), "--data", str(tmp_path), "--port=0", option)
    with open(tmp_path / "output", "wb") as output:
        assert forking.Popen(command, stdout=output, stderr=output).wait() == 2
    line = json.loads((tmp_path / "output").read_text())
    assert line["level"] == "ERROR" and message in line["message"]


def test_a_json_log_has_uncaught_exceptions() -> None:
    program = (
        "import threading; from sardonyx.system.logs import start_log; start_log('json');"
        "thread = threading.Thread(target=lambda: 1 / 0); thread.start(); thread.join(); {}['key']"
    )
    lines = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False).stderr.splitlines()
    errors = [json.loads(line)["exception"].splitlines()[-1] for line in lines]
    assert errors == ["ZeroDivisionError: division by zero", "KeyError: 'key'"]
