"""A task's report on its documents, beside their rows: repairs, unseen fields and rescued values."""

from __future__ import annotations

import logging
import uuid
from collections.abc import Collection
from dataclasses import dataclass

from sardonyx.fields import FieldTally
from sardonyx.inputs.repair import RepairTally
from sardonyx.spark.accumulators import report_details, report_rescued
from sardonyx.spark.rescued_totals import REMEDY

__all__ = ["RESCUED", "SUMMARY", "Findings"]

_LOG = logging.getLogger("sardonyx")
SUMMARY = {"sardonyx_is_summary": True}
"""Marks a warning that only counts errors, null fields or rescued values, which are visible in the rows."""
RESCUED = {"sardonyx_counts_rescued": True}
"""Marks the summary that counts rescued values."""
_TELLING_PATHS = 3
"""In a stream, the driver logs a task's rescued paths unless an earlier task has had the same most frequent paths."""


@dataclass(frozen=True, slots=True)
class Findings:
    """A pipeline adds these up on the driver. Other tasks log them, since nobody knows when a user's job ends."""

    repairs: RepairTally
    fields: FieldTally | None = None
    streams: Collection[str | None] = ()
    """For a pipeline: the streams of the documents, with None for all that no subscription reads."""

    def log(self, scope: str = " in a task") -> None:
        """Log the warnings, for `logging_on_driver`."""
        for warning in self.repairs.warnings(scope):
            # Without a document id, the driver would take equal counts of two tasks for a repeat.
            topic = warning if self.repairs.example else uuid.uuid4().hex
            _LOG.warning("%s", warning, extra={"sardonyx_topic": topic})
        for warning in self.fields.missing() if self.fields else ():
            _LOG.warning("%s", warning, extra=SUMMARY)
        for warning in self.fields.misreadings() if self.fields else ():
            _LOG.warning("%s", warning)
        if self.fields and self.fields.details.examples:
            report_details(self.fields.details)
        if self.fields and not report_rescued(self.fields) and (summary := self.fields.rescued_summary(REMEDY)):
            paths = sorted(path for path, _ in self.fields.rescued_paths(_TELLING_PATHS))
            marks = {"sardonyx_topic": " ".join(paths), **SUMMARY, **RESCUED}
            _LOG.warning("%s (counted%s)", summary, scope, extra=marks)
