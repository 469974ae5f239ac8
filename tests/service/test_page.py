"""The examples of docs/guides/service.md, and of the pages that continue it, work as they are printed there."""

from __future__ import annotations

import asyncio
import json
import re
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
from tests.support import manual
from tests.support.drivers.curl_examples import assert_same_json, follow

FIRST_STEPS = manual.read("guides/service.md", "Ten minutes with curl")


def new_service(folder: Path) -> Service:
    return Service(ServiceSettings(data=folder / "data", allowed_networks=["127.0.0.0/8"]))


def receive_of_the_page() -> Any:
    names: dict[str, Any] = {}
    exec(dict(manual.blocks(manual.read("guides/delivery.md", "Receive notifications by webhook")))["python"], names)
    return names["receive"]


def test_ten_minutes(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(FIRST_STEPS, process.url, tmp_path) == 3


@pytest.mark.parametrize(
    ("page", "heading", "outputs"),
    [
        ("guides/service.md", "Publish documents", 1),
        ("guides/service.md", "Register and test subscriptions", 0),
        ("guides/delivery.md", "Read notifications", 0),
        ("guides/tenants.md", "Create API keys", 1),
        ("guides/service-joins.md", "Try a join", 0),
    ],
)
def test_sections_that_continue_the_first_steps(page: str, heading: str, outputs: int, tmp_path: Path) -> None:
    async def run() -> int:
        service = new_service(tmp_path)
        async with listening(service) as client, client.get("/healthz") as response:
            text = FIRST_STEPS + manual.read(page, heading)
            return await asyncio.to_thread(follow, text, str(response.url.origin()), tmp_path)

    assert asyncio.run(run()) == 3 + outputs


def test_the_webhook_arrives_as_shown_and_its_signature_holds(tmp_path: Path) -> None:
    text = manual.read("guides/delivery.md", "Receive notifications by webhook")
    body = dict(manual.blocks(text))["json"]

    async def run() -> tuple[dict[str, str], bytes]:
        service = new_service(tmp_path)
        async with receiving() as receiver, listening(service) as client, client.get("/healthz") as response:
            commands = text.replace(f"```json\n{body}```", "").replace("https://example.org/orders", receiver.url)
            await asyncio.to_thread(follow, FIRST_STEPS + commands, str(response.url.origin()), tmp_path)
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
    def settings(heading: str) -> ServiceSettings:
        (text,) = manual.code(manual.read("guides/service-operations.md", heading), "yaml")
        return ServiceSettings(**yaml.safe_load(text))

    assert settings("Deploy the service").streams["shop"].keep_days == 90
    assert settings("Keep the service's store in PostgreSQL").store.startswith("postgresql://")


def test_backup_and_restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    commands = re.findall(
        r"^    sardonyx (.+)$",
        manual.read("guides/service-operations.md", "Back up and restore the service"),
        re.MULTILINE,
    )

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

    named = set(re.findall(r"`(sardonyx_\w+)`", manual.read("guides/service-operations.md", "Monitor the service")))
    assert named
    # Only a source on Spark gives these a sample, which tests/routing/kafka/test_topics_on_spark.py checks.
    shown = r"^(?:# TYPE (?=sardonyx_pipeline_lag_))?(sardonyx_\w+)"
    assert named <= set(re.findall(shown, asyncio.run(scrape()), re.MULTILINE))

    pages = ("reference/limits.md", "guides/delivery.md", "guides/time.md", "guides/service-operations.md")
    pages += ("guides/service-joins.md", "reference/service.md", "reference/xpath.md")
    limits = "".join(map(manual.read, pages))
    settings = set(re.findall(r"`((?:broker|webhooks)\.[\w.]+)`", limits))
    settings |= {f"broker.{name}" for name in re.findall(r"`((?:joins|limits)\.[\w.]+)`", limits)}
    assert len(settings) > 5
    for name in settings:
        value: Any = ServiceSettings()
        for key in name.split("."):
            value = getattr(value, key)
