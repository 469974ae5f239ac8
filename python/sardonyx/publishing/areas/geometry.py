"""Places on the earth, from what people and documents write.

GeoJSON has the longitude first, documents the latitude. What is wrong with either is told in words, because nobody
notices an alert that never comes.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterable, Sequence
from itertools import pairwise, repeat
from typing import Any

import numpy as np
import shapely
from shapely.geometry import GeometryCollection, LineString, Point, Polygon, box
from shapely.geometry.base import BaseGeometry

from sardonyx.errors import InvalidFieldError

__all__ = ["as_geojson", "as_written", "read_area", "read_many", "shape_of", "swapped"]

_NUMBER = re.compile(r"[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?")
_MINUS = str.maketrans("\N{MINUS SIGN}\N{EN DASH}", "--")
_NOT_DECIMAL_DEGREES = re.compile(r"(?<![A-Za-z])[SW](?![A-Za-z])|\d['′:]", re.IGNORECASE)
"""A hemisphere in place of a sign, or minutes."""
_PLAIN_PAIRS = re.compile(r"\s*+(?:-?[0-9]++\.[0-9]++,-?[0-9]++\.[0-9]++(?:\s++|\Z))++")
"""Coordinates as nearly all documents write them."""
_KM_OF_A_DEGREE = 111.195
_DIGITS = 9
"""Digits of a degree; the last one is a tenth of a millimetre."""
_SWAPPED = "longitude and latitude are swapped in the document; they were swapped back"
_CORNERS = 64
"""Corners of the polygon that stands for a circle; it lies around the circle, and is hardly wider."""
_PARTS = (0.25, 0.5, 0.75)
"""Where lines between corners are looked at."""


def read_area(geojson: str) -> BaseGeometry:
    """The area of a subscription: a GeoJSON geometry, feature or collection. Raises `InvalidFieldError`.

    Its lines take the short way from corner to corner, also across the edge of the map at 180 degrees.

    >>> read_area('{"type": "Point", "coordinates": [9.2, 47.6]}').x
    9.2
    >>> read_area('{"type": "Point", "coordinates": [47.6, 109.2]}')
    Traceback (most recent call last):
        ...
    sardonyx.errors.InvalidFieldError: area: 109.2 is not a valid latitude; GeoJSON has the longitude first, so swap the
    numbers
    """
    try:
        # Shapely would take other things for empty geometries.
        is_object = isinstance(json.loads(geojson), dict)
        found = shapely.from_geojson(geojson) if is_object else None
    except (ValueError, shapely.errors.GEOSException) as error:
        raise InvalidFieldError(f"area is not GeoJSON: {error}") from None
    if found is None or found.is_empty:
        raise InvalidFieldError(
            'area has no geometry; it must be GeoJSON such as {"type": "Polygon", "coordinates": [...]}'
        )
    if not all(map(math.isfinite, found.bounds)):
        raise InvalidFieldError("area has a number that is too large")
    west, south, east, north = found.bounds
    if west < -360 or east > 360:
        raise InvalidFieldError(f"area: {west if west < -360 else east:g} is not a valid longitude")
    wrong = south if south < -90 else north
    if not -90 <= wrong <= 90:
        hint = "; GeoJSON has the longitude first, so swap the numbers" if _fits(_swapped(found)) else ""
        raise InvalidFieldError(f"area: {wrong:g} is not a valid latitude{hint}")
    return _around_the_world(_valid(_short_way(found)))


def read_many(texts: Sequence[str]) -> list[BaseGeometry]:
    """As `read_area`, for many at a time."""
    if len(texts) < 10:
        return [read_area(text) for text in texts]
    found = shapely.from_geojson(texts, on_invalid="ignore")
    west, south, east, north = shapely.bounds(found).T
    is_on_the_map = (west > -180) & (south >= -90) & (east < 180) & (north <= 90)
    is_plain = shapely.is_valid(found) & is_on_the_map & (east - west <= 180)
    return [shape if plain else read_area(text) for shape, plain, text in zip(found, is_plain, texts, strict=True)]


def as_geojson(text: str) -> str:
    """An area as people write it, as GeoJSON: GeoJSON itself, or numbers as in alerts. Raises `InvalidFieldError`.

    >>> as_geojson("47.6,9.3")
    '{"type":"Point","coordinates":[9.3,47.6]}'
    >>> read_area(as_geojson("47.6, 9.3 20")).contains(Point(9.4, 47.7))
    True
    """
    if text.lstrip().startswith("{"):
        read_area(text)
        return text.strip()
    remarks: list[str] = []
    shape = _shape(_numbers(text, remarks), remarks)
    if _SWAPPED in remarks:
        raise InvalidFieldError(f"area {text[:60]!r}: the latitude comes first, and is 90 at most")
    if shape is None or re.search(r"[A-Za-z]", text):
        raise InvalidFieldError(
            f"area {text[:60]!r} cannot be read; it must be GeoJSON, or latitude, longitude and km such as 47.6,9.3 20"
        )
    return str(shapely.to_geojson(shape))


def as_written(geojson: str) -> str:
    """A point or circle as people write it, if the GeoJSON was made of that; otherwise the GeoJSON.

    >>> as_written(as_geojson("47.65,9.48 10")), as_written(as_geojson("47.65, 9.48"))
    ('47.65,9.48 10', '47.65,9.48')
    """
    shape = shapely.from_geojson(geojson)
    if isinstance(shape, Point):
        text = f"{shape.y:.10g},{shape.x:.10g}"
    elif isinstance(shape, Polygon) and len(shape.exterior.coords) == _CORNERS + 1:
        (longitude, north), (_, south) = (shape.exterior.coords[corner][:2] for corner in (0, _CORNERS // 2))
        radius = (north - south) / 2 * _KM_OF_A_DEGREE * math.cos(math.pi / _CORNERS)
        text = f"{(north + south) / 2:.8g},{longitude:.8g} {radius:.6g}"
    else:
        return geojson
    return text if as_geojson(text) == geojson else geojson


def swapped(geojson: str) -> str | None:
    """The area with longitude and latitude exchanged, as somebody may have meant it; None if it cannot be meant.

    >>> swapped('{"type": "Point", "coordinates": [47.6, 9.3]}')
    '{"type":"Point","coordinates":[9.3,47.6]}'
    """
    other = _swapped(read_area(geojson))
    return str(shapely.to_geojson(other)) if _fits(other) else None


def shape_of(text: str, remarks: list[str]) -> BaseGeometry | None:
    """The area that a document writes as numbers, latitude first; None if it cannot be read.

    What was wrong and could be understood is added to the remarks.

    >>> shape_of("47.50,9.00 47.75,9.00 47.75,9.60 47.50,9.60 47.50,9.00", []).bounds
    (9.0, 47.5, 9.6, 47.75)
    """
    shape = _shape(_numbers(text, remarks), remarks)
    if shape is None:
        remarks.append(f"the area {text[:60]!r} counts as everywhere: it cannot be read as latitudes and longitudes")
        return None
    return _around_the_world(_valid(shape))


def _numbers(text: str, remarks: list[str]) -> list[float]:
    """The numbers of an area, without altitudes; none if pairing them up could give another place."""
    if _PLAIN_PAIRS.fullmatch(text):
        return list(map(float, text.replace(",", " ").split()))
    text = re.sub(r"\s*,\s*", ",", text.translate(_MINUS))
    tuples = [found for each in re.split(r"[\s;]+", text) if (found := _NUMBER.findall(each))]
    sizes = [len(each) for each in tuples]
    has_decimal_commas = "." not in text and len(sizes) > 1 and (set(sizes) == {4} or sizes == [4, 2])
    if has_decimal_commas or sizes == [3, 3] or _NOT_DECIMAL_DEGREES.search(text):
        return []
    if sizes == [3, 1] or (len(sizes) > 2 and set(sizes) == {3}):
        remarks.append("the document's coordinates have a third number; it was taken for an altitude")
        tuples = [each[:2] for each in tuples]
    return [float(number) for each in tuples for number in each]


def _shape(numbers: Sequence[float], remarks: list[str]) -> BaseGeometry | None:
    """A point, circle, box or polygon of numbers, latitude first."""
    radius = numbers[2] if len(numbers) == 3 else 0
    numbers = numbers[:2] if len(numbers) == 3 else numbers
    if len(numbers) < 2 or len(numbers) % 2 or not all(map(math.isfinite, numbers)) or radius < 0:
        return None
    latitudes, longitudes = numbers[::2], numbers[1::2]
    if max(map(abs, latitudes)) > 90:
        if max(map(abs, longitudes)) > 90:
            return None
        latitudes, longitudes = longitudes, latitudes
        remarks.append(_SWAPPED)
    if max(map(abs, longitudes)) > 360:
        return None
    if len(latitudes) == 1:
        centre = (longitudes[0], latitudes[0])
        return _circle(centre, radius) if radius > 0 else Point(centre)
    if len(latitudes) == 2:
        west, east = longitudes
        if latitudes[0] > latitudes[1]:
            # It should begin with the corner in the south-west, and nobody knows which one this is.
            west, east = _unrolled(longitudes)
        return box(west, latitudes[0], east if west <= east else east + 360, latitudes[1])
    if (longitudes[0], latitudes[0]) != (longitudes[-1], latitudes[-1]):
        remarks.append("a polygon of the document is open; its ends were joined")
    return _polygon(longitudes, latitudes)


def _polygon(longitudes: Sequence[float], latitudes: Sequence[float]) -> BaseGeometry:
    """The polygon of some corners, whose ends are joined; its lines take the short way across the edge of the map.

    Where it meets that edge, a corner may be written twice, at 180 and at -180. If nothing is between such lines, they
    are parallels on a map of the whole world. If that cannot be told, the polygon is both.
    """
    if (longitudes[0], latitudes[0]) != (longitudes[-1], latitudes[-1]):
        longitudes, latitudes = [*longitudes, longitudes[0]], [*latitudes, latitudes[0]]
    turns = [step if abs(step) == 360 else 0.0 for step in (after - before for before, after in pairwise(longitudes))]
    # All along the pole is one place, and no corner that is written twice.
    polar = [turn if abs(latitude) == 90 else 0.0 for turn, latitude in zip(turns, latitudes, strict=False)]
    places = _unrolled(longitudes, polar)
    found = _valid(_ring(places, latitudes))
    if turns == polar or (abs(places[-1] - places[0]) < 180 and found.area > 0):
        return found
    return found.union(_valid(_ring(_unrolled(longitudes, turns), latitudes)))


def _ring(places: Sequence[float], latitudes: Sequence[float]) -> Polygon:
    """A polygon of unrolled longitudes. One that goes around a pole reaches up to it."""
    corners = list(zip(places, latitudes, strict=True))
    if abs(places[-1] - places[0]) > 180:
        pole = math.copysign(90, sum(latitudes))
        corners += [(places[-1], pole), (places[0], pole)]
    polygon: Polygon = shapely.polygons(corners)  # `Polygon` would convert each corner in Python
    return polygon


def _short_way(shape: BaseGeometry) -> BaseGeometry:
    """A shape whose lines take the short way across the edge of the map, as those of documents do."""
    west, _, east, _ = shape.bounds
    if east - west <= 180:
        return shape
    if isinstance(shape, LineString):
        longitudes, latitudes = shape.xy
        return LineString(list(zip(_unrolled(longitudes), latitudes, strict=True)))
    if isinstance(shape, Polygon):
        whole = _polygon(*shape.exterior.xy)
        for hole in shape.interiors:
            gap = _polygon(*hole.xy)
            turns = round((whole.centroid.x - gap.centroid.x) / 360)
            # Some write the hole first.
            whole = whole.symmetric_difference(_moved(gap, 360 * turns))
        return whole
    return GeometryCollection([_short_way(part) for part in shape.geoms]) if hasattr(shape, "geoms") else shape


def _unrolled(longitudes: Sequence[float], turns: Iterable[float] = repeat(0.0)) -> list[float]:
    """Longitudes without the jump from 180 to -180, where a line takes the short way across; `turns` are added."""
    found = [longitudes[0]]
    for (before, after), turn in zip(pairwise(longitudes), turns, strict=False):
        step = after - before
        found.append(round(found[-1] + step - 360 * round(step / 360) + turn, _DIGITS))
    return found


def _circle(centre: tuple[float, float], radius_km: float) -> BaseGeometry:
    longitude, latitude = centre
    # Around the circle, not inside it: nobody at its edge may be left out.
    angle = radius_km / _KM_OF_A_DEGREE / math.cos(math.pi / _CORNERS)
    phi, bearings = math.radians(latitude), np.linspace(0, 2 * math.pi, _CORNERS, endpoint=False)
    while abs(latitude) + angle < 90:
        delta = math.radians(angle)
        sines = math.sin(phi) * math.cos(delta) + math.cos(phi) * math.sin(delta) * np.cos(bearings)
        east = np.arctan2(np.sin(bearings) * math.sin(delta) * math.cos(phi), math.cos(delta) - math.sin(phi) * sines)
        corners = np.column_stack([longitude + np.degrees(east), np.degrees(np.arcsin(sines))])
        # Near a pole, lines that are straight on the map are not straight on the earth.
        between = np.concatenate([corners + part * (np.roll(corners, -1, axis=0) - corners) for part in _PARTS])
        nearest = _km(centre, between).min()
        if nearest > 0.9999 * radius_km:
            return Polygon(corners)
        angle *= 1.0001 * radius_km / nearest
    south, north = (latitude - angle, 90) if latitude > 0 else (-90, latitude + angle)
    return box(-180, max(south, -90), 180, min(north, 90))


def _km(centre: tuple[float, float], places: Any) -> Any:
    """How far places, given as rows of longitude and latitude, are from another one."""
    longitudes, latitudes = np.radians(places).T
    longitude, latitude = np.radians(centre)
    half = np.sin((latitudes - latitude) / 2) ** 2
    half = half + np.cos(latitude) * np.cos(latitudes) * np.sin((longitudes - longitude) / 2) ** 2
    return np.degrees(2 * np.arcsin(np.sqrt(half))) * _KM_OF_A_DEGREE


def _valid(shape: BaseGeometry) -> BaseGeometry:
    return shape if shape.is_valid else shapely.make_valid(shape)


def _around_the_world(shape: BaseGeometry) -> BaseGeometry:
    """A shape at all its places on the map: one that reaches 180 degrees is on both sides."""
    west, _, east, _ = shape.bounds
    turns = range(math.ceil((-180 - east) / 360), math.floor((180 - west) / 360) + 1)
    return shape if turns == range(1) else GeometryCollection([_moved(shape, 360 * turn) for turn in turns])


def _moved(shape: BaseGeometry, degrees: float) -> BaseGeometry:
    """A shape further in the east. Who stands on its border still does: adding changes the last digits."""

    def move(corners: Any) -> Any:
        return np.column_stack([np.round(corners[:, 0] + degrees, _DIGITS), corners[:, 1]])

    return shapely.transform(shape, move) if degrees else shape


def _swapped(shape: BaseGeometry) -> BaseGeometry:
    return shapely.transform(shape, lambda corners: corners[:, ::-1])


def _fits(shape: BaseGeometry) -> bool:
    _, south, _, north = shape.bounds
    return bool(south >= -90 and north <= 90)
