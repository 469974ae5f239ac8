"""Settings as the dataclasses that they were: positional arguments, `dataclasses.replace`, and three old fields."""

from __future__ import annotations

import dataclasses
import functools
import os
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

from pydantic import NonNegativeInt, ValidationError, model_validator

from sardonyx.compat import attribute, deprecated_parameters, warn
from sardonyx.errors import SettingsError
from sardonyx.inputs.element_graph import read_schema

_OLD_FIELDS: dict[str, tuple[str, Any]] = {
    "lateness_us": ("lateness", NonNegativeInt),
    "elements": ("BrokerSettings.dtd", dict[str, list[str]] | None),
    "order": ("BrokerSettings.dtd", tuple[tuple[str, ...], ...] | None),
}


def by_name(settings: Any, args: tuple[Any, ...]) -> dict[str, Any]:
    """Positional arguments as keywords."""
    names, cls = deprecated_parameters(type(settings)), type(settings).__name__
    if len(args) > len(names):
        raise TypeError(f"{cls} takes keyword arguments only")
    warn(f"{cls} with positional arguments", "keywords")
    return dict(zip(names, args, strict=False))


def _checked(name: str, value: Any) -> Any:
    from pydantic import TypeAdapter

    warn(f"the setting {name}", _OLD_FIELDS[name][0])
    try:
        value = TypeAdapter(_OLD_FIELDS[name][1]).validate_python(value)
    except ValidationError as error:
        raise SettingsError(f"{name} is {value!r}; {error.errors()[0]['msg']}") from None
    if name == "order" and (twice := [item for chain in value or () for item in chain if chain.count(item) > 1]):
        raise SettingsError(f"order has {twice[0]!r} twice in one chain")
    return value


def _hints(settings: Any) -> dict[str, Any]:
    """`elements` and `order`: private state, so that pydantic copies and compares them but never lists them."""
    return getattr(settings, "__pydantic_private__", None) or {}


def old_schema(settings: Any) -> Any:
    """`elements` and `xpush.order` in the form that `read_schema` gives a DTD; None without them."""
    elements, order = _hints(settings).get("elements"), _hints(settings.xpush).get("order")
    return (elements or {}, order or ()) if elements or order else None


@functools.cache
def _dataclass_fields(*names: str) -> dict[str, Any]:
    return {item.name: item for item in dataclasses.fields(dataclasses.make_dataclass("Settings", names))}


class _DataclassFields:
    def __get__(self, settings: Any, cls: Any) -> dict[str, Any]:
        if "__pydantic_fields__" not in vars(cls):  # pydantic asks while it builds the class
            raise AttributeError("__dataclass_fields__")
        if settings is not None:
            warn(f"{cls.__name__} as a dataclass", "model_copy and model_dump")
        return _dataclass_fields(*cls.model_fields, *_hints(settings))


class OldSettings:
    """Of all settings that were dataclasses."""

    __dataclass_fields__ = _DataclassFields()

    @model_validator(mode="wrap")
    @classmethod
    def _old_fields(cls, given: Any, validate: Callable[[Any], Any]) -> Any:
        if not isinstance(given, Mapping) or _OLD_FIELDS.keys().isdisjoint(given):
            return validate(given)
        given = dict(given)
        names = given.keys() & _OLD_FIELDS.keys() & set(deprecated_parameters(cls))
        old = {name: _checked(name, given.pop(name)) for name in names}
        if "lateness_us" in old:
            from sardonyx.settings import _LONGEST, microseconds

            given["lateness"] = timedelta(microseconds=min(old.pop("lateness_us"), microseconds(_LONGEST)))
        settings = validate(given)
        if any(old.values()):
            object.__setattr__(settings, "__pydantic_private__", old)
        return settings


class OldLimits(OldSettings):
    """Of `Limits`."""

    __deprecated_parameters__ = (
        "document_bytes", "depth", "attributes", "name_bytes", "text_bytes", "nodes", "entity_amplification",
        "entity_floor_bytes", "entity_bytes", "entity_depth", "doctype", "query_bytes", "query_depth", "query_parts",
        "cost_limit",
    )  # fmt: skip


class OldXPushSettings(OldSettings):
    """Of `XPushSettings`."""

    __deprecated_parameters__ = ("top_down", "early", "order", "training", "precompute_values", "store_bytes")
    order = attribute("order", "BrokerSettings.dtd", lambda self: _hints(self).get("order"))


class OldJoinSettings(OldSettings):
    """Of `JoinSettings`."""

    __deprecated_parameters__ = ("lateness_us", "state_bytes", "memory_bytes", "results", "timestamps", "namespaces")
    lateness_us = attribute("lateness_us", "lateness", lambda self: self.for_core()["lateness_us"])


class OldBrokerSettings(OldSettings):
    """Of `BrokerSettings`."""

    __deprecated_parameters__ = (
        "limits", "matcher", "strategy", "elements", "xpush", "joins", "threads", "node_limit", "register_rows",
    )  # fmt: skip
    elements = attribute("elements", "dtd", lambda self: _hints(self).get("elements"))

    @classmethod
    def from_mapping(cls, mapping: Mapping[str, Any]) -> Any:
        """Deprecated; use `BrokerSettings(**mapping)`."""
        warn("BrokerSettings.from_mapping()", "BrokerSettings(**mapping)")
        return cls(**mapping)


def describe(cls: Any) -> list[tuple[str, Any, str, str]]:
    """Name, default, unit and description of every setting of a class."""
    rows = []
    for name, item in cls.model_fields.items():
        schema = cls.model_json_schema()["properties"][name]
        choices = ["on", "off"] if item.annotation is bool else schema.get("enum", [])
        default = f"{item.default_factory.__name__}()" if item.default_factory else item.default
        rows.append((name, default, schema.get("unit", " or ".join(choices)), item.description))
    return rows


def element_graph(path: str | os.PathLike[str]) -> dict[str, list[str]]:
    """The elements that each element of a DTD may contain."""
    return {name: sorted(children) for name, children in read_schema(path)[0].items()}
