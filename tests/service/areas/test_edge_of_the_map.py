"""Areas where the map ends: what is told there is what is told of the same shapes in the middle of the map."""

from __future__ import annotations

import json
import math
import random
from itertools import pairwise

import pytest
import shapely
from shapely.geometry import Point, Polygon

from sardonyx.publishing.areas.geometry import read_area, read_many, shape_of

Corner = tuple[float, float]


def written(corners: list[Corner], is_twice: bool) -> list[Corner]:
    """Corners near longitude 0 as they are written on the other side of the earth.

    Where a line crosses the edge of the map, `is_twice` adds a corner at 180 and the same at -180.
    """
    found: list[Corner] = []
    for (before, south), (after, north) in pairwise([*corners, corners[0]]):
        found.append((round(before + 180 if before <= 0 else before - 180, 9), south))
        if is_twice and before * after < 0:
            middle = south + (north - south) * before / (before - after)
            found += [(math.copysign(180, -before), middle), (math.copysign(180, -after), middle)]
    return [*found, found[0]]


def star(draw: random.Random) -> list[Corner]:
    """A polygon around a place near longitude 0, with corners in any direction."""
    angles = sorted(draw.uniform(0, 2 * math.pi) for _ in range(draw.randint(3, 8)))
    far = [draw.uniform(2, 30) for _ in angles]
    middle, height = draw.uniform(-20, 20), draw.uniform(-40, 40)
    return [
        (round(middle + size * math.cos(angle), 3), round(height + size * math.sin(angle), 3))
        for angle, size in zip(angles, far, strict=True)
    ]


@pytest.mark.parametrize("is_twice", [False, True])
def test_polygons_there_are_those_of_the_middle_of_the_map(is_twice: bool) -> None:
    """In documents and in subscriptions, however they are written, and in both directions."""
    draw = random.Random(7)
    for _ in range(100):
        corners = star(draw)
        if draw.random() < 0.5:
            corners.reverse()
        expected = shapely.make_valid(Polygon(corners))
        given = written(corners, is_twice)
        drawn = read_area(json.dumps({"type": "Polygon", "coordinates": [given]}))
        alert = shape_of(" ".join(f"{latitude!r},{longitude!r}" for longitude, latitude in given), [])
        assert alert is not None
        for _ in range(20):
            longitude, latitude = draw.uniform(-60, 60), draw.uniform(-80, 80)
            place = Point(longitude, latitude)
            if expected.boundary.distance(place) > 1e-6:
                there = Point(longitude + 180 if longitude <= 0 else longitude - 180, latitude)
                assert drawn.intersects(there) == alert.intersects(there) == expected.intersects(place), given


def test_corners_that_are_written_twice() -> None:
    """A polygon around Fiji is not one around the world; one around the world is."""
    fiji = shape_of("-16,177 -16,180 -16,-180 -16,-178 -20,-178 -20,-180 -20,180 -20,177 -16,177", [])
    assert fiji is not None
    assert [fiji.intersects(Point(place, -18)) for place in (178, -179, 180, -180, 0, 176)] == [True] * 4 + [False] * 2
    for world in (
        "-60,-180 -60,180 60,180 60,-180 -60,-180",
        "-90,-180 -90,180 90,180 90,-180 -90,-180",
        "-60,-180 -60,0 -60,180 60,180 60,-180 -60,-180",
        "90,-180 90,180 -10,180 -10,-180 90,-180",
    ):
        shape = shape_of(world, [])
        assert shape is not None
        assert all(shape.intersects(Point(place, 5)) for place in range(-180, 181, 20)), world


@pytest.mark.parametrize(
    "ice",
    [
        # As maps of the world have Antarctica: down to the pole, and along it.
        "-70,-180 -65,-90 -70,0 -65,90 -70,180 -90,180 -90,-180 -70,-180",
        "-70,0 -65,90 -70,180 -70,-180 -65,-90 -70,0",
        "-70,0 -65,90 -70,180 -65,-90 -70,0",
    ],
)
def test_polygons_around_a_pole(ice: str) -> None:
    shape = shape_of(ice, [])
    assert shape is not None
    for place in range(-180, 181, 30):
        assert shape.intersects(Point(place, -89))
        assert shape.intersects(Point(place, -75))
        assert not shape.intersects(Point(place, -60))


