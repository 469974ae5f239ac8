"""The time zone in which a request's page shows and reads times.

`static/zone.js` puts the browser's zone into a cookie. Without that cookie, the setting `time_zone` applies.
"""

from __future__ import annotations

import re
from contextlib import suppress
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, timezone, tzinfo

from fastapi import Request

from sardonyx.service.schedules import time_zones, zone_named

__all__ = ["adopt_zone", "local", "local_times", "own_times", "read_time", "user_zone"]

_COOKIE = "sardonyx_zone"
_ZONE: ContextVar[tzinfo] = ContextVar("zone", default=UTC)
_STAMP = r"\d{4}-\d\d-\d\d \d\d:\d\d(?::\d\d)?"
_FIELD = r"\d\d? [A-Z][a-z]+ \d{4}, \d\d:\d\d"
_UTC = r" UTC\b(?! ?[-+\u2212][0-9])"
"""Not the start of an offset, such as `UTC+02:00`."""
_IN_MESSAGE = re.compile(rf"\b(?:({_STAMP})( until about ))?({_STAMP}|{_FIELD}){_UTC}")
_IN_DOCUMENT = re.compile(rf"\b(?:{_FIELD}|(?:The deadline was|It was reached at) {_STAMP}){_UTC}")


def adopt_zone(request: Request, default: str) -> None:
    """Use the zone of a request for the rest of its task. A name that is unknown here yields to its UTC offset."""
    name, _, minutes = request.cookies.get(_COOKIE, "").partition("|")
    if re.fullmatch(r"-?[0-9]{1,3}", minutes) and name not in time_zones():
        _ZONE.set(timezone(timedelta(minutes=int(minutes))))
    else:
        _ZONE.set(zone_named(name if minutes and name in time_zones() else default))


def user_zone() -> tzinfo:
    """The zone of the current request."""
    return _ZONE.get()


def local(moment: datetime) -> datetime:
    """A time in the user's zone, unless that would leave the calendar."""
    with suppress(OverflowError):
        return moment.astimezone(user_zone())
    return moment


def read_time(text: str) -> datetime:
    """The start of a period as the user has typed it, in UTC. Raises `ValueError` and `OverflowError`.

    A time that the clocks repeat or skip has two readings. The earlier counts, so that the period misses nothing.
    """
    moment = datetime.fromisoformat(text)
    return min(moment.replace(tzinfo=moment.tzinfo or user_zone(), fold=fold).astimezone(UTC) for fold in (0, 1))


def local_times(message: object) -> str:
    """A message or formatted value of the service, with its UTC times in the user's zone."""

    def convert(written: str, zone_format: str) -> str:
        if "," in written:
            moment = local(datetime.strptime(written, "%d %B %Y, %H:%M").replace(tzinfo=UTC))
            return f"{moment.day} {moment:%B %Y, %H:%M{zone_format}}"
        moment = local(datetime.fromisoformat(written).replace(tzinfo=UTC))
        return f"{moment:%Y-%m-%d %H:%M{':%S' if written.count(':') == 2 else ''}{zone_format}}"

    def replace(found: re.Match[str]) -> str:
        with suppress(ValueError):
            end = convert(found[3], " %Z")
            if not found[1]:
                return end
            start = convert(found[1], " %Z")
            return start.removesuffix(end[end.rindex(" ") :]) + found[2] + end  # the clocks may change in between
        return found[0]

    return _IN_MESSAGE.sub(replace, str(message))


def own_times(text: str) -> str:
    """As `local_times`, for a document's text, in which only the times that the service has written change."""
    return _IN_DOCUMENT.sub(lambda found: local_times(found[0]), text)
