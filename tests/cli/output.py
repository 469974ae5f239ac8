"""Reading the JSON lines that commands print."""

import json
from typing import Any


def json_lines(output: str | bytes) -> list[dict[str, Any]]:
    """The lines without the keys of release 3cc8c1a, after checking that these repeat today's."""
    lines = [json.loads(line) for line in output.splitlines()]
    for line in lines:
        if "parts" not in line:  # explanations always had `subscription_id`
            assert line.pop("document", None) == line.get("document_id")
            assert line.pop("subscription", None) == line.get("subscription_id")
    return lines
