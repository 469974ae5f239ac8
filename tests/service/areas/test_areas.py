"""Who is told of an alert, by where they are."""

import asyncio
import json
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.errors import InvalidFieldError
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.geometry import read_area, read_many
from sardonyx.publishing.areas.selection import Areas, document_area, select
from sardonyx.service import Service, ServiceSettings
from sardonyx.store import Delivery

CAP = Profile.load("cap")
ALERT = "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><info><area>{}</area></info></alert>"


def polygon(text: str) -> str:
    return ALERT.format(f"<polygon>{text}</polygon>")


def point(longitude: float, latitude: float) -> str:
    return json.dumps({"type": "Point", "coordinates": [longitude, latitude]})


def told(alert: str, **places: str) -> list[str]:
    areas = Areas()
    areas.update(places)
    return list(select(Document("alert", alert), CAP, sorted([*places, "without"]), areas, lambda _: None))


def test_a_polygon_tells_who_is_in_it() -> None:
    alert = polygon("47.5,9.0 47.75,9.0 47.75,9.6 47.5,9.6 47.5,9.0")
    assert told(alert, inside=point(9.2, 47.6), edge=point(9.0, 47.6), far=point(8.9, 47.6)) == [
        "edge",
        "inside",
        "without",
    ]


def test_a_circle_has_its_radius_in_kilometres() -> None:
    # At 60 degrees north a degree of longitude is 55.6 km, one of latitude 111.2 km.
    alert = ALERT.format("<circle>60,10 50</circle>")
    assert told(alert, east=point(10.89, 60), beyond=point(10.92, 60)) == ["east", "without"]
    assert told(alert, north=point(10, 60.449), beyond=point(10, 60.46)) == ["north", "without"]


def test_an_alert_without_a_readable_area_tells_everybody() -> None:
    for alert in (ALERT.format("<areaDesc>Everywhere</areaDesc>"), polygon("1,2 3,4 5"), polygon("")):
        assert told(alert, far=point(100, 0)) == ["far", "without"]


def test_a_document_that_only_its_profile_refuses_tells_everybody() -> None:
    """The service may have higher limits than those with which profiles read."""
    assert told("<a>" * 2000 + "</a>" * 2000, far=point(8.9, 47.6)) == ["far", "without"]


def test_an_area_that_cannot_be_read_may_be_anywhere() -> None:
    half = ALERT.format("<polygon>47,9 48,9 48,10 47,9</polygon><polygon>north of the river</polygon>")
    assert told(half, far=point(100, 0)) == ["far", "without"]


@pytest.mark.parametrize(
    "area",
    [
        "<polygon>-34,18,0 -33,18,0 -33,19,0 -34,19,0 -34,18,0</polygon>",
        "<polygon>-34,18,120 -33,18,95.5 -33,19.5,80 -34,18,120</polygon>",
        "<polygon>\u221234,18 \u221233,18 \u221233,19.5 \u221234,18</polygon>",
        "<polygon>-34, 18; -33, 18; -33, 19.5; -34, 18</polygon>",
        "<circle>-33.3,18.4,0 20</circle>",
    ],
)
def test_altitudes_and_typeset_signs_do_not_move_an_area(area):
    places = {"here": point(18.4, -33.3), "north": point(18.4, 33.3), "far": point(10, 0)}
    assert told(ALERT.format(area), **places) == ["here", "without"]


@pytest.mark.parametrize(
    "area",
    [
        "<polygon>47,5,9,1 47,7,9,1 47,7,9,6 47,5,9,1</polygon>",
        "<circle>47,6,9,3 2,5</circle>",
        "<circle>33.9S,18.4E 20</circle>",
        "<polygon>47°30',9°10' 47°45',9°10' 47°45',9°40' 47°30',9°10'</polygon>",
        "<circle>47.6,9.3 -20</circle>",
        "<polygon>47.5,9.0,0 47.7,9.6,0</polygon>",
    ],
)
def test_coordinates_in_another_notation_are_not_guessed(area):
    assert told(ALERT.format(area), far=point(100, 0)) == ["far", "without"]
    assert "cannot be read" in document_area(CAP, ALERT.format(area)).unresolved


