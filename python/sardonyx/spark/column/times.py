"""A user's column of times. Spark reads the values that it can cast, and a task reads the other texts in their zone."""

from __future__ import annotations

import re
from datetime import datetime
from functools import lru_cache

from pyspark.sql import Column
from pyspark.sql import functions as sf
from pyspark.sql.types import TimestampType

from sardonyx.errors import SettingsError
from sardonyx.inputs.given_times import in_zone, is_local, parse_given_time
from sardonyx.system.time_zones import time_zone

__all__ = ["read_time", "time_columns", "zone_of_session"]

_LOCAL_TIME = r"^\s*\d{4}-\d\d?-\d\d?([ T][\d:.]*)?\s*$"
"""The texts without a zone that Spark can cast, and that it would read in the session's zone."""
_DATE = r"^\s*\d{4}-\d\d?-\d\d?\s*$"
"""Joins must know that these had no time of day."""
_JAVA_OFFSET = re.compile(r"(?:GMT|UTC?)?([+-])(\d\d?):?(\d\d)?")


def time_columns(time: Column, zone: Column | None = None, session_zone: str | None = None) -> tuple[Column, Column]:
    """A column of times as microseconds since 1970, and for `read_time` each value that the task must parse.

    A time without a zone is read in `zone`, or where that is null, in the session's zone. A `session_zone` stands in
    for the latter in the task. Neither expression fails on an invalid value, with ANSI mode on or off.
    """
    kind = sf.typeof(time)
    text = time.cast("string")
    # Spark would take every whole number for seconds, also 20260504 and milliseconds. The task reads those.
    is_date = (kind == "date") | ((kind == "string") & text.rlike(_DATE))
    is_for_task = kind.isin("int", "bigint") | is_date
    # Spark knows the offset of a date also in a zone that only Java knows.
    offset = sf.when(is_date, sf.date_format(time.try_cast(TimestampType()), "XXX"))
    task_zone = sf.coalesce(offset, sf.current_timezone()) if session_zone is None else sf.lit(session_zone)
    if zone is not None:
        is_for_task |= zone.isNotNull() & (kind != "timestamp") & text.rlike(_LOCAL_TIME)
        task_zone = sf.coalesce(zone, task_zone)
    time_us = sf.when(~is_for_task, sf.unix_micros(time.try_cast(TimestampType())))
    return time_us, sf.when(time_us.isNull(), sf.concat(task_zone, sf.lit(" "), text))


def read_time(value: bytes) -> datetime:
    """The time in a value of the second of `time_columns`: a zone, a space and a text. Raises `ValueError`.

    If the zone is empty, a local time stays local, for joins to judge.
    """
    name, _, text = value.decode(errors="replace").partition(" ")
    time = parse_given_time(text)
    if not name:
        return time
    if (zone := zone_of_session(name)) is not None:
        return in_zone(time, zone)
    if is_local(time):
        raise ValueError(
            f"{text[:100]!r} has no zone, and the session's zone {name!r} is unknown outside Java: set "
            "spark.sql.session.timeZone to a name such as America/Chicago"
        )
    return time


@lru_cache(32)
def zone_of_session(name: str) -> str | None:
    """The value of `spark.sql.session.timeZone` as a `time_zone`; None for an abbreviation that only Java knows.

    >>> [zone_of_session(name) for name in ("Asia/Tokyo", "GMT+8", "UTC-03:30", "Z", "PST")]
    ['Asia/Tokyo', '+08:00', '-03:30', '+00:00', None]
    """
    if name in ("UTC", "UT", "Z"):
        return "+00:00"
    if offset := _JAVA_OFFSET.fullmatch(name):
        return f"{offset[1]}{int(offset[2]):02}:{offset[3] or '00'}"
    try:
        time_zone(name)
    except SettingsError:
        return None
    return name
