"""Reading the JSON lines that commands print."""

import json
from typing import Any


def json_lines(output: str | bytes) -> list[dict[str, Any]]:
    return [json.loads(line) for line in output.splitlines()]
