"""Tells the operator why documents are kept longer than expected, and a tenant when its joins lose documents."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from itertools import islice

from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.notices.conditions import Conditions
from sardonyx.store import Store
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.migrations import former_retention
from sardonyx.store.reading.history import first_arrival
from sardonyx.store.service.maintenance.held_documents import Wait, waits
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.service.maintenance.owed import Owed

__all__ = ["report_holders", "report_shortened", "report_upgrade"]

_HELD = "retention-held"
_HELD_FOR = timedelta(hours=1)
"""An endpoint that catches up within this time causes no notice."""
_NAMED = 20
_BY_ENDPOINT = (
    "The endpoint {!r} has not received their notifications. They are deleted when it has caught up, or is removed"
)
_BY_JOIN = (
    "They are within the window of the join {!r}, which for a paused join counts from the last document before "
    "the pause. To keep fewer documents, shorten or resume the join; otherwise raise keep_days"
)
_BY_MARGIN = (
    "The join {!r} needs them for documents that are late or dated ahead. To keep fewer documents, lower ahead, "
    "ahead_by_stream or lateness under broker.joins; otherwise raise keep_days"
)
_BY_WAIT: Mapping[Wait, str] = {
    "delay": "They wait for subscriptions with delay_seconds, and are deleted when the delays are over",
    "queue": "They wait for the joins, which wait for a source. They are deleted when they have been joined",
    "export": "This site has not exported them to Kafka yet. They are deleted when the export has caught up",
}
_BY_OTHERS = "{:,} further endpoints or joins need them"
_SHORTENED = (
    "The documents that your joins keep past keep_days have exceeded the quota backlog_bytes, so the oldest are "
    "deleted. This join may miss their results and alarms. Resume, shorten or remove it, or ask for a higher quota"
)
_UNLIMITED = (
    "Its documents used to be deleted after 30 days, and are now kept without a limit. To delete them as before, "
    "give the stream keep_days: 30 in the settings"
)


def report_shortened(conditions: Conditions, subscription_ids: Sequence[str]) -> None:
    """Before the deletion, tell the owners of the joins that lose documents because of a quota. It blocks."""
    for name in subscription_ids:
        conditions.about(name).event("subscription-rebuilt", _SHORTENED, cause="quota")
    if subscription_ids:
        with suppress(*DATABASE_ERRORS):  # on a full disk, only retention makes room
            conditions.save()


def report_holders(
    store: Store, conditions: Conditions, limits: Limits, owed: Owed, exported_up_to: int | None
) -> None:
    """After a complete run of retention, name each holder of expired documents. It blocks."""
    reported = {key.stream for key in conditions.all() if key.kind == _HELD}
    for stream in {*limits.keep_days, *reported}:
        texts = _holders(store, limits, owed, stream, exported_up_to)
        reporter = conditions.about(stream=stream)
        for cause, text in texts.items():
            reporter.begin(_HELD, text, cause=cause, after=_HELD_FOR)
        for key in conditions.of("", stream):
            if key.kind == _HELD and key.cause not in texts:
                reporter.end(_HELD, cause=key.cause)


def _holders(store: Store, limits: Limits, owed: Owed, stream: str, exported_up_to: int | None) -> dict[str, str]:
    """The texts about one stream, by cause."""
    expiry = limits.expiry(stream)
    if expiry is None or (first_arrival(store, stream) or expiry) >= expiry:
        return {}
    with store.reading() as connection:
        waiting = waits(connection, stream, expiry, exported_up_to)
    texts: dict[str, str] = {wait: _BY_WAIT[wait] for wait in sorted(waiting)}
    texts |= {f"endpoint {name!r:.150}": _BY_ENDPOINT.format(name) for name in sorted(owed.holders.get(stream, ()))}
    for name, is_by_window in sorted(limits.joins_past_expiry(stream)):
        texts[f"join {name!r:.150}"] = (_BY_JOIN if is_by_window else _BY_MARGIN).format(name)
    others = {"": _BY_OTHERS.format(len(texts) - _NAMED)} if len(texts) > _NAMED else {}
    return dict(islice(texts.items(), _NAMED)) | others


def report_upgrade(conditions: Conditions, population: LiveSubscriptions, now: datetime) -> None:
    """At the first start after an upgrade, name the streams that have lost their default limit. It blocks."""
    store = population.store
    streams = population.streams.settings.streams
    if not former_retention.is_unrecorded(store):
        return
    unstated = [name for name, stream in streams.items() if "keep_days" not in stream.model_fields_set]
    for name in unstated:
        conditions.about(stream=name).event("retention-off", _UNLIMITED, logs=False)
    if unstated:
        logging.getLogger("sardonyx").warning(
            "these streams no longer delete their documents after 30 days, unless you give them keep_days: 30: %s",
            ", ".join(unstated),
        )
    conditions.save()
    stated = {name: days for name, days in population.keep_days.items() if days is not None}
    former_retention.record(store, stated | dict.fromkeys(unstated, former_retention.DEFAULT_DAYS), now)
