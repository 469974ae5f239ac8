"""Files of fields from release be2618e give the columns, values and dead letters that they gave in that release.

A later release may print another draft for the same documents, but it reads the drafts that users have kept.
"""

import json
from pathlib import Path

import pytest
import yaml

from sardonyx import Fields
from tests.releases.writers.fields import tables

FIXTURE = Path(__file__).with_name("fixtures") / "be2618e" / "fields"

pytestmark = pytest.mark.parametrize("name", ["drafted", "written", "xpath3"])


def test_a_file_gives_the_tables_of_the_release(name: str) -> None:
    assert tables(FIXTURE / f"{name}.yaml") == json.loads((FIXTURE / f"{name}.json").read_text())


def test_a_file_can_be_pasted_into_a_pipeline(name: str) -> None:
    file = FIXTURE / f"{name}.yaml"
    pasted = yaml.safe_load(file.read_text(encoding="utf-8"))
    settings = pytest.importorskip("sardonyx.spark").PipelineSettings(
        source="inbox", subscriptions="subscriptions.txt", sink="results", **pasted
    )
    assert settings.typed_fields().schema == Fields.read(file).schema
