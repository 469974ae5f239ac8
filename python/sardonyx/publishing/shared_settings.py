"""`SharedSettings`: the service's publishing settings in the form in which other processes get them.

Files that the settings name are included, so a cluster needs no copy of them. A value that may hold a secret is
replaced by a fingerprint, and each process must find it in its local settings.

A process may reach a server at another address than the service does, such as a replica or an internal listener.
Its address is trusted until the service's changes.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Self

import yaml
from pydantic_core import to_jsonable_python

from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.inputs.entities import Entities
from sardonyx.notification_ids import chosen_rule
from sardonyx.profiles import Profile
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.store.db.urls import parse_postgresql
from sardonyx.system.locations import is_postgresql_url

__all__ = ["Alias", "SettingsMismatchError", "SharedSettings", "servers_of"]

_LOCAL_TO_BROKER = {"threads", "register_rows"}
"""The settings of `broker` that depend on the machine, and change no result."""
_NOT_COPIED: dict[str, Any] = {
    "broker": {"dtd", *_LOCAL_TO_BROKER},
    "streams": {"__all__": {"profile", "geocodes"}},
    "lookups": {"__all__": {"database"}},
}
_MAY_HOLD_SECRET = re.compile(r"password|secret|dblink|crypt|hmac|://", re.IGNORECASE)
_ADDRESS = ("host", "hostaddr", "port", "dbname", "service", "options")
"""The parameters of libpq that decide which tables a query reads."""


class SettingsMismatchError(SettingsError):
    """This process cannot publish by the service's settings, and must wait. The message names the setting."""


class Alias(NamedTuple):
    """The fingerprints of two addresses that stand for the same look-up database. None is the store's database."""

    service: str | None
    local: str | None


@dataclass(frozen=True)
class SharedSettings:
    """All members are JSON values. Thread-safe."""

    values: dict[str, Any]
    """The settings that are copied as they are."""
    profiles: dict[str, str | dict[str, Any]]
    """By stream, the name of an included profile, or the fields of the user's."""
    geocodes: list[tuple[list[str], str]]
    """For each table of geocodes, the streams that use it, and its GeoJSON."""
    entities: dict[str, str]
    """Those of `broker.dtd`. The rest of a DTD changes no result."""
    fingerprints: dict[str, dict[str, str]]
    """By look-up and field, the fingerprints of the values that are withheld."""
    salt: str
    kafka_servers: dict[str, list[str]]
    """The bootstrap servers of each cluster that Spark reads."""
    sources: list[Any]
    """The sources that Spark publishes, with their options, so that a change of these is a change of the settings."""

    @classmethod
    def of(
        cls, settings: PublishingSettings, entities: Entities | None, salt: str, kafka_servers: dict[str, list[str]],
        sources: list[Any],
    ) -> Self:  # fmt: skip
        """The shared form of the service's settings. Raises `SettingsError` for a file that cannot be read."""
        values = _plain_values(settings)
        fingerprints: dict[str, dict[str, str]] = {name: {} for name in settings.lookups}
        for name, lookup in settings.lookups.items():
            if lookup.database:
                fingerprints[name]["database"] = _fingerprint("database", lookup.database, salt)
            if _MAY_HOLD_SECRET.search(lookup.query):
                fingerprints[name]["query"] = _fingerprint("query", values["lookups"][name].pop("query"), salt)
        profiles = {name: _profile(stream.profile) for name, stream in settings.streams.items() if stream.profile}
        texts = {} if entities is None else dict(entities.texts)
        return cls(values, profiles, list(_geocode_tables(settings)), texts, fingerprints, salt, kafka_servers, sources)

    def to_json(self) -> str:
        """ASCII, which a database of any encoding can hold."""
        return json.dumps(vars(self))

    @classmethod
    def from_json(cls, text: str) -> Self:
        """The inverse of `to_json`."""
        return cls(**json.loads(text))

    def resolve(
        self, local: PublishingSettings, folder: Path, aliases: Mapping[str, Alias] | None = None
    ) -> PublishingSettings:
        """The service's settings, completed from the `local` ones. Their files are written into an empty `folder`.

        Raises `SettingsMismatchError` if `local` lacks a withheld value, or this release does not know a setting.
        A look-up keeps its local database if that and the service's are the pair in `aliases`.
        """
        lookups = {
            name: fields | self._withheld(name, local, aliases or {}) for name, fields in self.values["lookups"].items()
        }
        broker = self.values["broker"] | local.broker.model_dump(include=_LOCAL_TO_BROKER) | {"dtd": self._dtd(local)}
        streams = {name: dict(fields) for name, fields in self.values["streams"].items()}
        for number, (name, profile) in enumerate(self.profiles.items()):
            is_included = isinstance(profile, str)
            streams[name]["profile"] = profile if is_included else _write_profile(profile, folder / str(number))
        for number, (names, text) in enumerate(self.geocodes):
            (file := folder / f"{number}.geojson").write_text(text, "utf-8", "surrogatepass")
            for name in names:
                streams[name]["geocodes"] = file
        values: dict[str, Any] = {**self.values, "lookups": lookups, "broker": broker, "streams": streams}
        try:
            return PublishingSettings(**values)
        except SettingsError as error:
            raise SettingsMismatchError(f"the service's {error.message}. Run the service's release on Spark") from None

    def overridden(self, local: PublishingSettings) -> list[str]:
        """The keys, other than those of files, for which the service has another value than the `local` settings."""
        values = _plain_values(local)
        for name, fields in self.fingerprints.items():
            for field in fields:
                values["lookups"].get(name, {}).pop(field, None)
        for name, stream in values["streams"].items():  # the service decides a clock that is not stated
            stream["clock"] = stream["clock"] or self.values["streams"].get(name, {}).get("clock")
        return list(_differing_keys(self.values, values, ""))

    def aliases(self, local: PublishingSettings) -> dict[str, Alias]:
        """The service's database and the `local` one, for each look-up that both have."""
        return {name: self._alias(name, local) for name in self.fingerprints if name in local.lookups}

    def moved_since(self, former: SharedSettings) -> list[str]:
        """The keys of the Kafka clusters and look-up databases that have another address than in `former`."""
        clusters = [
            f"kafka.{name}.bootstrap.servers"
            for name, servers in self.kafka_servers.items()
            if set(servers).isdisjoint(former.kafka_servers.get(name, servers))
        ]
        return clusters + [
            f"lookups.{name}.database"
            for name, fields in self.fingerprints.items()
            if fields.get("database") != former.fingerprints.get(name, fields).get("database")
        ]

    def _alias(self, name: str, local: PublishingSettings) -> Alias:
        database = local.lookups[name].database
        fingerprint = _fingerprint("database", database, self.salt) if database else None
        return Alias(self.fingerprints[name].get("database"), fingerprint)

    def _withheld(self, name: str, local: PublishingSettings, aliases: Mapping[str, Alias]) -> dict[str, str | None]:
        """The withheld fields of a look-up. A new look-up may use the database of any local one."""
        lookups = [local.lookups[key] for key in sorted(local.lookups, key=lambda key: key != name)]
        found: dict[str, str | None] = {}
        if name in local.lookups and aliases.get(name) == self._alias(name, local):
            found["database"] = local.lookups[name].database
        for field, wanted in self.fingerprints[name].items():
            if field in found:
                continue
            candidates = filter(None, dict.fromkeys(getattr(lookup, field) for lookup in lookups))
            found[field] = next((value for value in candidates if _fingerprint(field, value, self.salt) == wanted), "")
            if not found[field]:
                advice = "; if Spark needs another address, set that and restart the run" if field == "database" else ""
                raise SettingsMismatchError(
                    f"lookups.{name}.{field} differs from the service's, which is not in the store because it may "
                    f"hold a password. Copy it into the settings file that Spark's driver reads{advice}"
                )
        return found

    def _dtd(self, local: PublishingSettings) -> object:
        """The local DTD if it has the service's entities, since it speeds matching up; otherwise only the entities."""
        with suppress(SardonyxError):
            if local.broker.dtd is not None and Entities.read(local.broker.dtd).texts == self.entities:
                return local.broker.dtd
        escaped = {name: "".join(f"&#{ord(letter)};" for letter in text) for name, text in self.entities.items()}
        return "".join(f'<!ENTITY {name} "{text}">' for name, text in escaped.items()) or None


