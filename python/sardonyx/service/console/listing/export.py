"""The documents of a search as CSV."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Iterator
from contextlib import suppress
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
from sardonyx.store.service.document_search import Candidate
from sardonyx.tables.formats import spreadsheet_text

__all__ = ["as_csv"]

_BUDGET = Budget(rows=2_000_000, payloads=100_000, payload_bytes=2**31)
_MOST_BYTES = 64 * 2**20
_AT_A_TIME = 200
_NUMBER = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)")
_LAST_COLUMNS = ("Received (UTC)", "Stream", "Document id", "Outcome")


def as_csv(account: Account, filters: Filters) -> bytes:
    """All documents that pass the filters, with a column for each named field of their formats. It blocks.

    Raises `Problem` rather than return a part of them, and `QuotaError` when a tenant's CPU time is used up.
    """
    labels: dict[str, None] = {}
    # The columns are known only after the last row.
    with SpooledTemporaryFile(2**20, dir=str(account.settings.data)) as spool:
        for row, cells in _rows(account, filters):
            labels.update(dict.fromkeys(cells))
            received = f"{row.candidate.received_at:%Y-%m-%d %H:%M:%S}"
            texts = (row.name, received, row.stream, row.candidate.document_id, _outcome(row))
            spool.write(json.dumps([cells, *map(spreadsheet_text, texts)]).encode() + b"\n")
            if spool.tell() > _MOST_BYTES:
                raise _too_large()
        spool.seek(0)
        writer = csv.writer(codecs.getwriter("utf-8-sig")(output := io.BytesIO()))
        writer.writerow(["Document", *map(spreadsheet_text, labels), *_LAST_COLUMNS])
        for cells, name, *last in map(json.loads, spool):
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


def _outcome(row: Row) -> str:
    if row.candidate.is_sample:
        return "sample"
    return row.event or ("matched" if row.notifications or row.candidate.number is None else "no match")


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
