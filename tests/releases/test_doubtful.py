"""The doubtful queries in an index of release 30c70b4 load, and give the answers of that release."""

import json
from pathlib import Path

import pytest

from sardonyx import Broker
from tests.releases.corrected_searches import checked_searches
from tests.releases.recompiling import recompiled
from tests.releases.writers.doubtful import DOCUMENTS, SUBSCRIPTIONS

FIXTURE = Path(__file__).with_name("fixtures") / "30c70b4" / "doubtful"
RECORDED = json.loads((FIXTURE / "expected.json").read_text())["answers"]

pytestmark = [pytest.mark.parametrize("load", [Broker.load, recompiled]), pytest.mark.usefixtures("ids_of_releases")]


def assert_recorded_answers(broker):
    """That release did not order dates, so it missed one pair, and read no exponent.

    Its results with a card's number are dead letters.
    """
    reports = [broker.publish(document) for document in DOCUMENTS]
    found = sorted(
        [each.subscription_id, each.notification_id, each.document_id, list(each.documents), each.result]
        for report in reports
        for each in report
    )
    leaks = [row for row in RECORDED if "<card>" in (row[4] or "") and row[0].startswith(("without", "except"))]
    assert len(leaks) == 4
    assert sorted(each.subscription_id for report in reports for each in report.dead_letters) == [
        row[0] for row in leaks
    ]
    assert [row[3] for row in found if row[0] == "dates in WHERE"] == [["d15", "d16"]]
    (exponent,) = (row for row in found if (row[0], row[2]) == ("an exponent", "d17"))
    searches = checked_searches(found)
    unchanged = [row for row in found if row[0] not in {"dates in WHERE", *searches} and row is not exponent]
    assert unchanged == [row for row in RECORDED if row not in leaks and row[0] not in searches]


def test_all_queries_load_with_their_answers(load):
    broker = load(FIXTURE / "index.sdx")
    assert sorted(broker) == sorted(each.subscription_id for each in SUBSCRIPTIONS)
    assert_recorded_answers(broker)


def test_they_keep_their_answers_when_saved_again(load, tmp_path):
    load(FIXTURE / "index.sdx").save(tmp_path / "index.sdx")
    assert_recorded_answers(load(tmp_path / "index.sdx"))
