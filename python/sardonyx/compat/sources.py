"""The function that ran the service's sources."""

from __future__ import annotations

from typing import Any


async def run(service: Any) -> None:
    """Deprecated; `create_app` follows the sources."""
    await service.stages.supervisor.run()
