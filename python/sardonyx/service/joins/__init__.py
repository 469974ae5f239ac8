"""Joins in the service: their engines, their time, and the details of their notifications.

`details/` uses `time/`, which uses `engines/`. The publisher in `service/intake/` calls all three.

The terms are those of `rust/join/ARCHITECTURE.md`, except that a *source* is a feed, folder, topic or queue. An *owner*
is the operator or a tenant, and has one engine. It is named by the prefix of its stored ids, which is empty for the
operator. A *dated* document states its own time, and an undated one is *stamped* with its arrival.
"""

import typing

from sardonyx.compat.names import old_names

if not typing.TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = old_names(__name__)
