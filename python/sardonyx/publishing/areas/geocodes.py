"""`Geocodes`: the shapes of the districts that alerts name by code."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from shapely.geometry.base import BaseGeometry

from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.publishing.areas.geometry import read_area

__all__ = ["Geocodes"]


class Geocodes:
    """A GeoJSON FeatureCollection, indexed by the properties of its features. Thread-safe.

    A code is looked up in the property named like its code system, or in the one that `properties` maps the system to.
    Names are case-insensitive. Raises `SettingsError` for a file that cannot be used.
    """

    def __init__(self, path: Path, properties: Mapping[str, str]) -> None:
        self._properties = {system.casefold(): name.casefold() for system, name in properties.items()}
        self._shapes: dict[tuple[str, str], list[BaseGeometry]] = defaultdict(list)
        try:
            table = json.loads(path.read_bytes())
        except (OSError, ValueError) as error:
            raise SettingsError(f"geocodes: cannot read {path} as GeoJSON: {error}") from None
        features = table.get("features") if isinstance(table, dict) else None
        for number, feature in enumerate(features if isinstance(features, list) else (), 1):
            try:
                self._add(feature)
            except InvalidFieldError as error:
                raise SettingsError(f"geocodes: {path}, feature {number}: {error}") from None
        known = {name for name, _ in self._shapes}
        if not known:
            raise SettingsError(f"geocodes: {path} must be a FeatureCollection with geometries and code properties")
        for name in properties.values():
            if name.casefold() not in known:
                raise SettingsError(f"geocodes: {path} has no property {name!r}; it has {', '.join(sorted(known))}")

    def shapes(self, system: str, code: str) -> Sequence[BaseGeometry]:
        """The geometries of all features with a code; none if it is unknown."""
        name = system.casefold()
        return self._shapes.get((self._properties.get(name, name), code), ())

    def _add(self, feature: object) -> None:
        if not isinstance(feature, dict) or not isinstance(properties := feature.get("properties") or {}, dict):
            raise InvalidFieldError("a feature and its properties must be JSON objects")
        if feature.get("geometry") is None:
            return
        shape = read_area(json.dumps(feature["geometry"]))
        for name, value in properties.items():
            # Tables converted from shapefiles hold whole numbers as floats.
            code = int(value) if isinstance(value, float) and value.is_integer() else value
            if isinstance(code, str | int):
                self._shapes[name.casefold(), str(code).strip()].append(shape)
