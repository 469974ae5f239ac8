"""The area of an alert is the union of its coordinates and geocodes."""

import json
from pathlib import Path

import pytest

from sardonyx.errors import SettingsError
from sardonyx.publishing.areas.geocodes import Geocodes
from tests.service.formats.conftest import Driver
from tests.support.formats import FAR, HERE, NEAR, SEVERE, THERE, alert

EVERYBODY = ("here", "there", "west")


def code(system: str, value: str) -> str:
    return f"<geocode><valueName>{system}</valueName><value>{value}</value></geocode>"


def table(*features: tuple[str, dict[str, object]]) -> str:
    rows = [{"type": "Feature", "geometry": json.loads(shape), "properties": own} for shape, own in features]
    return json.dumps({"type": "FeatureCollection", "features": rows})


def check(driver: Driver, cases: dict[tuple[str, ...], tuple[str, ...]]) -> None:
    for name, area in zip(EVERYBODY, (HERE, THERE, '{"type": "Point", "coordinates": [-0.12, 51.5]}'), strict=True):
        driver.subscribe(name, SEVERE, area)
    for at, (areas, expected) in enumerate(cases.items()):
        (published,) = driver.post(alert(str(at), *areas))
        assert published.subscriptions == expected, areas
        assert driver.service.explain("west", published.number or 0).matched == ("west" in expected)


def test_without_a_table(driver: Driver) -> None:
    cases = {
        (NEAR, FAR): ("here", "there"),
        (code("ZONE", "L1"), FAR): EVERYBODY,
        ("", FAR): EVERYBODY,
        (FAR + code("ZONE", "L1"),): ("there",),
        ("<polygon> </polygon><polygon/>" + FAR,): ("there",),
        ("<circle>51.5,-.12 .5</circle>",): ("west",),
    }
    check(driver, cases)


def test_with_a_table(driver: Driver, tmp_path: Path) -> None:
    path = tmp_path / "zones.json"
    path.write_text(table((HERE, {"zone": "L1", "cell": 81.0}), (THERE, {"zone": "N2"}), ("null", {"zone": "X"})))
    driver.restart(geocodes=path, geocode_properties={"CELL_ID": "cell"})
    cases = {
        (code("ZONE", "L1"),): ("here",),
        (code("CELL_ID", " 81 "),): ("here",),
        (code("ZONE", "L1"), FAR): ("here", "there"),
        (FAR + code("ZONE", "L1"),): ("here", "there"),
        (code("ZONE", "N2") + code("OTHER", "L1"),): ("there",),
        (code("ZONE", "N2") + code("ZONE", "X"),): EVERYBODY,
    }
    check(driver, cases)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("zone;shape", "cannot read"),
        (HERE, "must be a FeatureCollection"),
        ('{"features": [1]}', "feature 1"),
        (table(('{"type": "Point", "coordinates": [500000, 1]}', {})), "feature 1.*not a valid longitude"),
        (table((HERE, {"zone": "L1"})), "no property 'cell'; it has zone"),
    ],
)
def test_a_bad_table_is_refused(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "zones.json").write_text(text)
    with pytest.raises(SettingsError, match=message):
        Geocodes(tmp_path / "zones.json", {"CELL_ID": "cell"})


def test_unresolved_codes_are_logged_sparingly(
    driver: Driver, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "zones.json").write_text(table((HERE, {"zone": "L1"})))
    driver.restart(geocodes=tmp_path / "zones.json")
    harmless = {(code("ZONE", "L1"),): ("here",), (NEAR + code("CELL", "x"),): ("here",)}
    check(driver, {**harmless, **{(code("CELL", str(at)),): EVERYBODY for at in range(1, 8)}})
    logged = [each for each in caplog.messages if "geocode_properties" in each]
    assert [each.partition("the geocode ")[2][:6] for each in logged] == ["CELL 1", "CELL 2", "CELL 4"]
