"""Hands the session or offset of an edited source to its successor.

A source's marks are stored under its stream, address and topic or queue, so an edit of these makes a new source.
"""

from __future__ import annotations

import json
import logging
import secrets
from datetime import datetime
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from sardonyx.service.connectors.messaging import marks
from sardonyx.service.connectors.messaging.offsets import StreamOffset
from sardonyx.service.connectors.messaging.rabbitmq import queue_in
from sardonyx.service.connectors.messaging.settings import PROTOCOLS, BrokerSourceSettings, default_client_id
from sardonyx.service.sources.context import Shared
from sardonyx.store import sources
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.reading.queries import Queries

__all__ = ["hand_over"]

_logger = logging.getLogger("sardonyx")


class _Key(NamedTuple):
    name: str
    stream: str

    @property
    def protocol(self) -> str:
        return self.name.partition(":")[0]

    @property
    def address(self) -> str:
        return self.name.partition(":")[2].partition("/")[0]

    @property
    def host(self) -> str | None:
        return urlsplit(f"//{self.address}").hostname

    @property
    def origin(self) -> str:
        """The topic or queue, after the virtual host if there is one."""
        return self.name.partition("/")[2]


def hand_over(shared: Shared) -> None:
    """Move marks from the last run's sources that the settings no longer name to new sources. It blocks.

    Call it before the sources start, and before those of the last run are retired.
    """
    configured = {
        _Key(source.name, name): source
        for name, stream in shared.settings.streams.items()
        for source in stream.sources
        if isinstance(source, BrokerSourceSettings)
    }
    try:
        if configured and (changed := _changed_marks(shared, configured)):
            sources.replace_marks(shared.store, changed.items())
    except DisplacedError:
        return  # its successor's settings count
    except DATABASE_ERRORS as error:  # the service has to start on a full disk too
        _logger.error("edited sources cannot take over their sessions: %s", getattr(error, "orig", error))


def _changed_marks(shared: Shared, configured: dict[_Key, BrokerSourceSettings]) -> dict[_Key, dict[str, str]]:
    followed = {_Key(each.source_id, each.stream) for each in Queries(shared.store).sources()}
    gone = sorted(key for key in followed - configured.keys() if key.protocol in PROTOCOLS)
    stored = {key: sources.load(shared.store, *key)[1] for key in configured if gone and key not in followed}
    new = {key: own for key, own in stored.items() if marks.SUBSCRIBED not in own}
    changed: dict[_Key, dict[str, str]] = {}
    # A stream's own sources come before those that have moved to it.
    for old in sorted(gone, key=lambda each: all(key.stream != each.stream for key in new)) if new else ():
        row, left = sources.load(shared.store, *old)
        if marks.SUBSCRIBED not in left:
            continue
        heirs = [key for key in new if _may_inherit(old, key, configured[key], is_taken=key in changed)]
        if not heirs:
            for key in new:
                if key.stream == old.stream:
                    text = f"what the broker has kept for {old.name} is not read; for that, add that source again"
                    _report(shared, key, "source-loss", text)
            continue
        sessions = json.loads(left.get(marks.SESSIONS) or "{}")
        heir = max(heirs, key=lambda key: (configured[key].client_id in sessions, *_likeness(old, key)))
        left.setdefault(marks.CLIENT, default_client_id(shared.service_id, old.stream, old.name))
        changed[heir] = own = new[heir]
        earlier = json.loads(own.get(marks.SESSIONS) or "{}")
        read_at = row.succeeded_at if row.failures else row.checked_at
        if old.protocol != "mqtt":
            left.setdefault(marks.OFFSET, StreamOffset(read_at=read_at).to_save())
        if not earlier:
            own |= left if old.host == heir.host else _for_another_host(left, read_at)
        if old.host != heir.host:
            text = f"if the new host is another broker, what the broker has kept for {old.name} is not read"
            _report(shared, heir, "source-loss", f"{text}; for that, undo the edit")
        if old.protocol == "mqtt":
            # Release 0.3.0 saved no sessions.
            explicit = None if earlier else configured[heir].client_id
            assumed = {explicit or left[marks.CLIENT]: {"topics": [old.origin], "configured": bool(explicit)}}
            own[marks.SESSIONS] = json.dumps(earlier | (sessions or assumed))
            if len(heirs) > len(gone):
                text = f"messages of the seconds in which {old.name} was split up may be published twice"
                _report(shared, heir, "source-repeat", text)
        # If the old source is added again, it must not share the session.
        changed[old] = {marks.CLIENT: default_client_id(secrets.token_hex())}
    return changed | {key: own for key, own in new.items() if own}


def _for_another_host(left: dict[str, str], read_at: datetime | None) -> dict[str, str]:
    """The marks that do no harm if the host is another broker, rather than another name or node of the same."""
    kept = {key: mark for key, mark in left.items() if key not in (marks.LINK, marks.MISSING)}
    if marks.OFFSET in kept and read_at is not None:
        offset = StreamOffset(kept[marks.OFFSET])
        offset.move(read_at)
        kept[marks.OFFSET] = offset.to_save()
    return kept | {marks.MOVED: "yes"}


def _may_inherit(old: _Key, new: _Key, settings: BrokerSourceSettings, *, is_taken: bool) -> bool:
    """A stream's MQTT sessions stay with the stream. Otherwise both sources must read the same topic or queue."""
    if "mqtt" in (old.protocol, new.protocol):
        is_moved = not is_taken and (old.host, old.origin) == (new.host, new.origin)
        return old.protocol == new.protocol and (old.stream == new.stream or is_moved)
    path, _, rest = old.origin.partition("/")  # a source's name does not show whether it has a virtual host
    readings = [_queue("", old.origin), *([_queue(path, rest)] if path else [])]
    is_same_queue = _queue(urlsplit(settings.url).path[1:], settings.origin) in readings
    return is_same_queue and not is_taken and (old.stream == new.stream or old.host == new.host)


def _queue(path: str, origin: str) -> tuple[str, str]:
    """The virtual host and the queue or topic, spelled alike for all protocols."""
    return unquote(path).removeprefix("vhost:") or "/", queue_in(origin) or origin


def _likeness(old: _Key, new: _Key) -> tuple[int, ...]:
    places = (old.host == new.host, old.origin == new.origin, old.stream == new.stream, old.address == new.address)
    return *places, len(set(old.origin.split("/")) & set(new.origin.split("/")))


def _report(shared: Shared, key: _Key, kind: str, text: str) -> None:
    shared.intake.conditions.about(*key).event(kind, text, cause=text)
    shared.intake.conditions.save()
