"""The signed links with which the reader of a message opens one match, or stops one alert, without an API key.

Everything here reads the store, and so blocks.
"""

from __future__ import annotations

import hmac
import json
import re
from datetime import UTC, datetime, timedelta
from functools import cache, cached_property, partial
from typing import Any, NamedTuple

from sardonyx.service.contracts.transports import ReaderLinks
from sardonyx.service.delivery.digests import read, signature
from sardonyx.store import Store
from sardonyx.store.reading.chosen_results import hidden_id
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.delivery import endpoints, readers
from sardonyx.store.service.delivery.readers import Readership

__all__ = ["MATCH_PREFIX", "STOP_PREFIX", "VALIDITY", "LinkSigner", "OpenedMatch", "alert_to_stop", "open_match"]

VALIDITY = timedelta(days=30)
"""How long the link to a match works. A stop link does not expire."""
MATCH_PREFIX, STOP_PREFIX = "match-", "alert-"
"""These tokens share their routes with the tokens of digests and of whole endpoints."""
_MATCH_TOKEN = re.compile(MATCH_PREFIX + r"([0-9]{1,18})-([0-9]{1,11})-[0-9a-f]{24}")
_STOP_TOKEN = re.compile(STOP_PREFIX + r"([0-9]{1,18})-[0-9a-f]{24}")


class OpenedMatch(NamedTuple):
    """The match that a valid link opens."""

    endpoint: Any
    """The row of the endpoint that was sent the link."""
    notification: StoredNotification
    expires_at: datetime


class LinkSigner:
    """Makes the links of one message or page for an endpoint, which is given as its row. Not thread-safe.

    Links to matches are valid from `sent_at`, or without it from the time of each match.
    """

    def __init__(self, store: Store, base_url: str, endpoint: Any, sent_at: datetime | None = None) -> None:
        self._store, self._base_url, self._endpoint, self._sent_at = store, base_url, endpoint, sent_at
        self._cached_stop_link = cache(self._stop_link)

    def __call__(self, notification: StoredNotification) -> ReaderLinks | None:
        """The links of a notification whose ids lack the tenant's prefix; None if reader links are off."""
        subscription_id = prefix_in(self._endpoint.endpoint_id) + notification.subscription_id
        if not self._endpoint.link_secret or (stop_link := self._cached_stop_link(subscription_id)) is None:
            return None
        expiry = int((self._sent_at or notification.notified_at).timestamp() + VALIDITY.total_seconds())
        token = _match_token(
            self._endpoint.link_secret, subscription_id, notification, expiry, notification.document_id
        )
        return ReaderLinks(f"{self._base_url}/digest/{token}", stop_link)

    @cached_property
    def _secret(self) -> str:
        return readers.stop_secret(self._store)

    def _stop_link(self, subscription_id: str) -> str | None:
        """None if reader links are off, and empty if the endpoint's recipient is not the subscription's reader."""
        number, has_links = readers.link_status(self._store, subscription_id)
        if not (has_links or self._endpoint.reader_links):
            return None
        alert = None if number is None else readers.readership(self._store, number)
        if alert is None or alert.reader != self._endpoint.reader:
            return ""
        return f"{self._base_url}/unsubscribe/{_stop_token(self._secret, alert)}"


def open_match(store: Store, token: str, now: datetime) -> OpenedMatch | None:
    """None if the token is changed or expired, the match is deleted, or its endpoint no longer has that link."""
    if not (found := _MATCH_TOKEN.fullmatch(token)) or (expiry := int(found[2])) <= now.timestamp():
        return None
    if (key := readers.notification_key(store, int(found[1]))) is None or key.endpoint is None:
        return None
    endpoint = next(iter(endpoints.named(store, [key.endpoint])), None)
    if endpoint is None or not endpoint.link_secret:
        return None
    sign = partial(_match_token, endpoint.link_secret, key.subscription_id, key, expiry)
    if not any(
        hmac.compare_digest(sign(shown_id), token) for shown_id in (key.document_id, hidden_id(key.document_id))
    ):
        return None
    if not (endpoint.reader_links or readers.link_status(store, key.subscription_id)[1]):
        return None
    notification = next(read(store, key.endpoint, key.number - 1, key.number), None)
    return None if notification is None else OpenedMatch(endpoint, notification, datetime.fromtimestamp(expiry, UTC))


def alert_to_stop(store: Store, token: str) -> Readership | None:
    """The alert of a stop link; None if the token is changed, or the alert is removed or goes to somebody else."""
    if not (found := _STOP_TOKEN.fullmatch(token)) or (alert := readers.readership(store, int(found[1]))) is None:
        return None
    return alert if hmac.compare_digest(_stop_token(readers.stop_secret(store), alert), token) else None


def _match_token(secret: str, subscription_id: str, notification: Any, expiry: int, shown_id: str) -> str:
    """The signature covers more than the number, which a restored database may give to another notification."""
    claim = f"{MATCH_PREFIX}{notification.number}-{expiry}"
    signed = [claim, subscription_id, shown_id, int(notification.notified_at.timestamp())]
    return f"{claim}-{signature(secret, json.dumps(signed))}"


def _stop_token(secret: str, alert: Readership) -> str:
    claim = f"{STOP_PREFIX}{alert.number}"
    return f"{claim}-{signature(secret, json.dumps([claim, alert.subscription_id, alert.reader]))}"