def servers_of(cluster: Mapping[str, object]) -> list[str]:
    """The bootstrap servers in the configuration of a Kafka client.

    >>> servers_of({"bootstrap.servers": "b:9092, a:9092", "sasl.password": "secret"})
    ['a:9092', 'b:9092']
    """
    return sorted(str(cluster["bootstrap.servers"]).replace(",", " ").split())


def _plain_values(settings: PublishingSettings) -> dict[str, Any]:
    values: dict[str, Any] = to_jsonable_python(settings.model_dump(exclude=_NOT_COPIED))
    values["broker"]["notification_ids"] = chosen_rule(settings.broker.notification_ids)
    return values


def _differing_keys(first: object, second: object, path: str) -> Iterator[str]:
    if isinstance(first, dict) and isinstance(second, dict):
        for key in first | second:
            yield from _differing_keys(first.get(key), second.get(key), f"{path}.{key}" if path else key)
    elif first != second:
        yield path


def _profile(name: str) -> str | dict[str, Any]:
    if name in Profile.names():
        return name
    return Profile.load(name).model_dump(mode="json", by_alias=True, exclude_unset=True, exclude={"folder"})


def _write_profile(fields: Any, parent: Path) -> str:
    (folder := parent / fields["name"]).mkdir(parents=True)
    (folder / "profile.yaml").write_text(yaml.safe_dump(fields, sort_keys=False), "utf-8")
    return str(folder)


def _geocode_tables(settings: PublishingSettings) -> Iterator[tuple[list[str], str]]:
    for path in dict.fromkeys(stream.geocodes for stream in settings.streams.values() if stream.geocodes):
        names = [name for name, stream in settings.streams.items() if stream.geocodes == path]
        try:
            content = path.read_bytes()
            yield names, content.decode(json.detect_encoding(content), "surrogatepass")
        except (OSError, ValueError) as error:
            raise SettingsError(f"streams.{names[0]}.geocodes: cannot read {path}: {error}") from None


def _fingerprint(field: str, value: str, salt: str) -> str:
    """A slow, salted hash of a look-up's query, or of the address of its database."""
    text = _address(value) if field == "database" else value
    return hashlib.pbkdf2_hmac("sha256", text.encode(errors="replace"), salt.encode(), 100_000).hex()


def _address(database: str) -> str:
    """A look-up's database without the credentials, which may differ between the service and Spark."""
    if not is_postgresql_url(database):
        return database
    url = parse_postgresql(database)
    return json.dumps([url.host, url.port or 5432, url.database, *map(url.query.get, _ADDRESS)])
