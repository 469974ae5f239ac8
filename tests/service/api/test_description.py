"""The API is what its own description says, whatever is sent to it."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import schemathesis
from hypothesis import HealthCheck, Phase, given, settings
from schemathesis.specs.openapi.checks import positive_data_acceptance

from sardonyx.service.operations.server import Server
from tests.service.conftest import make, nothing_waits_for_the_database

ENDLESS = "/v1/events"
QUICK = settings(
    max_examples=6,
    deadline=None,
    database=None,
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=list(HealthCheck),
)


@pytest.fixture
def address(tmp_path: Path) -> Iterator[tuple[str, dict[str, str]]]:
    """Where a service listens, and the headers with its key."""
    service = make(tmp_path, streams={"alerts": {"profile": "cap"}})
    said: list[str] = []
    started = threading.Event()

    def begin(url: str) -> None:
        said.append(url)
        started.set()

    with nothing_waits_for_the_database(service), socket.create_server(("127.0.0.1", 0)) as place:
        server = Server(service, begin)
        thread = threading.Thread(target=server.run, args=([place],))
        thread.start()
        assert started.wait(60)
        yield said[0], {"Authorization": f"Bearer {(service.settings.data / 'key').read_text().strip()}"}
        server.should_exit = True
        thread.join(30)


def test_every_route(address: tuple[str, dict[str, str]]) -> None:
    """Answers have the statuses and shapes that are described, and none is an internal error."""
    url, headers = address
    schema = schemathesis.openapi.from_url(f"{url}/v1/openapi.json", headers=headers)
    tried = 0
    for found in schema.get_all_operations():
        operation = found.ok()
        if operation.path == ENDLESS:
            continue

        @QUICK
        @given(case=operation.as_strategy())
        def check(case: schemathesis.Case) -> None:
            if case.query:
                case.query.pop("follow", None)
            address = case.body.get("url") if isinstance(case.body, dict) else None
            if isinstance(address, str) and ("//" in address or case.path.startswith("/v1/sources")):
                # The service resolves and requests these, so they lead back to itself. A feed needs no scheme.
                case.body["url"] = f"{url}/healthz"
            # Most texts are no queries, and are rightly refused.
            case.call_and_validate(headers=headers, timeout=30, excluded_checks=[positive_data_acceptance])

        check()
        tried += 1
    assert tried > 25
