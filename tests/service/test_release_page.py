"""The requests of docs/service.md in release f61aa92 get the responses shown there; these may have gained fields."""

import json
import subprocess
from pathlib import Path

from tests.releases.pages import blocks, frozen
from tests.service.process import serving


def test_requests(tmp_path: Path) -> None:
    page = frozen("f61aa92", "service.md")
    with serving(tmp_path) as process:
        script = "echo\n".join(blocks(page, "sh"))
        script = script.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", process.url)
        output = subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, text=True)
    assert "urn:sardonyx" not in output, "the type of an error response"
    responses = (json.loads(line) for line in output.splitlines() if line.startswith("{"))
    shown = [json.loads(block) for block in blocks(page, "json")]
    assert len(shown) == 3
    for expected in shown:
        assert any(expected.items() <= response.items() for response in responses), (expected, output)
