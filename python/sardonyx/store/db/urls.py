"""Parses PostgreSQL URLs: all that libpq accepts, and SQLAlchemy's own spellings."""

from __future__ import annotations

import re

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.system.locations import redacted

__all__ = ["parse_postgresql"]

_DRIVER = "postgresql+psycopg"
_PORTS = re.compile(r"[0-9, ]*")
_HOST_NAME = re.compile(r"[\w.:-]+")
_SLASH_IN_PASSWORD = re.compile(r"[\w+]+://[^/@:]*:[^/@]*/[^?]*@")
_HOST_WITH_PORT = re.compile(r"[\w.-]*:[0-9]*")


def parse_postgresql(url: str) -> sa.URL:
    """Parse a URL without connecting. Raises `SettingsError`, whose message has no password.

    >>> parse_postgresql("postgres://ann@a:5001,b:5002/shop").query["port"]
    '5001,5002'
    """
    scheme, _, rest = url.partition("://")
    by_libpq, by_sqlalchemy = _by_libpq(f"postgresql://{rest}"), _by_sqlalchemy(f"{_DRIVER}://{rest}")
    if by_sqlalchemy is not None and (by_libpq is None or (scheme != "postgres" and _is_ambiguous(url, by_sqlalchemy))):
        return by_sqlalchemy
    if by_libpq is None:
        raise SettingsError(
            f"{redacted(url)!r} is no valid URL; check its ports and parameters, and percent-encode special "
            "characters of its password"
        )
    return by_libpq


def _is_ambiguous(url: str, parsed: sa.URL) -> bool:
    """Whether libpq would give another meaning to a URL that works with SQLAlchemy.

    For SQLAlchemy, `+` in a parameter is a space, `host` may be repeated or have a port, and a password may have `/`.
    """
    host = parsed.query.get("host", "")
    if not isinstance(host, str) or _HOST_WITH_PORT.fullmatch(host):
        return True
    return ("+" in url.partition("?")[2] and bool(parsed.query)) or bool(_SLASH_IN_PASSWORD.match(url))


def _by_sqlalchemy(url: str) -> sa.URL | None:
    try:
        parsed = sa.make_url(url)
    except sa.exc.ArgumentError, ValueError:
        return None
    # With `@`, the host has a part of the password, which the driver's errors would show.
    return None if re.search(r"@|^%|\]", parsed.host or "") else parsed


def _by_libpq(url: str) -> sa.URL | None:
    import psycopg  # slow to import, and SQLite does not need it

    try:
        options = {name: str(value) for name, value in psycopg.conninfo.conninfo_to_dict(url).items() if value}
    except psycopg.ProgrammingError, UnicodeError:  # libpq's message may quote the password
        return None
    user, password, database = (options.pop(name, None) for name in ("user", "password", "dbname"))
    hosts, ports = (options.pop(name, "").split(",") for name in ("host", "port"))
    if not _PORTS.fullmatch("".join(ports)) or any("@" in host[1:] and host[0] != "/" for host in hosts):
        return None
    parsed = sa.URL.create(_DRIVER, user or (password and ""), password, database=database, query=options)
    if len(hosts) == len(ports) == 1 and _HOST_NAME.fullmatch(hosts[0]):
        return parsed.set(host=hosts[0], port=int(ports[0]) if ports[0] else None)
    # SQLAlchemy needs as many ports as hosts, even if one port applies to all, or `hostaddr` names the servers.
    hosts *= len(ports) if hosts == [""] else 1
    ports *= len(hosts) if len(ports) == 1 else 1
    lists = {"host": ",".join(hosts), "port": ",".join(ports) if any(ports) else ""}
    if len(hosts) != len(ports):
        return None
    return parsed.update_query_dict({name: value for name, value in lists.items() if value})
