"""The stores that releases wrote."""

from __future__ import annotations

import lzma
from pathlib import Path

FIXTURES = Path(__file__).parents[1] / "releases" / "fixtures"


def unpacked(release: str, name: str) -> bytes:
    return lzma.decompress((FIXTURES / release / "sql" / f"{name}.xz").read_bytes())
