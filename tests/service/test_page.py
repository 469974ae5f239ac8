"""The examples of docs/guides/service.md work as they are printed there."""

from __future__ import annotations

import json
import re
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import yaml
from standardwebhooks import Webhook

from sardonyx.service import ServiceSettings
from tests.service.process import serving


def blocks(repository: Path) -> list[tuple[str, str]]:
    page = (repository / "docs" / "guides" / "service.md").read_text()
    return re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL)


def test_ten_minutes(repository: Path, tmp_path: Path) -> None:
    """Every command runs, and answers what the page shows."""
    with serving(tmp_path) as process:
        said = ""
        commands = ""
        compared = 0
        for language, text in blocks(repository):
            if language == "sh":
                text = text.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", process.url)
                done = subprocess.run(
                    ["bash", "-c", commands + text], cwd=tmp_path, capture_output=True, text=True, check=True
                )
                said = done.stdout
                if "curl" not in text:
                    commands += text
                else:
                    assert "urn:sardonyx" not in said
            elif language == "json":
                assert json.loads(said) == json.loads(text)
                compared += 1
        assert compared == 3


def test_other_examples(repository: Path) -> None:
    """The receiver verifies, and the settings can be read."""
    found = dict(blocks(repository))
    names: dict[str, object] = {}
    exec(found["python"], names)
    secret, body = "whsec_" + 40 * "A", b'{"type": "notifications", "data": [{"document_id": "o1"}]}'
    now = datetime.now(UTC)
    headers = {"webhook-id": "1", "webhook-timestamp": str(int(now.timestamp()))}
    headers["webhook-signature"] = Webhook(secret).sign("1", now, body)
    assert names["receive"](secret, headers, body) == ["o1"]  # type: ignore[operator]
    assert ServiceSettings(**yaml.safe_load(found["yaml"])).streams["shop"].keep_days == 90
