"""The settings of joins as Spark's workers take them."""

from __future__ import annotations

from typing import Any

from sardonyx.joins.extraction import Extractor
from sardonyx.settings import JoinSettings, Limits

__all__ = ["worker_settings"]


def worker_settings(settings: JoinSettings, limits: Limits) -> dict[str, Any]:
    """The settings of an `Extractor`. Raises `SettingsError` on the driver, for a mistake that a worker would find."""
    core = {"cost_limit": limits.cost_limit, **settings.for_core()}
    Extractor(core)
    return core
