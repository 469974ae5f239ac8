"""Signing in to Kafka with OAuth: the token callback that a cluster's settings may name.

The name of a callback is code to run. So the settings of a cluster must come from the operator's files alone, and never
from a request, the store or a record. librdkafka fetches the tokens of `sasl.oauthbearer.method: oidc` by itself.
"""

from __future__ import annotations

import logging
import math
import os
import pkgutil
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.system.redaction import redact

__all__ = [
    "CALLBACK",
    "JAVA_HANDLER",
    "JAVA_LOGIN",
    "MAY_START_WITHOUT_TOKEN",
    "TokenCallback",
    "TokenError",
    "for_librdkafka",
    "uses_oauth",
    "without_sign_in",
]

CALLBACK = "oauth_cb"
"""confluent-kafka's setting for a function. Here it may also be the function's name."""
JAVA_HANDLER, JAVA_LOGIN = "sasl.login.callback.handler.class", "sasl.jaas.config"
"""The counterpart of the callback for Kafka's Java client, with which a site on Spark reads."""
MAY_START_WITHOUT_TOKEN = "sardonyx.may.start.without.token"  # noqa: S105  a name
"""An internal setting for another site's cluster: a failed callback makes it unreachable, and raises no error."""

_LOG = logging.getLogger("sardonyx.kafka")
_LATEST_EXPIRY_SECONDS = 1e11
"""The year 5138. A larger expiry is in milliseconds, as that of Amazon MSK's signer is."""
_PLACEHOLDER_SECONDS = 5.0


class TokenError(Exception):
    """A token callback has failed, or has returned no usable token."""


class Token(NamedTuple):
    """The result that confluent-kafka expects of a callback."""

    value: str
    expires_at: float
    """Seconds since 1970."""
    principal: str
    extensions: dict[str, str]


class TokenCallback:
    """The operator's function, with its latest token, which all clients of a process share. Thread-safe."""

    def __init__(self, name: str, argument: str | None) -> None:
        """Imports the function without calling it. Raises `SettingsError`."""
        try:
            self._function: Callable[[str | None], object] = pkgutil.resolve_name(name)
        except Exception as error:  # importing runs the operator's code
            raise SettingsError(
                f"{CALLBACK}: cannot import {name!r}, which must be MODULE:FUNCTION: {type(error).__name__}: {error}"
            ) from error
        if not callable(self._function):
            raise SettingsError(f"{CALLBACK}: {name!r} is not a function; write MODULE:FUNCTION")
        self._name, self._argument = name, argument
        self._lock = threading.Lock()
        self._token: Token | None = None
        self._renew_at = 0.0

    def __call__(self, _config: str | None = None) -> Token:
        """A token that has not expired. Raises `TokenError`."""
        with self._lock:
            if self._token is None or time.time() >= self._renew_at:
                try:
                    self._token = self._fetch()
                except TokenError as error:
                    _LOG.warning("%s", error)  # librdkafka reports a failed renewal without its cause
                    if self._token is None or time.time() >= self._token.expires_at:
                        raise
                # A client asks again after 80 % of the remaining lifetime, and must then get a newer token.
                self._renew_at = (time.time() + self._token.expires_at) / 2
            return self._token

    def with_placeholder(self, wait_s: float) -> Callable[[str | None], Token]:
        """A callback for one new client, which starts even if the function fails or takes longer than `wait_s`.

        confluent-kafka creates no client without a token, so the first one may be a placeholder. Kafka refuses that
        like an expired token, and the client keeps asking for a new one in the background.
        """
        fetched: list[Token] = []
        is_first_call = True

        def fetch() -> None:
            with suppress(TokenError):  # already logged
                fetched.append(self())

        def callback(_config: str | None) -> Token:
            nonlocal is_first_call
            if not is_first_call:
                return self()
            is_first_call = False
            return fetched[0] if fetched else Token("unavailable", time.time() + _PLACEHOLDER_SECONDS, "", {})

        thread = threading.Thread(target=fetch, name="sardonyx-token", daemon=True)
        thread.start()
        thread.join(wait_s)
        if thread.is_alive():
            _LOG.warning("the token callback %s has not returned after %g seconds", self._name, wait_s)
        return callback

    def _fetch(self) -> Token:
        try:
            result = self._function(self._argument)
        except Exception as error:  # noqa: BLE001  the operator's code may raise anything
            raise self._error(f"raised {type(error).__name__}: {redact(str(error), [self._argument or ''])}") from None
        match result:
            case (str(value), int(expiry) | float(expiry)):
                token = Token(value, expiry, "", {})
            case (str(value), int(expiry) | float(expiry), str(principal)):
                token = Token(value, expiry, principal, {})
            case (str(value), int(expiry) | float(expiry), str(principal), dict(extensions)):
                token = Token(value, expiry, principal, extensions)
            case _:
                raise self._error("must return (token, expiry) or (token, expiry, principal, extensions)")
        if token.expires_at > _LATEST_EXPIRY_SECONDS:
            token = token._replace(expires_at=token.expires_at / 1000)
        if not token.value:
            raise self._error("returned an empty token")
        # With other types, confluent-kafka reports no error and never asks for a token again.
        if not all(isinstance(part, str) for extension in token.extensions.items() for part in extension):
            raise self._error("returned extensions whose names and values are not all strings")
        if not time.time() < token.expires_at < math.inf:
            raise self._error(f"returned the expiry {expiry}, which is no future time in seconds since 1970")
        return token

    def _error(self, reason: str) -> TokenError:
        return TokenError(f"the token callback {self._name} {reason}")


