"""Finding the documents that a profile does not recognise, in the pass that matches them."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.profiles import Profile

__all__ = ["FormatCheck"]

_logger = logging.getLogger("sardonyx")


class FormatCheck:
    """Counts the documents of one task that are in another format. For one thread."""

    def __init__(self, profile_fields: Mapping[str, Any]) -> None:
        """The profile comes as plain data, because executors need not have its folder."""
        self._profile = profile = Profile(**profile_fields)
        broker, prefixes = Broker(), profile.prefixes()
        rows = enumerate(profile._format_filters())
        broker.register_many([(f"recognised\n{number}", query, "xpath", prefixes) for number, query in rows])
        self.index = broker.index
        """For `Index.match_batch` as `routing`: its one target wants the documents in the profile's format."""
        self._first: str | None = None
        self._count = 0

    def add(self, documents: pa.RecordBatch, recognised: pa.RecordBatch, errors: pa.RecordBatch) -> None:
        """Note what the core found for documents. Those that it could not read are dead letters instead."""
        unreadable = errors["document"].filter(pc.is_null(errors["subscription_id"]))
        others = np.setdiff1d(np.arange(documents.num_rows), np.concatenate([recognised["document"], unreadable]))
        self._count += len(others)
        if len(others) and self._first is None:
            name, payload = (documents[column][others[0]].as_py() for column in ("document_id", "payload"))
            self._first = f"{name}: {self._profile._other_format(payload)}"

    def warn(self) -> None:
        """Log the first of these documents, and how many there were."""
        if self._count:
            _logger.warning("%s (%d such documents in this batch)", self._first, self._count)
