"""Runs the shell examples of a page against a service."""

import doctest
import json
import subprocess
from pathlib import Path

from tests.support.manual import blocks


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
