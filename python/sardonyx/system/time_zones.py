"""Time zones for the core, from the database that `zoneinfo` uses, so that the core and Python agree on local times."""

from __future__ import annotations

import re
from functools import lru_cache
from pathlib import Path
lazy import zoneinfo
lazy from importlib.resources import files

from sardonyx._core import TimeZone
from sardonyx.errors import SettingsError

__all__ = ["time_zone"]

_OFFSET = re.compile(r"([+-])([01][0-9]|2[0-3]):([0-5][0-9])")


@lru_cache(maxsize=32)
def time_zone(name: str) -> TimeZone:
    """The zone with a name, or with a fixed offset. Raises `SettingsError`.

    >>> time_zone("Etc/GMT+3") == time_zone("-03:00") != time_zone("America/Sao_Paulo")
    True
    """
    if fixed := _OFFSET.fullmatch(name):
        return TimeZone.fixed(int(f"{fixed[1]}1") * (int(fixed[2]) * 3600 + int(fixed[3]) * 60))
    try:
        zoneinfo.ZoneInfo(name)  # refuses a name that leads out of the database
        of_system = (path for folder in zoneinfo.TZPATH if (path := Path(folder, name)).is_file())
        file = next(of_system, None) or files("tzdata.zoneinfo") / name
        return TimeZone.from_tzif(file.read_bytes())
    except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
        raise SettingsError(
            f"time_zone is {name!r}; it must be an offset such as +02:00, or a name such as Europe/Berlin"
        ) from None
