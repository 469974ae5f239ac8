"""Tells the owner of a source what its decoder skips or repeats, and if its setting `record` selects nothing."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from sardonyx.publishing.intake.decoding import Decoder
from sardonyx.publishing.intake.seen_records import RecordSource
from sardonyx.service.notices.conditions import Reporter
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.health import printable

__all__ = ["is_about_no_record", "note_records", "record_source", "report_reformatted", "report_skipped", "watch"]

_NO_RECORD = "is skipped: it has no element"
_PATIENCE = timedelta(hours=1)
"""A snapshot may be empty for a while, and a queue may carry heartbeats between its records."""


def watch(decoder: Decoder, reporter: Reporter) -> None:
    """Let a decoder report both."""
    decoder.on_warning = partial(report_skipped, reporter)
    if decoder.reader.record is not None:
        decoder.note_records = partial(note_records, reporter, decoder.reader.record)
    else:  # the setting may have been removed since it was reported
        reporter.end("source-warning", cause="no record")


def is_about_no_record(warning: str) -> bool:
    """Whether a file reader warns of a file without records, which may be an empty snapshot."""
    return _NO_RECORD in warning


def report_skipped(reporter: Reporter, warning: str) -> None:
    """Take a logged warning of a file reader. Thread-safe."""
    if not is_about_no_record(warning):
        reporter.event("source-warning", printable(warning), cause="skipped", logs=False)


def note_records(reporter: Reporter, record: str, has_records: bool) -> None:
    """Take whether a response or a message has had any record. Thread-safe."""
    if has_records:
        reporter.end("source-warning", cause="no record")
    else:
        text = f"what the source delivers has no element {record!r}, so nothing is published; check its setting record"
        reporter.begin("source-warning", text, cause="no record", after=_PATIENCE)


def record_source(context: Context, *, ignore_formatting: bool) -> RecordSource:
    """A source of the service, whose owner is told of reformatted records."""
    shared, key = context.shared, (context.memory.source_id, context.stream)
    report = partial(report_reformatted, context.reporter)
    return RecordSource(shared.store, key, ignore_formatting, shared.clock.now, report)


def report_reformatted(reporter: Reporter, count: int) -> None:
    """Take how many records were published again for their formatting alone. Thread-safe."""
    if count:
        text = (
            f"records that have changed only in their formatting were published again: {count:,}. To prevent that, "
            "set ignore_formatting: true for the source in the settings"
        )
        reporter.event("source-repeat", text, cause="formatting")
