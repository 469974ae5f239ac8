"""`Cluster`: the checked settings of one Kafka, and its errors as text without secrets."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from sardonyx.errors import MissingExtraError, SardonyxError, SettingsError
from sardonyx.kafka.oauth import without_sign_in
from sardonyx.system.redaction import redact
from sardonyx.system.variables import expand

__all__ = ["Cluster"]

_SECRET = re.compile(r"password|secret|passphrase|\.pem$|\.config$")


class Cluster:
    """A Kafka cluster. Making it connects to nothing, and raises `SettingsError` and `MissingExtraError`."""

    def __init__(self, place: str, settings: Mapping[str, Any]) -> None:
        """`place` says in errors where the settings stand."""
        try:
            from confluent_kafka import KafkaException, Producer
        except ModuleNotFoundError as error:
            raise MissingExtraError(
                f"{place} needs {error.name}, which is not installed: pip install 'sardonyx[kafka]'"
            ) from error
        self.config = {name: expand(f"{place}: {name}", value) for name, value in settings.items()}
        """For librdkafka, with the values of environment variables."""
        self._secrets = [str(value) for name, value in self.config.items() if _SECRET.search(name) and value]
        try:
            # Without servers, librdkafka only checks the settings.
            Producer(without_sign_in(self.config) | {"bootstrap.servers": "", "log_level": 0})
        except (KafkaException, SettingsError, TypeError, ValueError) as error:
            raise SettingsError(f"{place}: {self.explain(error)}") from None

    def explain(self, error: BaseException) -> str:
        """An error as people may read it."""
        cause = error.args[0] if error.args else None
        if isinstance(error, TimeoutError):
            text = f"Kafka does not respond at {self.config.get('bootstrap.servers')}"
        elif cause is not None and type(cause).__name__ == "KafkaError":
            text = cause.str()
        else:
            text = str(error) if isinstance(error, SardonyxError) else f"{type(error).__name__}: {error}"
        return redact(text, self._secrets)
