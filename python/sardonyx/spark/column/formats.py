"""Logging the documents of a task that a profile does not recognise."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

import pyarrow as pa

from sardonyx.profiles import Profile
from sardonyx.profiles.columns import FormatCheck

__all__ = ["FormatTally"]

_logger = logging.getLogger("sardonyx")


class FormatTally:
    """Counts the documents of one task that are in another format. For one thread."""

    def __init__(self, profile_fields: Mapping[str, Any]) -> None:
        """The profile comes as plain data, because executors need not have its folder."""
        self._check = FormatCheck(Profile(**profile_fields))
        self.index = self._check.index
        self._first: str | None = None
        self._count = 0

    def add(self, documents: pa.RecordBatch, recognised: pa.RecordBatch, errors: pa.RecordBatch) -> None:
        """Note what the core found for documents, with `index` as `routing`."""
        self._check.add(None, recognised, documents.num_rows)
        others = self._check.take_others(errors)
        self._count += len(others)
        if len(others) and self._first is None:
            row = others[0].as_py()
            self._first = self._check.warning(documents["document_id"][row].as_py(), documents["payload"][row].as_py())

    def warn(self) -> None:
        """Log the first of these documents, and how many there were."""
        if self._count:
            _logger.warning("%s (%d such documents in this batch)", self._first, self._count)