STORM_HERE_ENDED_THERE = """<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'>
<info><language>en</language><severity>Severe</severity><area><polygon>47,9 48,9 48,10 47,9</polygon></area></info>
<info><language>fr</language><severity>Severe</severity><area><polygon>47,9 48,9 48,10 47,9</polygon></area></info>
<info><language>en</language><severity>Minor</severity><area><polygon>50,20 51,20 51,21 50,20</polygon></area></info>
{}</alert>"""


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("//cap:info[cap:severity = 'Severe']", ["here"]),
        ("//cap:severity[. = 'Minor']", ["there"]),
        ("//cap:info", ["here", "there"]),
        ("/cap:alert[cap:info/cap:severity = 'Severe']", ["here", "there"]),
        ("//cap:severity = 'Severe' and //cap:language = 'fr'", ["here", "there"]),
    ],
)
def test_of_several_parts_those_count_that_a_query_selects(query: str, expected: list[str]) -> None:
    areas = Areas()
    areas.update({"here": point(9.2, 47.5), "there": point(20.2, 50.5), "far": point(0, 0)})
    subscription = Subscription("any", query, namespaces=CAP.namespaces)
    alert = Document("alert", STORM_HERE_ENDED_THERE.format(""))
    assert select(alert, CAP, ["far", "here", "there"], areas, lambda _: subscription) == expected
    # A part without an area may be about any place, for those who select it.
    nowhere = "<info><severity>Severe</severity></info>"
    alert = Document("alert", STORM_HERE_ENDED_THERE.format(nowhere))
    everybody = ["far", "here", "there"]
    expected = ["there"] if "Minor" in query else everybody
    assert select(alert, CAP, everybody, areas, lambda _: subscription) == expected


def test_parts_with_very_many_subscriptions() -> None:
    areas = Areas()
    areas.update({str(number): point(9 + number / 1000, 47.5) for number in range(6000)})
    severe = Subscription("any", "//cap:info[cap:severity = 'Severe']", namespaces=CAP.namespaces)
    minor = Subscription("any", "//cap:info[cap:severity = 'Minor']", namespaces=CAP.namespaces)
    alert = Document("alert", STORM_HERE_ENDED_THERE.format(""))
    names = list(areas.shapes)
    assert select(alert, CAP, names, areas, lambda _: severe) == [str(number) for number in range(501)]
    assert select(alert, CAP, names, areas, lambda _: minor) == []


def test_what_crosses_the_edge_of_the_map_is_found_on_both_sides() -> None:
    fiji = polygon("-20,177 -15,177 -15,-178 -20,-178 -20,177")
    assert told(fiji, west=point(-179, -18), east=point(179, -18), africa=point(20, -18)) == ["east", "west", "without"]
    drawn = {"type": "Polygon", "coordinates": [[[175, -20], [185, -20], [185, -15], [175, -15], [175, -20]]]}
    assert told(ALERT.format("<circle>-18,-179 30</circle>"), drawn=json.dumps(drawn)) == ["drawn", "without"]
    assert told(ALERT.format("<circle>89.9,0 200</circle>"), other_side=point(180, 89), south=point(0, 80)) == [
        "other_side",
        "without",
    ]


def test_swapped_and_open_polygons_are_understood_and_told() -> None:
    swapped = document_area(CAP, polygon("151.0,-33.0 152.0,-33.0 152.0,-34.0 151.0,-33.0"))
    assert swapped.shape is not None
    assert swapped.shape.bounds == (151, -34, 152, -33)
    assert "swapped" in swapped.remarks[0]
    opened = document_area(CAP, polygon("47,9 48,9 48,10"))
    assert opened.shape is not None
    assert opened.shape.area == 0.5
    assert "open" in opened.remarks[0]
    assert document_area(CAP, CAP.sample("storm.xml")).remarks == ()


@pytest.mark.parametrize(
    ("area", "reason"),
    [
        ("nowhere", "not GeoJSON"),
        ("[1, 2]", "no geometry"),
        ('{"type": "Polygon", "coordinates": []}', "no geometry"),
        ('{"type": "Polygon"}', "GeoJSON"),
        (point(-33.9, 151.2), "longitude first"),
        (point(200, 151.2), "not a valid latitude"),
    ],
)
def test_an_area_that_cannot_be_meant_is_refused_with_a_reason(area: str, reason: str) -> None:
    with pytest.raises(InvalidFieldError, match=reason):
        read_area(area)


def test_areas_are_replaced_and_removed() -> None:
    areas = Areas()
    alert = Document("alert", CAP.sample("storm.xml"))
    areas.update({"me": point(9.2, 47.6)})
    assert select(alert, CAP, ["me"], areas, lambda _: None) == ["me"]
    areas.update({"me": point(0, 0)})
    assert select(alert, CAP, ["me"], areas, lambda _: None) == []
    areas.update({"me": None})
    assert select(alert, CAP, ["me"], areas, lambda _: None) == ["me"]
    assert areas.shapes == {}


def test_many_areas_give_the_answers_of_few() -> None:
    """With thousands a tree finds them; some are changed after it was made."""
    alert = Document("alert", CAP.sample("storm.xml"))
    areas = Areas()
    places = {str(number): point(number / 1000, 47.6) for number in range(12_000)}
    areas.update(places)
    expected = [name for name in places if 9000 <= int(name) <= 9600]
    assert select(alert, CAP, list(places), areas, lambda _: None) == expected
    areas.update({"9000": point(0, 0), "9001": None, "0": point(9.5, 47.6)})
    assert select(alert, CAP, list(places), areas, lambda _: None) == ["0", *expected[1:]]


