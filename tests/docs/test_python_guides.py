"""What the guides on applications, lxml and tests say in their sentences and tables, beyond their printed examples."""

import re
from pathlib import Path

import pytest
from fastapi.testclient import TestClient
from lxml import etree

from sardonyx import Broker, read_documents
from sardonyx.errors import SettingsError
from tests.docs.examples import run
from tests.support import manual

AD = "<ad><title>Red bike</title><text>Moody's credit rating</text><city>Leeds</city><price>250</price></ad>"
EXSLT = {
    "re": "http://exslt.org/regular-expressions",
    "math": "http://exslt.org/math",
    "set": "http://exslt.org/sets",
    "date": "http://exslt.org/dates-and-times",
}


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def start_worker():
    """A client of a new copy of app.py, which shares only the database with other copies."""
    names = {"__name__": "app"}
    exec("\n".join(manual.code(manual.read("guides/application.md"), "python")[:4]), names)
    return TestClient(names["app"])


def subscribers(worker):
    return worker.post("/ads", content=AD).json()


def test_changes_through_one_worker_reach_the_others():
    first = start_worker()
    second = start_worker()
    assert subscribers(second) == []
    key = first.post("/searches", json={"email": "ada", "words": "bike"}).json()["id"]
    assert subscribers(second) == ["ada"]
    first.put(f"/searches/{key}", json={"email": "ada", "words": "car"})
    assert subscribers(second) == []
    second.put(f"/searches/{key}", json={"email": "ada", "city": "Leeds"})
    assert subscribers(first) == subscribers(second) == ["ada"]
    first.delete(f"/searches/{key}")
    assert subscribers(second) == subscribers(start_worker()) == []


@pytest.mark.parametrize(
    ("form", "matches"),
    [
        ({}, True),
        ({"words": "", "city": ""}, True),
        ({"words": 'Moody\'s "credit rating"'}, True),
        ({"words": "bikes"}, False),
        ({"words": "bike", "city": "Leeds", "max_price": 250}, True),
        ({"max_price": 0}, False),
        ({"city": "York' or 'a' = 'a"}, False),
    ],
)
def test_each_field_of_the_form_is_one_condition(form, matches):
    worker = start_worker()
    assert worker.post("/searches", json={"email": "ada", **form}).status_code == 200
    assert subscribers(worker) == (["ada"] if matches else [])


def test_the_application_refuses_bad_input():
    worker = start_worker()
    assert worker.post("/searches", json={"email": "ada", "words": "(bike"}).status_code == 422
    assert worker.post("/ads", content="<ad>").status_code == 400
    assert subscribers(worker) == []


def test_the_replacements_for_exslt_give_the_answers_of_lxml():
    rows = re.findall(r"^\| `(.+)` \| `(.+)` \| `(xpath3?)` \|$", manual.read("guides/lxml.md"), re.MULTILINE)
    assert len(rows) == 5
    line = "<line><sku>{}</sku><price>{}</price></line>".format
    invoices = {
        f"<invoice id='CN-17'><due>2026-05-04</due>{line('A', 5)}{line('B', 150)}</invoice>": True,
        f"<invoice id='IN-18'><due>2025-05-04</due>{line('A', 5)}{line('A', 50)}</invoice>": False,
    }
    for original, replacement, language in rows:
        broker = Broker()
        broker.register("rule", f"/*[boolean({replacement})]", language=language)
        for invoice, expected in invoices.items():
            assert etree.fromstring(invoice).xpath(original, namespaces=EXSLT) is expected, original
            assert bool(broker.match(invoice)) is expected, replacement


def test_an_underscore_is_no_word_character_in_a_pattern():
    broker = Broker.open({"word": r"/a[matches(., '^\w+$')]"})
    assert broker.match_batch(["<a>ab</a>", "<a>a_b</a>"]).ids() == [["word"], []]


def test_the_comparison_with_lxml_finds_rules_without_the_wrapper(capsys):
    page = manual.read("guides/lxml.md", "Replace the loop", "Check that the answers are equal")
    run(page)
    exec("\n".join(manual.code(page, "python")).replace("/*[boolean({rule})]", "{rule}"), {})
    assert "1.xml differs in ['no-due-date', 'several-lines']" in capsys.readouterr().out


def test_a_replay_needs_timestamps_but_no_order():
    run(manual.read("guides/testing.md", "Test your rules", "Replay a folder").partition("Only the second order")[0])
    report = Broker.open("rules.yaml", timestamp="/*/@at").publish_many(read_documents("recorded"))
    assert [Path(notification.document_id).name for notification in report] == ["order-2.xml"]
    with pytest.raises(SettingsError, match="no time of arrival"):
        Broker.open("rules.yaml").publish_many(read_documents("recorded"))
