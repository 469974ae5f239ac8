"""The requests in the pages of releases get the responses shown there; these may have gained fields."""

import doctest
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.releases.pages import blocks, frozen
from tests.service.process import serving


def is_shown(shown: Any, given: Any) -> bool:
    """Whether a JSON value has all that a page shows, where `...` stands for any text."""
    if isinstance(shown, dict) and isinstance(given, dict):
        return all(name in given and is_shown(shown[name], given[name]) for name in shown)
    if isinstance(shown, list) and isinstance(given, list):
        return len(shown) == len(given) and all(map(is_shown, shown, given))
    return doctest.OutputChecker().check_output(json.dumps(shown), json.dumps(given), doctest.ELLIPSIS)


def assert_responses(output: str, shown: list[str]) -> None:
    """The output of a page's commands has no error, and has these JSON responses in this order."""
    assert "urn:sardonyx" not in output, "the type of an error response"
    responses = (json.JSONDecoder().raw_decode(line)[0] for line in output.splitlines() if line.startswith(("{", "[")))
    for text in shown:
        expected = json.loads(text.replace("8484", "..."))
        assert any(is_shown(expected, response) for response in responses), (expected, output)


def script_for(url: str, commands: list[str]) -> str:
    """Blocks of commands as one script for the test's service."""
    return "echo\n".join(commands).replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", url)


@pytest.mark.parametrize(
    ("release", "sequel"),
    [
        ("f61aa92", None),
        *(("65502f1", name) for name in ("publishing", "subscriptions", "notifications", "keys", "deadlines")),
    ],
)
def test_requests(release: str, sequel: str | None, tmp_path: Path) -> None:
    pages = [frozen(release, "service.md"), *([frozen(release, f"service-{sequel}.md")] if sequel else [])]
    with serving(tmp_path) as process:
        script = script_for(process.url, [block for page in pages for block in blocks(page, "sh")])
        output = subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, text=True)
    shown = [block for page in pages for block in blocks(page, "json")]
    assert len(shown) > 3 if sequel else len(shown) == 3
    assert_responses(output, shown)


def test_requests_and_commands_of_be2618e(tmp_path: Path, refusing_address: str) -> None:
    """One service runs the commands of four pages, except the one that waits 20 seconds for an absence."""
    pages = [frozen("be2618e", f"{name}.md") for name in ("service", "tenants", "delivery", "joins")]
    commands = [block for page in pages for block in blocks(page, "sh") if not block.startswith("sleep")]
    (tmp_path / "inbox").mkdir()
    for total in (5, 500):
        (tmp_path / "inbox" / f"{total}.xml").write_text(f"<order total='{total}'/>")
    with serving(tmp_path) as process:
        script = script_for(process.url, commands).replace("https://example.org", f"http://{refusing_address}")
        variables = {
            "SARDONYX_URL": process.url,
            "SARDONYX_API_KEY": (tmp_path / "data" / "key").read_text().strip(),
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        }
        output = subprocess.check_output(
            ["bash", "-ec", script], cwd=tmp_path, env=os.environ | variables, stderr=subprocess.STDOUT, text=True
        )
    shown = [block for page in pages[:2] for block in blocks(page, "json")]
    assert len(shown) == 5
    assert_responses(output, shown)
    first, second = blocks(pages[0], "text")
    assert second in output.partition(first)[2]
