"""Who may do what: keys with scopes, and the cookie of a browser, which is a key too."""

from __future__ import annotations

import hashlib
import os
import re
import secrets
import threading
from collections.abc import Iterable
from datetime import datetime, timedelta
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.publishing.quotas import exceeded
from sardonyx.service.clock import Clock
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.tenants.links import Grant, Links
from sardonyx.store import Store
from sardonyx.store.service import keys
from sardonyx.store.service.keys import NO_PARENT, SESSION_NAME, Key
from sardonyx.system import durable

__all__ = ["SCOPES", "Key", "Keys", "needed", "read_key_file"]

SCOPES = {
    "publish": "publish documents",
    "subscribe": "change subscriptions and endpoints",
    "read": "read everything of its owner but API keys and whole URLs",
    "admin": "do everything",
}
"""What keys may allow."""

_SESSION = timedelta(days=30)
_SESSIONS = 100
"""Sessions of one tenant, or of the operator; a further one ends the oldest."""
_SUBSCRIBERS_PAGES = (
    "alerts",
    "subscriptions",
    "feed-address",
    "endpoints",
    *(f"{verb}-subscription" for verb in ("pause", "rename", "remove")),
)


def needed(method: str, path: str) -> str | None:
    """The scope that one of the operator's keys needs for a request; None if anybody may make it.

    >>> needed("PUT", "/v1/streams/alerts/documents/m1"), needed("DELETE", "/v1/keys/1"), needed("GET", "/healthz")
    ('publish', 'admin', None)
    """
    if path in ("/healthz", "/readyz", "/sign-in", "/sign-out") or path.startswith("/static/"):
        return None
    page = path[1:].partition("/")[0]
    if path.startswith(("/v1/keys", "/v1/tenants", "/v1/channels/")) or page in ("keys", "tenants", "channels"):
        return "admin"
    if method in ("GET", "HEAD", "OPTIONS") or path in ("/v1/explain", "/v1/backtest", "/try", "/another-browser"):
        return "read"
    if page in _SUBSCRIBERS_PAGES:
        return "subscribe"
    if path.startswith(("/v1/streams/", "/v1/dead-letters")) or page in ("upload", "remove-samples"):
        return "publish"
    return "subscribe" if path.startswith(("/v1/subscriptions", "/v1/endpoints", "/v1/feeds")) else "admin"


def read_key_file(path: Path) -> str:
    """The API key in the data folder's key file; empty if there is none yet.

    Raises `SettingsError` if the file holds anything else: it is then the user's, and must not be replaced.
    """
    if not os.path.lexists(path):
        return ""
    if path.is_file():
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            secret = file.read(4096).strip()
        if re.fullmatch(r"(sx_[\w-]+)?", secret):
            return secret
    raise SettingsError(
        f"{path} exists and is not a Sardonyx API key; choose another data folder with --data, or move it away"
    )