def test_features_and_crossed_lines_are_areas_too() -> None:
    bow = {"type": "Polygon", "coordinates": [[[9, 47], [10, 48], [10, 47], [9, 48], [9, 47]]]}
    feature = {"type": "FeatureCollection", "features": [{"type": "Feature", "properties": {}, "geometry": bow}]}
    assert told(CAP.sample("storm.xml").decode(), mine=json.dumps(feature)) == ["mine", "without"]


def test_a_subscription_to_a_stream_is_told_of_its_part_only() -> None:
    areas = Areas()
    areas.update({"there": point(20.2, 50.5)})
    severe = Subscription("there", "//cap:info[cap:severity = 'Severe']", namespaces=CAP.namespaces, stream="alerts")
    alert = Document("alert", STORM_HERE_ENDED_THERE.format(""), "alerts")
    assert select(alert, CAP, ["there"], areas, lambda _: severe) == []


def test_areas_of_subscriptions_cross_the_edge_of_the_map_the_short_way() -> None:
    ring = [[177, -20], [-178, -20], [-178, -15], [177, -15], [177, -20]]
    hole = [[179, -19], [-179, -19], [-179, -18], [179, -18], [179, -19]]
    fiji = json.dumps({"type": "Polygon", "coordinates": [ring, hole]})
    both = json.dumps({"type": "MultiPolygon", "coordinates": [[ring], [[[9, 47], [10, 47], [10, 48], [9, 47]]]]})
    for latitude, longitude, expected in (
        (-17, 178, ["both", "fiji", "without"]),
        (-17, -179, ["both", "fiji", "without"]),
        (-18.5, -179.9, ["both", "without"]),
        (-17, 20, ["without"]),
        (47.2, 9.5, ["both", "without"]),
    ):
        assert told(ALERT.format(f"<circle>{latitude},{longitude} 0</circle>"), fiji=fiji, both=both) == expected
    many = [fiji, *[point(9, 47)] * 20]
    assert read_many(many)[0].equals(read_area(fiji))


def test_a_polygon_around_a_pole_reaches_up_to_it() -> None:
    arctic = polygon("70,0 75,90 70,180 75,-90 70,0")
    assert told(arctic, pole=point(30, 89), coast=point(-100, 80), south=point(0, 60)) == ["coast", "pole", "without"]
    ice = json.dumps({"type": "Polygon", "coordinates": [[[0, -70], [120, -70], [-120, -70], [0, -70]]]})
    assert told(ALERT.format("<circle>-80,-50 10</circle>"), ice=ice) == ["ice", "without"]
    assert told(ALERT.format("<circle>80,-50 10</circle>"), ice=ice) == ["without"]


def test_a_swapped_area_is_told_when_a_subscription_is_registered_and_explained(tmp_path: Path) -> None:
    service = Service(ServiceSettings(data=tmp_path, streams={"alerts": {"profile": "cap"}}))
    severe = Subscription("me", "//cap:info[cap:severity = 'Severe']", stream="alerts")
    everywhere = ALERT.format("").replace("<info>", "<info><severity>Severe</severity>")
    documents = [Document("storm", CAP.sample("storm.xml"), "alerts"), Document("any", everywhere, "alerts")]
    asyncio.run(service.publish_many(documents))
    (warning,) = service.register(severe, Delivery(area=point(47.6, 9.3))).warnings
    assert warning == (
        "The area does not filter 1 document without coordinates or a known geocode: these count as everywhere. "
        "1 document with a location would match, but none of them is about this area. Are latitude "
        "and longitude swapped?"
    )
    assert [service.explain("me", number).matched for number in (1, 2)] == [False, True]
    assert service.explain("me", 1).parts[-1].reason == "the document is about another area"
    assert service.register(severe, Delivery(area=point(9.3, 47.6))).warnings == ()
    assert service.explain("me", 1).matched
    service.store.close()


def test_an_area_can_be_tried_over_http(client: TestClient) -> None:
    client.put("/v1/streams/alerts/documents/storm", content=CAP.sample("storm.xml"))
    draft = {"query": "//cap:info", "stream": "alerts"}
    for place, is_here in (([9.3, 47.6], True), ([47.6, 9.3], False)):
        asked = {"draft": draft, "area": {"type": "Point", "coordinates": place}}
        assert client.post("/v1/backtest", json=asked).json()["matched"] == is_here
        assert client.post("/v1/explain", json={**asked, "document": 1}).json()["matched"] is is_here
    nowhere = '{"draft": {"query": "//a"}, "area": {"type": "Point", "coordinates": [1e999, 0]}}'
    assert client.post("/v1/backtest", content=nowhere).status_code == 422
