"""The examples of docs/guides/service.md, and of the pages that continue it, work as they are printed there."""

from __future__ import annotations

import asyncio
import doctest
import json
import re
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner
from standardwebhooks import Webhook

from sardonyx.cli import main
from sardonyx.service import Service, ServiceSettings
from tests.service.conftest import listening, soon
from tests.service.process import serving
from tests.service.receiver import receiving

DOCS = Path(__file__).parents[2] / "docs"


def page(name: str) -> str:
    return (DOCS / "guides" / f"{name}.md").read_text()


def blocks(text: str) -> list[tuple[str, str]]:
    return re.findall(r"```(\w+)\n(.*?)```", text, re.DOTALL)


def assert_same_json(shown: str, given: str | bytes) -> None:
    """In the strings of a page, `...` stands for any text."""
    expected, actual = (json.dumps(json.loads(each), sort_keys=True) for each in (shown, given))
    assert doctest.OutputChecker().check_output(expected, actual, doctest.ELLIPSIS), f"{actual} is not {expected}"


def follow(text: str, url: str, folder: Path) -> int:
    """Run a page's commands on the service at a URL; returns how many outputs were compared with the page."""
    said = variables = ""
    compared = 0
    for language, block in blocks(text.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", url)):
        if language == "sh":
            said = subprocess.check_output(["bash", "-ec", variables + block], cwd=folder, text=True)
            assert "urn:sardonyx" not in said, "the type of an error response"
            variables += "" if "curl" in block else block
        elif language == "json":
            assert_same_json(block, said)
            compared += 1
        elif language == "text":
            assert said == block
            compared += 1
    return compared


def new_service(folder: Path) -> Service:
    return Service(ServiceSettings(data=folder / "data", allowed_networks=["127.0.0.0/8"]))


def receive_of_the_page() -> Any:
    names: dict[str, Any] = {}
    exec(dict(blocks(page("service-webhooks")))["python"], names)
    return names["receive"]


def test_ten_minutes(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(page("service"), process.url, tmp_path) == 3


@pytest.mark.parametrize(
    ("name", "outputs"),
    [("publishing", 3), ("subscriptions", 1), ("notifications", 2), ("keys", 1), ("monitoring", 2), ("deadlines", 1)],
)
def test_pages_that_continue_the_first(name: str, outputs: int, tmp_path: Path) -> None:
    async def run() -> int:
        service = new_service(tmp_path)
        async with listening(service) as client, client.get("/healthz") as response:
            text = page("service") + page(f"service-{name}")
            return await asyncio.to_thread(follow, text, str(response.url.origin()), tmp_path)

    assert asyncio.run(run()) == 3 + outputs


def test_the_webhook_arrives_as_shown_and_its_signature_holds(tmp_path: Path) -> None:
    text = page("service-webhooks")
    body = dict(blocks(text))["json"]

    async def run() -> tuple[dict[str, str], bytes]:
        service = new_service(tmp_path)
        async with receiving() as receiver, listening(service) as client, client.get("/healthz") as response:
            commands = text.replace(f"```json\n{body}```", "").replace("https://example.org/orders", receiver.url)
            await asyncio.to_thread(follow, page("service") + commands, str(response.url.origin()), tmp_path)
            await soon(lambda: receiver.requests)
            return receiver.requests[0]

    headers, received = asyncio.run(run())
    assert_same_json(body, received)
    secret = json.loads((tmp_path / "warehouse.json").read_text())["secret"]
    assert receive_of_the_page()(secret, headers, received) == ["w1"]


def test_the_receiver_verifies_what_the_library_signs() -> None:
    secret, body = "whsec_" + 40 * "A", b'{"type": "notifications", "data": [{"document_id": "o1"}]}'
    now = datetime.now(UTC)
    headers = {"webhook-id": "1", "webhook-timestamp": str(int(now.timestamp()))}
    headers["webhook-signature"] = Webhook(secret).sign("1", now, body)
    assert receive_of_the_page()(secret, headers, body) == ["o1"]


def test_the_settings_can_be_read() -> None:
    def settings(name: str) -> ServiceSettings:
        return ServiceSettings(**yaml.safe_load(dict(blocks(page(name)))["yaml"]))

    assert settings("service-deployment").streams["shop"].keep_days == 90
    assert settings("service-postgresql").schema_name == "sardonyx"


def test_backup_and_restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    commands = re.findall(r"^    sardonyx (.+)$", page("service-backup"), re.MULTILINE)

    async def run() -> list[int]:
        async with listening(Service(ServiceSettings())):
            return [(await asyncio.to_thread(CliRunner().invoke, main, each.split())).exit_code for each in commands]

    assert asyncio.run(run()) == [0, 0]
    assert (tmp_path / "new" / "sardonyx.db").exists()


def test_the_metrics_and_settings_that_the_pages_name_exist(tmp_path: Path) -> None:
    async def scrape() -> str:
        (tmp_path / "inbox").mkdir()
        streams = {"files": {"sources": [{"folder": tmp_path / "inbox"}]}}
        service = Service(ServiceSettings(data=tmp_path / "data", streams=streams))
        async with listening(service) as client, client.get("/metrics") as response:
            return await response.text()

    named = set(re.findall(r"`(sardonyx_\w+)`", page("service-monitoring")))
    assert named
    assert named <= set(re.findall(r"^sardonyx_\w+", asyncio.run(scrape()), re.MULTILINE))

    limits = "".join(
        (DOCS / "reference" / f"{area}-limits.md").read_text() for area in ("service", "sources", "channel")
    )
    settings = set(re.findall(r"`((?:broker|limits|webhooks)\.[\w.]+)`", limits))
    assert len(settings) > 5
    for name in settings:
        value: Any = ServiceSettings()
        for key in name.split("."):
            value = getattr(value, key)
