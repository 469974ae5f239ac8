"""The drafts of releases keep their tables, and new drafts keep the names by path."""

import json
import re
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.releases.archives import extract
from tests.releases.writers import drafts
from tests.releases.writers.drafts import INPUTS_BY_VERSION, LAYOUTS

FIXTURES = Path(__file__).with_name("fixtures")
VERSIONS = {"49b9b82": "0.5.0", "cc5db0b": "0.6.0", "30c70b4": "0.7.0"}
CASES = [
    (release, name, layout)
    for release, version in VERSIONS.items()
    for name in INPUTS_BY_VERSION[version]
    for layout in LAYOUTS
]


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("drafts")
    for release in VERSIONS:
        extract(FIXTURES / release / "drafts" / "drafts.tar.xz", folder / release)
    return folder


@pytest.fixture
def folder(releases: Path, release: str) -> Path:
    return releases / release


def released(folder: Path, name: str, layout: str) -> dict[str, Any]:
    return json.loads((folder / f"{name}, {layout}.json").read_text())


def differences(old: Any, new: Any, place: str = "") -> list[str]:
    """Where `new` lacks a name or value of `old`. It may have more names, other decimals, and fewer rescued values."""
    if isinstance(old, dict) and isinstance(new, dict):
        names = [name for name in old if name != "rescued"]
        missing = [f"{place}/{name} is gone" for name in names if name not in new]
        kept = (name for name in names if name in new)
        return missing + [each for name in kept for each in differences(old[name], new[name], f"{place}/{name}")]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [
            each for at, pair in enumerate(zip(old, new, strict=True)) for each in differences(*pair, f"{place}/{at}")
        ]
    if all(isinstance(each, str) and re.fullmatch(r"\d+\.\d+", each) for each in (old, new)):
        old, new = Decimal(old), Decimal(new)
    is_kept = old == new or (old == "" and new is not None)  # an empty element may get another value
    return [] if is_kept else [f"{place} is {new!r}, not {old!r}"]


def rows_of(tables: dict[str, Any]) -> dict[str, Any]:
    return {name: table["rows"] for name, table in tables.items() if table["rows"]}


@pytest.mark.parametrize(("release", "name", "layout"), CASES)
def test_a_saved_draft_gives_the_tables_of_the_release(folder: Path, release: str, name: str, layout: str) -> None:
    """With their types, rescued values and dead letters, also for documents that the draft has not seen."""
    draft = folder / drafts.draft_name(VERSIONS[release], name, layout)
    assert drafts.with_draft(name, layout, draft) == released(folder, name, layout)["with the draft"]


@pytest.mark.parametrize("release", ["cc5db0b", "30c70b4"])
def test_the_saved_drafts_have_kinds_of_records(folder: Path) -> None:
    options = yaml.safe_load((folder / "mixed, linked.yaml").read_text())["field_options"]
    assert options == {"record_kinds": True, "whole_files": True}
    assert released(folder, "mixed", "linked")["with the draft"].keys() >= {"sale", "refund", "book"}


@pytest.mark.parametrize("release", ["30c70b4"])
def test_a_saved_draft_keeps_its_short_names_and_padded_values(folder: Path) -> None:
    """So `name` stays the buyer's, although a later document has another."""
    tables = drafts.with_draft("notices", "plain", folder / "notices, plain.yaml")
    rows = next(table["rows"] for name, table in tables.items() if name != "dead_letters")
    assert [(row["region"], row["name"]) for row in rows] == [
        (f"{' ' * number}North {number} ", f" City {number}") for number in (1, 2, 3)
    ]


@pytest.mark.parametrize(
    ("release", "name", "layout"), [case for case in CASES if "--names" in drafts.INPUTS[case[1]][0]]
)
def test_a_path_that_had_a_column_keeps_its_name_in_a_new_draft(folder: Path, name: str, layout: str) -> None:
    new = drafts.drafted(name, layout)
    assert differences(rows_of(released(folder, name, layout)["drafted"]), rows_of(new)) == []


@pytest.mark.parametrize("release", ["30c70b4"])
def test_a_new_draft_differs_in_padding_and_in_long_times(folder: Path) -> None:
    old, new = released(folder, "notices", "plain")["drafted"], drafts.drafted("notices", "plain", "--names", "short")
    changed = {re.sub(r"/\d+", "", each.split()[0]) for each in differences(rows_of(old), rows_of(new))}
    assert changed == {f"/documents/{name}" for name in ("region", "sent", "name", "blank", "lot/code", "lot/title")}


def test_only_additions_to_a_table_pass() -> None:
    old = {"iban": "CH-1", "line": [{"price": "1.50"}], "rescued": ["DE-1"]}
    assert differences(old, {"iban": "CH-1", "buyer_iban": "DE-1", "line": [{"price": "1.5", "unit": "EUR"}]}) == []
    assert differences(old, {"iban": "DE-1", "line": [{"line_price": "1.50"}]}) == [
        "/iban is 'DE-1', not 'CH-1'",
        "/line/0/price is gone",
    ]