def test_boxes_of_documents_begin_in_the_south_west() -> None:
    """So one may be wider than half of the world."""
    wide, narrow = shape_of("-60 -170 70 170", []), shape_of("-20 170 -10 -170", [])
    assert wide is not None
    assert narrow is not None
    assert [(wide.intersects(each), narrow.intersects(each)) for each in (Point(0, -15), Point(180, -15))] == [
        (True, False),
        (False, True),
    ]


def test_the_edge_itself_is_one_place() -> None:
    """Somebody at 180 degrees is at -180 degrees, alone and among many."""
    east, west = (json.dumps({"type": "Point", "coordinates": [place, -17]}) for place in (180, -180))
    for alert in ("-16,177 -16,180 -18,180 -18,177", "-16,-177 -16,-180 -18,-180 -18,-177", "-17,180", "-17,-180 5"):
        shape = shape_of(alert, [])
        assert shape is not None
        assert all(
            shape.intersects(place) for place in (read_area(east), read_area(west), *read_many([east, west] * 9))
        )


def test_who_stands_on_the_border_is_in_it() -> None:
    """Also where the shape was moved around the earth, which changes the last digits of numbers."""
    for tenth in range(1, 100):
        west, east = -180 + tenth / 10, 180 - tenth / 10
        shape = shape_of(f"1,{east} 2,{east} 2,{west} 1,{west}", [])
        assert shape is not None
        for longitude in (west, east):
            for latitude in (1, 1.5, 2):
                place = read_area(json.dumps({"type": "Point", "coordinates": [longitude, latitude]}))
                assert shape.intersects(place), (longitude, latitude)


def test_everybody_within_a_radius_is_told() -> None:
    """And nobody who is two percent further away, unless the circle comes near a pole."""
    draw = random.Random(5)
    for _ in range(80):
        latitude, longitude, radius = draw.uniform(-85, 85), draw.uniform(-180, 180), draw.uniform(1, 2000)
        shape = shape_of(f"{latitude!r},{longitude!r} {radius!r}", [])
        assert shape is not None
        is_polar = abs(latitude) + radius / 111.195 > 85
        for _ in range(20):
            for factor in (0.999, 1.02):
                place = moved(latitude, longitude, factor * radius, draw.uniform(0, 2 * math.pi))
                if factor < 1 or not is_polar:
                    assert shape.intersects(place) == (factor < 1), (latitude, longitude, radius, factor, place)


def moved(latitude: float, longitude: float, km: float, bearing: float) -> Point:
    """The place in some distance and direction."""
    phi, far = math.radians(latitude), km / 6371.0
    sine = math.sin(phi) * math.cos(far) + math.cos(phi) * math.sin(far) * math.cos(bearing)
    east = math.atan2(math.sin(bearing) * math.sin(far) * math.cos(phi), math.cos(far) - math.sin(phi) * sine)
    return Point((longitude + math.degrees(east) + 180) % 360 - 180, math.degrees(math.asin(sine)))


@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize("middle", [0, 180])
def test_a_hole_may_be_written_first(middle: int, is_first: bool) -> None:
    """Also where both lie on the edge of the map."""

    def square(size: float) -> list[Corner]:
        corners = [(-size, -size), (size, -size), (size, size), (-size, size)]
        return written(corners, False) if middle else [*corners, corners[0]]

    rings = [square(10), square(20)] if is_first else [square(20), square(10)]
    shape = read_area(json.dumps({"type": "Polygon", "coordinates": rings}))
    assert [shape.intersects(Point(middle, latitude)) for latitude in (0, 15, 25)] == [False, True, False]
