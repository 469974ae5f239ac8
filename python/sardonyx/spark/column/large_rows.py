"""Warning of rows that a writer with Parquet's defaults cannot buffer. A column cannot tell how it will be written."""

from __future__ import annotations

import logging
from functools import cache

import numpy as np
import numpy.typing as npt

__all__ = ["warn_of_large_rows"]

_NOTIFICATIONS = 50_000
"""Parquet's writer buffers 100 rows before it looks at its memory, and 100 rows of this size exhaust a heap of 1 GB."""


def warn_of_large_rows(starts: npt.NDArray[np.int64]) -> None:
    """Log, once in each process, if a document has very many notifications; `starts` are their offsets by document."""
    if np.any(np.diff(starts) >= _NOTIFICATIONS):
        _warn()


@cache
def _warn() -> None:
    logging.getLogger("sardonyx").warning(
        "a document has at least %s notifications. If you write the column of matches to Parquet yourself, such rows "
        "can exhaust the JVM's heap: set the writer's options parquet.page.size.row.check.min=1 and "
        "parquet.block.size=33554432, or write notification_rows. A pipeline does that already",
        f"{_NOTIFICATIONS:,}",
    )