class Keys:
    """The keys of a store, cached in memory. Thread-safe; a change takes amortised constant time."""

    def __init__(self, store: Store, settings: ServiceSettings, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._file = settings.data / "key"
        self._keys: dict[str, Key] = {}
        self._by_number: dict[int, Key] = {}
        self._sessions: dict[str | None, set[int]] = {}
        self._feed_keys: dict[str, set[int]] = {}
        self._tenant_keys: dict[str, dict[int, Key]] = {}
        self._until_purge = 0
        self.links = Links(clock)
        self._changing = threading.RLock()
        # Of two processes that start in a new folder, both must know the key that stays in the file.
        with durable.file_lock(settings.data / ".key.lock"):
            for digest, key in keys.valid(store, clock.now()).items():
                self._cache(digest, key)
            if self.find(read_key_file(self._file)) is None:
                with durable.replacing(self._file, 0o600) as file:  # scripts wait for the file, and read it at once
                    file.write_bytes(f"{self.make('the file of the data folder', ['admin'])}\n".encode())

    def _cache(self, digest: str, key: Key) -> None:
        self._keys[digest] = self._by_number[key.number] = key
        if key.parent is not None:
            self._sessions.setdefault(key.tenant, set()).add(key.number)
        if key.tenant is not None:
            self._tenant_keys.setdefault(key.tenant, {})[key.number] = key
        if key.subscription_id is not None:
            self._feed_keys.setdefault(key.subscription_id, set()).add(key.number)

    def _evict(self, digest: str) -> None:
        key = self._keys.pop(digest, None)
        if key is None:
            return
        del self._by_number[key.number]
        if key.parent is not None:
            self._sessions[key.tenant].remove(key.number)
        if key.tenant is not None:
            del self._tenant_keys[key.tenant][key.number]
        if key.subscription_id is not None:
            self._feed_keys[key.subscription_id].remove(key.number)
            if not self._feed_keys[key.subscription_id]:
                del self._feed_keys[key.subscription_id]

    def all(self, after: int = 0, limit: int | None = None) -> list[Key]:
        """The valid keys, oldest first, starting after the number `after`."""
        return list(keys.valid(self._store, self._clock.now(), after, limit).values())

    def newest_number(self) -> int:
        """The greatest number of a key; 0 if there is none."""
        return max(list(self._by_number), default=0)

    def find(self, secret: str) -> Key | None:
        """The key of this secret, if it is valid."""
        key = self._keys.get(_hash(secret))
        return key if key is not None and self._is_valid(key) else None

    def _is_valid(self, key: Key) -> bool:
        return key.expires_at is None or key.expires_at > self._clock.now()

    def of_tenant(self, tenant: str) -> list[Key]:
        """The valid keys of a tenant, oldest first."""
        return list(filter(self._is_valid, list(self._tenant_keys.get(tenant, {}).values())))

    def make(
        self,
        name: str,
        scopes: Iterable[str],
        expires_at: datetime | None = None,
        subscription_id: str | None = None,
        *,
        tenant: str | None = None,
        parent: int | None = None,
        most: int | None = None,
    ) -> str:
        """Make a key, and return its secret, which nobody can find out later.

        With a `subscription_id` it reads the feed of this subscription alone, and goes with it. Raises `SettingsError`,
        and `QuotaError` if that feed, or else the `tenant`, has `most` keys already.
        """
        wanted = sorted(set(scopes))
        if not wanted or not set(wanted) <= SCOPES.keys():
            raise SettingsError(f"scopes are {', '.join(wanted) or 'none'}; they must be some of {', '.join(SCOPES)}")
        secret = "sx_" + secrets.token_urlsafe(32)
        row: dict[str, object] = {
            "name": name,
            "scopes": " ".join(wanted),
            "expires_at": expires_at,
            "subscription_id": subscription_id,
            "tenant": tenant,
            "parent": parent,
        }
        with self._changing:
            if most is not None and self._count(tenant, subscription_id) >= most:
                raise exceeded(
                    "keys", most, "too many API keys" if subscription_id is None else "too many for one feed"
                )
            # A purge scans all n keys, so it runs once in n insertions.
            self._until_purge -= 1
            if self._until_purge < 0:
                for digest in keys.delete_expired(self._store, self._clock.now()):
                    self._evict(digest)
                self._until_purge = len(self._keys)
            self._cache(_hash(secret), keys.insert(self._store, hash=_hash(secret), **row))
        return secret

    def _count(self, tenant: str | None, subscription_id: str | None) -> int:
        if subscription_id is not None:
            return len(self._feed_keys.get(subscription_id, ()))
        return sum(key.is_counted for key in self.of_tenant(tenant or ""))

    def remove(self, number: int) -> bool:
        """Make a key invalid, and the browser sessions that began with it; False if there is none of this number."""
        with self._changing:
            digests = keys.delete(self._store, number)
            for digest in digests:
                self._evict(digest)
        return bool(digests)

    def remove_tenant(self, tenant: str, prefix: str) -> None:
        """Make a tenant's keys invalid, and those for the feeds of the subscriptions with its prefix."""
        while found := self.of_tenant(tenant):  # a session may begin meanwhile
            for key in found:
                self.remove(key.number)
        self.links.remove_tenant(tenant)
        for name in [name for name in list(self._feed_keys) if name.startswith(prefix)]:
            self.forget(name)

    def forget(self, subscription_id: str) -> None:
        """Make the keys of a subscription's feed invalid."""
        with self._changing:
            numbers = list(self._feed_keys.get(subscription_id, ()))
        for number in numbers:
            self.remove(number)

    def sign_in_code(self, key: Key | None = None) -> str:
        """A code with which a browser can sign in once, with the rights of a key; by default as the operator."""
        return self.links.add(Grant(frozenset({"admin"}), None, None) if key is None else _grant_of(key))

    def tenant_code(self, tenant: str, scopes: Iterable[str], issuer: Key) -> str:
        """A code with which a browser can sign in once as a tenant. The session ends with the issuer's API key."""
        key = self._by_number.get(issuer.parent or NO_PARENT) if issuer.is_session else issuer
        return self.links.add(Grant(frozenset(scopes), tenant, key))

    def sign_in(self, code: str) -> tuple[str, timedelta] | None:
        """The secret of a new session, and how long it is valid; None for a code that is used, expired or wrong."""
        with self._changing:
            grant = self.links.take(code)
            return None if grant is None else self._begin(grant)

    def sign_in_with(self, key: Key) -> tuple[str, timedelta] | None:
        """As `sign_in`, with the rights of a key; None if it is no longer valid, or a feed's."""
        with self._changing:
            return self._begin(_grant_of(key))

    def _begin(self, grant: Grant) -> tuple[str, timedelta] | None:
        now, key = self._clock.now(), grant.key
        expiry, parent = now + _SESSION, NO_PARENT
        if key is not None:
            if key.number not in self._by_number or not self._is_valid(key) or key.subscription_id is not None:
                return None
            expiry = min(expiry, key.expires_at or expiry)
            parent = (key.parent or NO_PARENT) if key.is_session else key.number
        secret = self.make(SESSION_NAME, grant.scopes, expiry, tenant=grant.tenant, parent=parent)
        for number in sorted(self._sessions[grant.tenant])[:-_SESSIONS]:
            self.remove(number)
        return secret, expiry - now


def _grant_of(key: Key) -> Grant:
    return Grant(key.scopes, key.tenant, key)


def _hash(secret: str) -> str:
    return hashlib.sha256(secret.encode("utf-8", "surrogatepass")).hexdigest()
