"""The documents of a search as CSV."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from functools import cache, partial
from itertools import islice
from tempfile import SpooledTemporaryFile

from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.inputs.parsed import parsed
from sardonyx.profiles import Profile
from sardonyx.profiles.listing import ValueReader, day_of
from sardonyx.profiles.profile import read_time
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.listing.filters import Filters
from sardonyx.service.console.listing.rows import Row, add_outcomes, row_of
from sardonyx.service.console.listing.search import Budget, Search
from sardonyx.service.problems import Problem
from sardonyx.service.rules import RequestStates, states_of, unanswered_of
from sardonyx.store.records import StoredDocument
from sardonyx.store.service.document_search import Candidate
from sardonyx.tables.formats import spreadsheet_text

__all__ = ["as_csv"]

_BUDGET = Budget(rows=2_000_000, payloads=100_000, payload_bytes=2**31)
_MOST_BYTES = 64 * 2**20
_AT_A_TIME = 200
_STATES_AT_A_TIME = 1000
"""The replies are read again for each such part."""
_NUMBER = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)")
_NO_MATCH = "no match"
_LAST_COLUMNS = ("Received (UTC)", "Stream", "Document id", "Outcome")
_STATE_COLUMNS = ("Reply status", "Reply due (UTC)")
"""Only an export that has requests of an absence gets these."""
_OWED = "Owed"
"""Only an export that has invoices of a rule for missing payments gets it."""


def as_csv(account: Account, filters: Filters) -> bytes:
    """All documents that pass the filters, with a column for each named field of their formats. It blocks.

    Raises `Problem` rather than return a part of them, and `QuotaError` when a tenant's CPU time is used up.
    """
    if filters.unanswered and (known := account.subscription(filters.subscription)) is not None:
        unanswered_of(account, known)  # it brings the list up to date
    labels: dict[str, None] = {}
    documents: list[StoredDocument] = []
    # The columns are known only after the last row.
    with SpooledTemporaryFile(2**20, dir=str(account.settings.data)) as spool:
        for row, cells in _rows(account, filters):
            labels.update(dict.fromkeys(cells))
            candidate = row.candidate
            documents += [row.document] if row.document else []
            received = "" if candidate.due and not candidate.number else _time(candidate.received_at)
            texts = map(spreadsheet_text, (row.name, received, row.stream, candidate.document_id, _outcome(row)))
            spool.write(json.dumps([cells, candidate.number, _time(candidate.due), *texts]).encode() + b"\n")
            if spool.tell() > _MOST_BYTES:
                raise _too_large()
        states = RequestStates({}, has_more_alerts=False)
        searched = set[int]()
        for start in range(0, len(documents), _STATES_AT_A_TIME):
            with account.metered():
                part = states_of(account, documents[start : start + _STATES_AT_A_TIME])
            states.by_number.update(part.by_number)
            searched.update(part.searched_for_payments)
        has_owed = any(
            state.owed is not None or state.kind == "superseded"
            for found in states.by_number.values()
            for state in found
        )
        state_columns = (*_STATE_COLUMNS, *[_OWED] * has_owed) if states.by_number or filters.waiting else ()
        spool.seek(0)
        writer = csv.writer(codecs.getwriter("utf-8-sig")(output := io.BytesIO()))
        writer.writerow(["Document", *map(spreadsheet_text, labels), *_LAST_COLUMNS, *state_columns])
        counted = set[int]()  # a list of notifications may have one invoice twice
        for cells, number, due, name, *last in map(json.loads, spool):
            state = states.first(number)
            if last[-1] == _NO_MATCH and (state is not None or number in searched):
                last[-1] = "read for payments" if state is None else spreadsheet_text(state.label)
            if state is not None:
                amount = None if number in counted else states.owed(number)
                counted.add(number)
                owed = "" if amount is None else f"{amount:f}"
                last += [spreadsheet_text(state.word), due or _time(state.due), owed][: len(state_columns)]
            else:
                last += ["waiting" if due else "", due, ""][: len(state_columns)]
            writer.writerow([name, *(cells.get(label, "") for label in labels), *last])
    return output.getvalue()


def _rows(account: Account, filters: Filters) -> Iterator[tuple[Row, dict[str, str]]]:
    with account.metered():
        search = Search(account, filters, _BUDGET)
    if search.is_by_number and search.is_index_behind:
        raise Problem(409, "busy", "some documents are not indexed yet; export a search of the text, or retry later")
    found = search.rows(partial(_with_cells, account))
    while True:
        with account.metered():
            part = list(islice(found, _AT_A_TIME))
            add_outcomes(account, [row for row, _ in part], are_matches=False)
        yield from part
        if len(part) < _AT_A_TIME:
            break
    if search.stopped_at is not None:
        if search.awaits_index:
            raise Problem(409, "busy", "too many documents are not indexed yet; retry later")
        raise _too_large()


def _too_large() -> Problem:
    return Problem(422, "too_large", "these are too many documents for one export; choose a stream or fewer days")


def _time(moment: datetime | None) -> str:
    return "" if moment is None else f"{moment:%Y-%m-%d %H:%M:%S}"


def _outcome(row: Row) -> str:
    if row.candidate.is_sample:
        return "sample"
    is_notification = row.candidate.number is None and row.candidate.due is None
    unmatched = "not matched yet" if row.is_waiting else _NO_MATCH
    return row.event or ("matched" if row.notifications or is_notification else unmatched)


@cache
def _reader(folder: str) -> ValueReader:
    return ValueReader(Profile.load(folder))


def _with_cells(account: Account, candidate: Candidate, payload: bytes) -> tuple[Row, dict[str, str]]:
    row, cells = row_of(account, candidate, payload := parsed(payload)), {}
    if row.profile is not None:
        with suppress(DocumentError, EvaluationError):
            values = _reader(row.profile.folder).read(payload)
            for column in row.profile.display:
                value, unit = values.get(column.label, ("", ""))
                cells[column.label] = _cell(value, column.type)
                if column.unit:
                    cells[f"{column.label} unit"] = spreadsheet_text(unit)
    return row, cells


def _cell(value: str, kind: str) -> str:
    """Numbers and dates are written so that a spreadsheet can calculate with them."""
    if kind == "number" and _NUMBER.fullmatch(value):
        return value
    if kind == "date" and (day := day_of(value)):
        return day.isoformat()
    if kind == "time" and (moment := read_time(value)):
        return moment.isoformat()
    return spreadsheet_text(value)
