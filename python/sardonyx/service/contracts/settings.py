"""`ConnectorSettings`: settings in which one key names the connector, and the connector defines the other keys."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import PurePath
from typing import Any, ClassVar, Self

from pydantic import BaseModel, SecretStr, ValidationError, model_validator
from pydantic_core import PydanticCustomError

from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.service.contracts import registry
from sardonyx.settings import UNQUOTED, Settings
from sardonyx.system.variables import expand

__all__ = ["ConnectorSettings"]


class ConnectorSettings(Settings, frozen=True):
    """The base of the settings of sources and of channels. Immutable; errors never quote a value.

    A direct subclass stands for an entry point group. Making it gives an instance of the connector's own subclass.
    """

    entry_point_group: ClassVar[registry.Group]

    def __new__(cls, *_args: Any, **given: Any) -> Self:
        """An instance of the class of the connector that a keyword names."""
        return super().__new__(cls._class_for(given) or cls)

    @property
    def connector(self) -> str:
        """The name of the connector, which is also the key that selects it."""
        own = (name for name in registry.names(self.entry_point_group) if name in type(self).model_fields)
        return next((name for name in own if isinstance(self, self._load(name))), type(self).__name__)

    def check_in(self, name: str, service_settings: Any) -> None:
        """Raise `SettingsError` if these settings, of the stream or channel `name`, do not fit `ServiceSettings`."""

    def with_variables(self) -> Self:
        """A copy in which each `${NAME}` is replaced by that environment variable. Thread-safe.

        That covers texts, paths and `SecretStr`, also in lists, mappings and nested models. The copy holds secrets, so
        do not show it. Raises `SettingsError`, which names the setting, for a variable that is not set.
        """
        expanded: Self = _expanded(self.connector, self)
        return expanded

    def _refusal(self, reason: str) -> Exception:
        """The error for keys that the connector does not have."""
        return _unquoted(reason)

    @model_validator(mode="wrap")
    @classmethod
    def _select(cls, given: Any, validate: Callable[[Any], Self]) -> Self:
        if isinstance(given, cls):
            return given
        if not isinstance(given, Mapping):
            raise _unquoted(f"it must be a mapping with the key of a connector: {cls._installed()}")
        if ConnectorSettings in cls.__bases__:
            if (own := cls._class_for(given)) is None:
                keys = ", ".join(map(_shown, given)) or "none"
                raise _unquoted(f"none of its keys ({keys}) names a connector; installed are {cls._installed()}")
            return own.model_validate(given)
        unknown = [key for key in given if key not in cls._keys()]
        try:
            settings = validate({key: value for key, value in given.items() if key not in unknown})
        except ValidationError as error:
            also = f"; {_shown(unknown[0])} is not a setting" if unknown else ""
            raise _unquoted(cls._complaint(error, may_quote=False) + also) from None
        if unknown:
            raise settings._refusal(settings._advice(_shown(unknown[0])))
        return settings

    def _advice(self, unknown: str) -> str:
        others = [key for key in self._keys() if key != self.connector]
        listed = " and ".join(filter(None, (", ".join(others[:-1]), *others[-1:]))) or "no other settings"
        advice = f"{unknown} is not among its settings; {'only ' if others else ''}{listed} go with {self.connector}"
        if owners := " or ".join(self._connectors_with(unknown)):
            return f"{advice}, and settings such as {unknown} need {owners}"
        return advice

    @classmethod
    def _class_for(cls, given: Mapping[str, Any]) -> type[Self] | None:
        """The class that the keys select: of several, the first that has all keys. None in a connector's own class."""
        if ConnectorSettings not in cls.__bases__:
            return None
        names = registry.names(cls.entry_point_group)
        named = [cls._load(key) for key, value in given.items() if key in names and value is not None]
        return next((each for each in named if given.keys() <= set(each._keys())), named[0] if named else None)

    @classmethod
    def _load(cls, name: str) -> type[Self]:
        found: type[Self] = registry.load(cls.entry_point_group, name)
        is_settings = getattr(found, "entry_point_group", None) == cls.entry_point_group
        if not is_settings or name not in found.model_fields:
            raise SettingsError(
                f"the entry point {name!r} in {cls.entry_point_group} must name the connector's class of settings, "
                f"which needs a field {name}"
            )
        return found

    @classmethod
    def _keys(cls) -> list[str]:
        return [field.alias or name for name, field in cls.model_fields.items()]

    @classmethod
    def _connectors_with(cls, key: str) -> Iterator[str]:
        for name in registry.names(cls.entry_point_group):
            with suppress(SardonyxError):  # a broken package must not hide the user's mistake
                if key != name and key in cls._load(name)._keys():
                    yield name

    @classmethod
    def _installed(cls) -> str:
        return ", ".join(registry.names(cls.entry_point_group))


def _expanded(setting: str, value: Any) -> Any:
    if isinstance(value, BaseModel):
        return value.model_copy(update={name: _expanded(f"{setting}: {name}", each) for name, each in value})
    if isinstance(value, Mapping):
        return {key: _expanded(setting, each) for key, each in value.items()}
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(_expanded(setting, each) for each in value)
    if isinstance(value, SecretStr):
        return SecretStr(expand(setting, value.get_secret_value()))
    if isinstance(value, PurePath):
        return type(value)(expand(setting, str(value)))
    return expand(setting, value) if type(value) is str else value  # not the members of an enumeration


def _shown(key: object) -> str:
    """A slip in YAML can turn a URL with its password into a key."""
    return str(key) if re.fullmatch(r"[\w.-]{1,40}", str(key)) else "***"


def _unquoted(reason: str) -> PydanticCustomError:
    return PydanticCustomError(UNQUOTED, "{reason}", {"reason": reason})
