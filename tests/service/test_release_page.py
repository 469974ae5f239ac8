"""The requests in the pages of releases get the responses shown there; these may have gained fields."""

import doctest
import json
import subprocess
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
        script = "echo\n".join(block for page in pages for block in blocks(page, "sh"))
        script = script.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", process.url)
        output = subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, text=True)
    assert "urn:sardonyx" not in output, "the type of an error response"
    responses = (json.JSONDecoder().raw_decode(line)[0] for line in output.splitlines() if line.startswith(("{", "[")))
    shown = [json.loads(block.replace("8484", "...")) for page in pages for block in blocks(page, "json")]
    assert len(shown) > 3 if sequel else len(shown) == 3
    for expected in shown:
        assert any(is_shown(expected, response) for response in responses), (expected, output)