_CALLBACKS: dict[tuple[int, str, str | None], TokenCallback] = {}
"""By process id, name and argument. A forked process must not inherit a lock that is held."""


def uses_oauth(cluster: Mapping[str, Any]) -> bool:
    """Whether clients with these settings of librdkafka sign in with a token."""
    mechanism = cluster.get("sasl.mechanisms", cluster.get("sasl.mechanism"))
    return mechanism == "OAUTHBEARER" and str(cluster.get("security.protocol")).upper().startswith("SASL_")


def for_librdkafka(cluster: Mapping[str, Any]) -> dict[str, Any]:
    """The settings with a `TokenCallback` in place of its name, and without those for Java. Raises `SettingsError`."""
    settings, name = dict(cluster), cluster.get(CALLBACK)
    settings.pop(MAY_START_WITHOUT_TOKEN, None)
    is_oidc = str(cluster.get("sasl.oauthbearer.method")).lower() == "oidc"
    if uses_oauth(cluster) and JAVA_HANDLER in cluster:
        if name is None and not is_oidc:
            raise SettingsError(f"{JAVA_HANDLER} is only for Spark's Java client; the other clients need {CALLBACK}")
        del settings[JAVA_HANDLER]
        settings.pop(JAVA_LOGIN, None)
    if name is None or callable(name):
        return settings
    if not uses_oauth(cluster):
        raise SettingsError(f"{CALLBACK} needs `sasl.mechanism: OAUTHBEARER` and `security.protocol: SASL_SSL`")
    if is_oidc:
        raise SettingsError(f"{CALLBACK} and `sasl.oauthbearer.method: oidc` both provide tokens; remove one of them")
    argument = cluster.get("sasl.oauthbearer.config")
    key = (os.getpid(), str(name), None if argument is None else str(argument))
    settings[CALLBACK] = _CALLBACKS.get(key) or _CALLBACKS.setdefault(key, TokenCallback(*key[1:]))
    return settings


def without_sign_in(cluster: Mapping[str, Any]) -> dict[str, Any]:
    """As `for_librdkafka`, for a client that only checks the settings. With SASL it would fetch a token at once."""
    settings = for_librdkafka(cluster)
    # For this type, confluent-kafka adds a callback itself, and fails unless that is called.
    if uses_oauth(settings) and settings.get("sasl.oauthbearer.metadata.authentication.type") != "aws_iam":
        settings.pop(CALLBACK, None)
        settings["security.protocol"] = settings["security.protocol"].upper().removeprefix("SASL_")
    return settings
