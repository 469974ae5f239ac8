"""Endpoints as the rows of files."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import ValidationError
from pydantic_core import to_json

from sardonyx.errors import SubscriptionFileError
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.accounts.destination import Destination
from sardonyx.service.accounts.endpoint_imports import EndpointRow, Imported, Refused
from sardonyx.service.accounts.endpoints import SWITCHES
from sardonyx.service.api.models import EndpointFields, EndpointState
from sardonyx.store import records
from sardonyx.subscriptions.kinds import RowKind
from sardonyx.subscriptions.tabular import SubscriptionBatch
from sardonyx.system.json_objects import DECODER, RepeatedNameError, object_of

__all__ = ["ENDPOINTS", "line_of", "read_rows"]

_FIELDS = ("endpoint_id", *EndpointFields.model_fields, "header_names")
ENDPOINTS = RowKind(
    "endpoint", _FIELDS, ("url", "channel"), ignored={"description", *EndpointState.model_fields}.difference(_FIELDS)
)
_EXPORTED = tuple(name for name in _FIELDS if name not in ("secret", "headers"))
_OPTIONS = ("owner", "digest_at", "quiet_hours", "time_zone")
_TIME = re.compile(r"\b([0-9]{1,2}):([0-9]{2})(?::00)?(?:\s*([AP])M)?\b", re.IGNORECASE)
"""A spreadsheet adds seconds to a time, and in some locales AM or PM."""


def line_of(endpoint: records.EndpointState, *, has_whole_url: bool) -> bytes:
    """An endpoint as a line of JSON, without its secret and the values of its headers."""
    fields = {name: getattr(endpoint, name) for name in _EXPORTED}
    if endpoint.url is not None and not has_whole_url:
        fields["url"] = shown_url(endpoint.url)
    return to_json(fields) + b"\n"


def read_rows(batches: Iterable[SubscriptionBatch], max_refused: int) -> tuple[dict[str, EndpointRow], Imported]:
    """The valid rows of a file by id, and a report of the others. Raises `SubscriptionFileError`."""
    rows: dict[str, EndpointRow] = {}
    report = Imported()
    for batch in batches:
        report.warnings += batch.warnings
        report.refused += (
            Refused(each.kind, each.message, each.subscription_id, each.source) for each in batch.refused
        )
        for at, cells in enumerate(batch.table.to_pylist()):
            assert batch.locate is not None
            name, source = (cells.get("endpoint_id") or cells.get("id") or "").strip(), batch.locate(at)
            try:
                row = _row(name, cells, source)
            except ValueError as error:
                report.refused.append(Refused("invalid_field", str(error), name[:200] or None, source))
                continue
            if (earlier := rows.pop(name, None)) is not None:
                message = f"the id is given again at {source}, and the last one counts"
                report.refused.append(Refused("duplicate_id", message, name[:200], earlier.source))
            rows[name] = row
        if len(report.refused) > max_refused:
            first = report.refused[0]
            cause = f"are refused, the first: {first.source}: {first.message}"
            raise SubscriptionFileError(f"nothing is imported, because more than {max_refused:,} rows {cause}")
    return rows, report


def _row(name: str, cells: Mapping[str, str | None], source: str) -> EndpointRow:
    """Raises `ValueError`."""
    if not name or "\0" in name:
        raise ValueError("endpoint_id must be a name of letters, digits, '.', '_' and '-'")
    if name.rpartition(":")[2] in (".", ".."):
        raise ValueError("endpoint_id must not be '.' or '..', which clients remove from a URL")
    given = {key: _parsed(key, cell) for key in EndpointFields.model_fields if (cell := cells.get(key)) is not None}
    try:
        fields = EndpointFields.model_validate(given)
    except ValidationError as error:
        first = error.errors(include_input=False)[0]
        raise ValueError(f"{first['loc'][0]}: {first['msg']}") from None
    destination = Destination(fields.url, fields.secret, fields.headers, fields.channel, fields.recipient)
    options = {key: given[key] for key in _OPTIONS if key in given}
    options |= {name: getattr(fields, name) for name in SWITCHES}
    return EndpointRow(name, destination, options, source, cells.get("header_names") not in (None, "", "[]"))


def _parsed(name: str, cell: str) -> Any:
    """The value of a cell as a PUT would give it. Raises `ValueError`, which does not quote it: it may be a secret."""
    if "\0" in cell:
        raise ValueError(f"{name} has the character U+0000, which cannot be stored")
    cell = cell.strip()
    if name == "digest_at" and not cell.startswith("["):
        return _TIME.sub(_plain_time, cell).replace(",", " ").replace(";", " ").split()
    if name not in ("digest_at", "headers") or not cell:
        return cell or None
    try:
        value = DECODER.decode(cell)
        return value if name == "digest_at" else _headers(value)
    except RepeatedNameError as error:
        raise ValueError(f"{name}: {error}") from None
    except ValueError, TypeError, RecursionError:
        needed = "times such as 08:00 18:00" if name == "digest_at" else 'a JSON object such as {"X-Team": "sales"}'
        raise ValueError(f"{name} must be {needed}") from None


def _plain_time(found: re.Match[str]) -> str:
    """A time as a PUT gives it.

    >>> _TIME.sub(_plain_time, "8:00:00 12:30 AM 12:00:00 PM 6:15pm 13:00 AM")
    '8:00 0:30 12:00 18:15 13:00 AM'
    """
    hour, minute, half = found.groups()
    if half is None:
        return f"{hour}:{minute}"
    return f"{int(hour) % 12 + 12 * (half in 'Pp')}:{minute}" if 1 <= int(hour) <= 12 else found[0]


def _headers(value: object) -> dict[str, Any]:
    """Arrow gives a map as pairs, and a struct with null for the names of other rows. Raises as `dict` does."""
    if not (isinstance(value, dict) or (isinstance(value, list) and all(isinstance(it, list) for it in value))):
        raise TypeError("neither an object nor pairs")
    members = value if isinstance(value, dict) else object_of(value)
    return {key: it for key, it in members.items() if it is not None}
