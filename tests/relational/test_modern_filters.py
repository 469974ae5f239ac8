"""Filters beyond XPath 1.0: the core decides them, and PostgreSQL alone refuses what its conditions cannot."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.cli import main
from sardonyx.relational import undecidable_in_database
from sardonyx.store import Store
from tests.property.profiles import SEED
from tests.relational.conftest import ALONE, Alone, Open
from tests.support.generators.modern import Generator
from tests.support.modern import DOCUMENTS, EXPECTED, FILTERS, HOUR, NOON, SENT


@pytest.mark.parametrize("engine", ["sqlite", "postgresql", "duckdb"])
def test_engines_with_the_core(engine: str, opened: Open) -> None:
    store, matcher = opened()
    assert not store.register_many(FILTERS).refused
    assert matcher.match_batch(["<m", *DOCUMENTS]).ids() == [[], *EXPECTED]
    assert matcher.match_batch([SENT, SENT], arrival=[NOON + HOUR, NOON]).ids() == [[], ["fresh"]]
    assert not matcher.refused


@pytest.mark.parametrize("engine", ["sqlite", "duckdb", ALONE])
def test_random_subscriptions(engine: str, opened: Open) -> None:
    (store, matcher), generator, oracle = opened(), Generator(SEED), Broker(BrokerSettings(matcher="naive"))
    given = [generator.subscription(str(number)) for number in range(600)]
    # libxml2 reads more texts as numbers than XPath 1.0 does.
    given = [one for one in given if engine != ALONE or one.language == "xpath3"]
    assert store.register_many(given).registered == oracle.register_many(given).registered
    documents = [Document(str(number), generator.document(), arrival=NOON) for number in range(30)]
    found = matcher.match_batch(documents).ids()
    refused = {letter.subscription_id for letter in undecidable_in_database(store)}
    assert any(found)
    assert found == [[name for name in names if name not in refused] for names in oracle.match_batch(documents).ids()]


def test_postgresql_alone_notifies_rightly_or_refuses(postgresql_store: Store, database: str) -> None:
    store = postgresql_store
    store.register_many([*FILTERS, ("old", "/m[not(exists) and contains(title, 'exists(')]")])
    assert undecidable_in_database(store) == []
    found = Alone(store).match_batch(DOCUMENTS).ids()
    refused = {letter.subscription_id: letter.message for letter in undecidable_in_database(store)}
    assert refused.keys() == {each.subscription_id for each in FILTERS} - {"plain"}
    assert "xpath() knows only XPath 1.0" in refused["sum"]
    assert "calls lower-case, a function that XPath 1.0 lacks" in refused["case"]
    assert found == [[name for name in names if name not in refused] for names in EXPECTED]
    with store.reading() as connection:
        letters = connection.exec_driver_sql(
            "SELECT split_part(d.document_id, '#', 1), l.subscription_id, l.kind "
            "FROM dead_letter AS l JOIN document AS d ON d.number = l.document"
        ).all()
    assert {kind for *_, kind in letters} == {"unsupported"}
    for document, names in zip(DOCUMENTS, EXPECTED, strict=True):
        assert {(document.document_id, name, "unsupported") for name in names if name in refused} <= set(letters)
    installed = CliRunner().invoke(main, ["relational", "install", database])
    assert "subscription 'words': in-database matching cannot decide it" in " ".join(installed.stderr.split())
